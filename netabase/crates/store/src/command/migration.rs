//! The commands that carry the results of migration steps (`machine::migration`). In a cluster, from protocol level 5 on.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::write::Write;
use crate::schema::RecordId;
use crate::storage::StepFailure;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MigrationCommand {
    /// The command has no effect unless the migration has last changed in this round.
    pub changed_round: u64,
    pub change: MigrationChange,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationChange {
    /// Makes other writes to these types wait, and activates these versions. Only a retired type can lack its version.
    Pause(Vec<(RecordId, u8)>),
    Batch {
        writes: Vec<StepWrite>,
        /// The new position of the first pending step.
        position: Option<StepPosition>,
        end: BatchEnd,
    },
    /// Clears the failure, so that the leader tries again at once.
    Retry,
    /// All steps are done, and no note is left.
    End,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepWrite {
    Record(Write),
    /// A put that ignores unique indexes and references.
    Unchecked {
        record: RecordId,
        value: Bytes,
    },
    /// Sets or removes a note about the record with this key.
    Note {
        kind: NoteKind,
        record: RecordId,
        key: Bytes,
        value: Option<Bytes>,
    },
    /// Removes only this record, although others may refer to it. From protocol level 6 on.
    RemoveUnchecked {
        record: RecordId,
        key: Bytes,
    },
}

/// What a migration stores about single records until it ends. The number is part of the row key. Notes are removed in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum NoteKind {
    /// The name of the step that has stored the record although it violates a constraint.
    Unchecked = 6,
    /// The name of the step that has added the record to its own source, and so does not visit it.
    Added = 7,
    /// The values of its retired fields (`schema::migration`).
    RetiredValues = 8,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepPosition {
    /// The key of the last record that is done. `None` at the start.
    pub after: Option<Bytes>,
    pub visited_records: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BatchEnd {
    More,
    StepDone,
    Failed(StepFailure),
}

impl MigrationCommand {
    pub fn failure(&self) -> Option<&StepFailure> {
        match &self.change {
            MigrationChange::Batch { end: BatchEnd::Failed(failure), .. } => Some(failure),
            _ => None,
        }
    }
}

impl StepWrite {
    /// Returns an upper bound of the encoded size.
    pub(crate) fn bytes(&self) -> usize {
        const OVERHEAD_BYTES: usize = 20;
        let payload_bytes = match self {
            StepWrite::Record(write) => write.payload_bytes(),
            StepWrite::Unchecked { value, .. } => value.len(),
            StepWrite::RemoveUnchecked { key, .. } => key.len(),
            StepWrite::Note { key, value, .. } => key.len() + value.as_ref().map_or(0, Bytes::len),
        };
        OVERHEAD_BYTES + payload_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::wire::from_codec;

    /// The fixture of this command.
    #[test]
    fn a_logged_batch_stays_valid() {
        let logged = [9, 1, 3, 0, 2, 7, 1, 4, 1, 7, 1, 5, 2, 1, 7, 1, 4, 0, 1, 1, 1, 4, 3, 1];
        let record = RecordId(7);
        let key = Bytes::from_static(&[4]);
        let writes = vec![
            StepWrite::Record(Write::Remove { record, key: key.clone() }),
            StepWrite::Unchecked { record, value: Bytes::from_static(&[5]) },
            StepWrite::Note { kind: NoteKind::Added, record, key: key.clone(), value: None },
        ];
        let position = Some(StepPosition { after: Some(key), visited_records: 3 });
        let change = MigrationChange::Batch { writes, position, end: BatchEnd::StepDone };

        assert_eq!(from_codec(&logged), Ok(MigrationCommand { changed_round: 9, change }));
    }

    #[test]
    fn a_logged_unchecked_removal_stays_valid() {
        let removal = StepWrite::RemoveUnchecked { record: RecordId(7), key: Bytes::from_static(&[4]) };
        assert_eq!(from_codec(&[3, 7, 1, 4]), Ok(removal));
    }
}
