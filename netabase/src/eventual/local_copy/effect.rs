//! The effect of a write on the records that this program shows.

use bytes::Bytes;

use crate::schema::merge;
use crate::storage::WriteSet;

/// The changes that a write causes in the records that this program shows.
#[derive(Default)]
pub(super) struct Effect {
    pub(super) changes: WriteSet,
    /// See [`CurrentWrite::original`].
    pub(super) original: Option<Bytes>,
}

impl Effect {
    /// Returns the effect of a write with this value, which is stored in the version of this program.
    pub(super) fn new(changes: WriteSet, value: Option<&Bytes>) -> Self {
        let stored = changes.change.as_ref().and_then(|change| change.after.as_ref());
        let original = value.filter(|value| stored != Some(value)).cloned();
        Effect { changes, original }
    }

    /// The same for the plain fields of a record with merged fields.
    pub(super) fn of_plain(changes: WriteSet, plain: &Bytes) -> Self {
        let stored = changes.change.as_ref().and_then(|change| merge::plain(change.after.as_ref()?));
        let original = (stored.as_ref() != Some(plain)).then(|| plain.clone());
        Effect { changes, original }
    }
}
