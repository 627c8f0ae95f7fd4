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
//! | live | in the trash | a *fate* that states what the remover has seen. All rows of the record stay | `trash.rs`, `fate.rs` |
//! | in the trash | live | any change that the remover has not seen, such as a restore. That needs no further write | `verdict.rs` |
//! | in the trash | live | an undo: a fate that withdraws the removal | `trash.rs` |
//! | in the trash | purged | a node, after 30 days: a tombstone replaces the plain fields, and the contributions are dropped | `trash.rs`, `generations.rs` |
//! | in the trash | erased | `forget_history`, which purges it, and replaces the contributions by *blanks* | `erasure.rs` |
//! | any but live | live | a new record, in the next *epoch*. A copy that still shows the old one hands it to its app | `beginning.rs`, `overruled.rs` |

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
mod later_values;
mod merges;
mod open_record;
mod overruled;
mod own_fates;
mod plain_write;
mod recent_joins;
mod trash;
mod verdict;
mod write;

pub(super) use self::blank::{BLANK, BLANK_SEQUENCE, written_sequence};
pub(super) use self::contributions::Contributions;
pub(super) use self::deleted_text::{ChangedRecords, drop_deleted_text, drop_rested_text};
pub(in crate::eventual) use self::editors::record_version;
pub(super) use self::editors::{read_text, save_text};
pub(super) use self::erasure::{continues_erased, erase_next, erases_shown_part, prepare_blank};
pub(super) use self::fate::{Cause, FATE, Fate, Removal, is_fate};
pub(super) use self::fields::{combination, known_times, time_after_both, times_after, times_of, valid_times};
pub(super) use self::folds::Folds;
pub(in crate::eventual) use self::generations::returned_records;
pub(super) use self::generations::{
    continues_return, drop_contributions, drop_returns, is_dropped_contribution, note_return,
};
pub(super) use self::join::Join;
pub(super) use self::later_values::has_later_values;
pub use self::merges::MERGED_BYTES_MAX;
pub(super) use self::merges::{CONTRIBUTION_BYTES_MAX, Merges, changes_fates, check_growth, check_size};
pub(super) use self::open_record::withdraw_changes;
pub(super) use self::overruled::{hand_over_overruled, overruled_records};
pub(super) use self::own_fates::store_fate;
pub(super) use self::plain_write::PlainWrite;
pub(super) use self::trash::{
    Trashed, follow_removal, move_to_trash, purge, purge_if_old, repeat_removal, withdraw_removal,
};
pub(super) use self::verdict::{Life, Verdict};
pub(super) use self::write::write_merged;
