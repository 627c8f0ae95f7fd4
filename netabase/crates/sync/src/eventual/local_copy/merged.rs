//! Records with merged fields or `merge_fields`.

mod arrivals;
mod authors;
mod blank;
mod contributions;
mod erasure;
mod fate;
mod fields;
mod folds;
mod generations;
mod guess;
mod join;
mod late_saves;
mod merges;
mod own_fates;
mod recent_joins;
mod remains;
mod returns;
mod write;

pub(super) use self::arrivals::{Aftermath, ArrivingRemoval};
pub(super) use self::blank::{BLANK, BLANK_SEQUENCE, written_sequence};
pub(super) use self::contributions::Contributions;
pub use self::erasure::has_removed_fields;
pub(super) use self::erasure::{builds_on_erased, erase_next, erases_shown_part, prepare_blank};
pub(super) use self::fate::{FATE, Fate, Removal, Verdict, is_fate, mark_of, plain_hash};
pub(super) use self::fields::{combination, known_times, times_after, times_of, valid_times};
pub(super) use self::folds::Folds;
pub(in crate::eventual) use self::generations::revived_records;
pub(super) use self::generations::{
    continues_revival, drop_contributions, drop_revivals, is_dropped_contribution, note_revival,
};
pub(super) use self::guess::{INCOMPLETE_MOVE, Moved, has_later_values, refuse_move, undo_incomplete_moves};
pub(super) use self::join::Join;
pub(super) use self::late_saves::{LastWrites, undo_earlier_removals};
pub use self::merges::MERGED_BYTES_MAX;
pub(super) use self::merges::{CONTRIBUTION_BYTES_MAX, Merges, changes_fates, check_growth, check_size};
pub(super) use self::own_fates::store_fate;
pub(super) use self::remains::{KeptRemains, Remains};
pub(super) use self::returns::{Comeback, continued_remains, former_times, with_remains};
pub(super) use self::write::write_merged;
