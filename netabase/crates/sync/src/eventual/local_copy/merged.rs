//! How concurrent changes to one record merge.
//!
//! A record with merged fields is stored as separate writes: its plain fields, which `fields.rs` combines, and one *contribution* per
//! author with all its changes to the merged fields. Readers get their *join* (`merges.rs`).
//!
//! | The key is | and becomes | by | Owner |
//! | --- | --- | --- | --- |
//! | absent | live | an insert: a contribution if it has merged values, and the plain fields | `write.rs`, `beginning.rs` |
//! | live | live | an update: the next contribution of this copy, and the plain fields if it has changed them | `write.rs` |
//! | live | live | the save of an editor: only the next contribution | `editors.rs` |
//! | live | removed | a tombstone, and a *fate* that ends the authors so far. Their contributions and the *remains* of the plain fields stay for 30 days | `contributions.rs`, `remains.rs` |
//! | removed | returned | a restore: a fate that undoes the removal, and the plain fields | `beginning.rs`, `returns.rs` |
//! | removed | returned | any change that the remover had not seen | `own_removals.rs`, `late_saves.rs` |
//! | removed | live | a new record, in the next *generation* | `beginning.rs` |
//! | removed | erased | `forget_history`, which replaces the contributions by *blanks* | `erasure.rs` |
//!
//! A returned record is live again. An *undo* is the entry in a fate that cancels a removal.

mod arrivals;
mod authors;
mod beginning;
mod blank;
mod contributions;
mod deleted_text;
mod editors;
mod erasure;
mod fate;
mod fields;
mod folds;
mod generations;
mod join;
mod late_saves;
mod later_values;
mod merges;
mod own_fates;
mod own_removals;
mod recent_joins;
mod remains;
mod returns;
mod write;

pub(super) use self::arrivals::{Aftermath, ArrivingRemoval};
pub(super) use self::blank::{BLANK, BLANK_SEQUENCE, written_sequence};
pub(super) use self::contributions::Contributions;
pub(super) use self::deleted_text::{ChangedRecords, drop_deleted_text, drop_rested_text};
pub(in crate::eventual) use self::editors::record_version;
pub(super) use self::editors::{read_text, save_text};
pub(super) use self::erasure::{builds_on_erased, erase_next, erases_shown_part, prepare_blank};
pub(super) use self::fate::{FATE, Fate, Removal, Verdict, is_fate};
pub(super) use self::fields::{combination, known_times, times_after, times_of, valid_times};
pub(super) use self::folds::Folds;
pub(in crate::eventual) use self::generations::returned_records;
pub(super) use self::generations::{
    continues_return, drop_contributions, drop_returns, is_dropped_contribution, note_return,
};
pub(super) use self::join::Join;
pub(super) use self::late_saves::{LastWrites, undo_arriving_removals, undo_earlier_removals};
pub(super) use self::later_values::has_later_values;
pub use self::merges::MERGED_BYTES_MAX;
pub(super) use self::merges::{CONTRIBUTION_BYTES_MAX, Merges, changes_fates, check_growth, check_size};
pub(super) use self::own_fates::store_fate;
pub(super) use self::own_removals::{
    OwnRemoval, can_be_undone, forget_own_removal, note_own_removal, replace_earlier_rows, undo_incomplete_removals,
};
pub(super) use self::remains::{KeptRemains, Remains};
pub(super) use self::returns::{Return, continued_remains, former_times, with_remains};
pub(super) use self::write::write_merged;
