//! Infers what a put has meant if its writer has not said so: an undo, a copy, a move, or the edit of another record.
//!
//! Released programs depend on these results. Add no further guess: give the app a call that states the fact.

mod beginning;
mod moves;
mod old_moves;
mod read_check;

pub(crate) use self::beginning::{Beginning, Creation, base_author};
pub(crate) use self::moves::{Moved, Moves, Route, undo_incomplete_move};
pub(crate) use self::old_moves::{INCOMPLETE_MOVE, has_later_values, refuse_move};
pub(crate) use self::read_check::ReadCheck;
