//! Records that were written by another program than this one: an earlier one, a later one, or a corrected one.

mod convert;
mod corrected;
mod old_edits;
mod pending_versions;
mod removed_values;
mod retired;
mod stuck;
mod unread;
mod unseen;

pub(super) use self::convert::{
    Conversion, apply_next_fates, begin_conversion, convert_rows, remove_index_rows, retry_next,
};
pub(super) use self::corrected::reset_corrected_conversions;
pub(super) use self::old_edits::{
    completed_value, completion, completion_of_removed, hand_over_conflict, name_program, times_of_whole_restore,
};
pub use self::pending_versions::reset_pending_versions;
pub(super) use self::removed_values::{erase_removed_values, keeps_removed_values, note_removed_value, removed_value};
pub(super) use self::retired::remove_first;
pub(super) use self::stuck::{META_MARKED, can_be_stuck, log_stuck, may_have_mark, new_stuck_mark, stuck_mark};
pub use self::stuck::{check_not_stuck, stuck_reasons, stuck_records};
pub(in crate::eventual) use self::unread::load_unread;
pub(super) use self::unread::{count_unread, refuse_unread};
pub(super) use self::unseen::{complete, complete_write, is_invisible};
