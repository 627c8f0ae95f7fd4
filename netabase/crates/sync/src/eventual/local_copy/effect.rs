//! The effect of a write on the records that this program shows.

use bytes::Bytes;

use crate::schema::merge;
use crate::storage::{Change, WriteSet};

/// The changes that a write causes in the records that this program shows.
#[derive(Default)]
pub(super) struct Effect {
    pub(super) changes: WriteSet,
    /// See [`CurrentWrite::original`].
    pub(super) original: Option<Bytes>,
    /// Why this program cannot convert the record.
    pub(super) stuck: Option<Bytes>,
}

impl Effect {
    /// Returns the effect of a write with this value, which is stored in the version of this program.
    pub(super) fn new(changes: WriteSet, value: Option<&Bytes>) -> Self {
        let stored = changes.change.as_ref().and_then(|change| change.after.as_ref());
        let original = value.filter(|value| stored != Some(value)).cloned();
        Effect { changes, original, stuck: None }
    }

    /// Drops the changes if the record keeps its value, so that watchers get none.
    pub(super) fn skip_if_unchanged(&mut self) {
        let is_same = |change: &Change| change.before.as_ref().map(|(_, value)| value) == change.after.as_ref();
        if self.changes.change.as_ref().is_some_and(is_same) {
            self.changes = WriteSet::default();
        }
    }

    /// Like `new`, for the plain fields of a record with merged fields.
    pub(super) fn of_plain(changes: WriteSet, plain: &Bytes) -> Self {
        let stored = changes.change.as_ref().and_then(|change| merge::plain(change.after.as_ref()?));
        let original = (stored.as_ref() != Some(plain)).then(|| plain.clone());
        Effect { changes, original, stuck: None }
    }
}
