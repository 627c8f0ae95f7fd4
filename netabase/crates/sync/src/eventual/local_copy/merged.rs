//! Records with merged fields or `merge_fields`.
//!
//! Such a record is stored as separate writes: its plain fields, of which the latest write wins (`fields.rs` combines them with
//! `merge_fields`), and one *contribution* per author with all its changes to the merged fields. Readers get their *join* (`merges.rs`).
//!
//! | The key is | and becomes | by | Owner |
//! | --- | --- | --- | --- |
//! | absent | live | a put or an insert: a contribution if it has merged values, and the plain fields | `write.rs`, `guess/beginning.rs` |
//! | live | live | a save: the next contribution of this copy, and the plain fields unless an update has left them alone | `write.rs` |
//! | live | live | the save of an editor: only the next contribution | `editors.rs` |
//! | live | removed | a tombstone, and a *fate* that ends the authors so far. Their contributions and the *remains* of the plain fields stay for 30 days | `contributions.rs`, `remains.rs` |
//! | live | moved | a put under another key, and a removal whose tombstone names that key | `guess/moves.rs` |
//! | removed | returned | a save of an earlier read: a fate that undoes the removal, and the plain fields | `guess/beginning.rs`, `returns.rs` |
//! | removed | returned | a later write to the plain fields whose copy had not received the removal | `late_saves.rs` |
//! | removed | returned | text that the remover had not seen | `own_removals.rs` |
//! | moved | returned | any change that the mover had not seen | `guess/moves.rs`, `late_saves.rs` |
//! | removed | live | a new record, in the next *generation* | `guess/beginning.rs` |
//! | removed | erased | `forget_history`, which replaces the contributions by *blanks* | `erasure.rs` |
//!
//! A returned record is live again. An *undo* is the entry in a fate that cancels a removal.

mod arrivals;
mod authors;
mod blank;
mod contributions;
mod deleted_text;
mod editors;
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
mod own_removals;
mod recent_joins;
mod remains;
mod returns;
mod write;

pub(super) use self::arrivals::{Aftermath, ArrivingRemoval};
pub(super) use self::blank::{BLANK, BLANK_SEQUENCE, written_sequence};
pub(super) use self::contributions::Contributions;
pub(super) use self::deleted_text::{ChangedRecords, drop_deleted_text, drop_rested_text};
pub(super) use self::editors::{read_text, save_text};
pub(super) use self::erasure::{builds_on_erased, erase_next, erases_shown_part, prepare_blank};
pub(super) use self::fate::{FATE, Fate, Removal, Verdict, is_fate, mark_of, plain_hash};
pub(super) use self::fields::{combination, known_times, times_after, times_of, valid_times};
pub(super) use self::folds::Folds;
pub(in crate::eventual) use self::generations::returned_records;
pub(super) use self::generations::{
    continues_return, drop_contributions, drop_returns, is_dropped_contribution, note_return,
};
pub(super) use self::guess::{INCOMPLETE_MOVE, Moved, has_later_values, refuse_move};
pub(super) use self::join::Join;
pub(super) use self::late_saves::{LastWrites, undo_arriving_removals, undo_earlier_removals};
pub use self::merges::MERGED_BYTES_MAX;
pub(super) use self::merges::{CONTRIBUTION_BYTES_MAX, Merges, changes_fates, check_growth, check_size};
pub(super) use self::own_fates::store_fate;
pub(super) use self::own_removals::{
    OwnRemoval, can_be_undone, forget_own_removal, note_seen_text, undo_incomplete_removals,
};
pub(super) use self::remains::{KeptRemains, Remains};
pub(super) use self::returns::{Return, continued_remains, former_times, with_remains};
pub(super) use self::write::write_merged;
