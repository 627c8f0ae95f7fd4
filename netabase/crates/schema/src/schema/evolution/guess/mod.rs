//! Infers what an edit, a hand-written conversion or a default has meant.
//!
//! **This code is frozen: add no further guess.** Two different edits can give the same upload, such as renaming a list element and
//! replacing it. So no rule is right for both, and programs depend on the present results.
//!
//! | Question | Start at | Guess |
//! | --- | --- | --- |
//! | Which stored parts has an edit left alone? | `unseen.rs` | those that its writer reads as before |
//! | Which stored element is this edited one? | `origins.rs` | an equal one, or the one with its `id`, its first text or its place |
//! | Does a default come from the clock? | `present.rs` | yes, if it is near today's date |
//! | Does a `From` drop an indexed field? | `dropped_sources.rs` | yes, if `into` gives all made-up records the same value there |

mod combine;
mod corrected;
mod counterparts;
mod dropped_sources;
mod made_up;
mod merge;
mod nested;
mod origins;
mod present;
mod probe;
mod real_ids;
mod replaced;
mod sight;
mod unedited;
mod unseen;
mod varied;
mod warnings;

pub(super) use self::corrected::differs_beyond_clock;
pub(in crate::schema) use self::dropped_sources::DroppedSource;
pub(super) use self::present::drops_present_time;
pub(super) use self::unseen::{merge_with_stored, visible_fields, with_dropped_values, with_edit};
pub use self::warnings::guess_warnings;
use crate::schema::outline::{Outline, Path, WrittenField, WrittenVariant};
