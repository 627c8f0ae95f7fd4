//! Each start of a node is a writer, and leaves a contribution to each record that it changes. A *fold* is one row with what all
//! contributions to a record add up to. So the first change after a start need not read them.
//!
//! Invariants:
//! - A fold has exactly the stored contributions to its record: the batch that changes one of them removes it.
//! - A fold is never sent, and can always be discarded.
//! - A fold counts only with the right checksum. Its key changes if a release without folds has written to the file.

use bytes::Bytes;
use siphasher::sip::SipHasher13;

use super::join::Fold;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::row::WriterId;
use crate::schema::{RecordId, codec};
use crate::storage::{Store, WriteSet};

/// A larger fold is not stored. Backups have a limit for each row.
const FOLD_BYTES_MAX: usize = 16 << 20;

/// The version of the folds. It is a part of the key of their checksums.
const FORMAT: u64 = 1;

/// The name of the meta row with the key of the checksums, and the round of the last batch.
const META_FOLDS: &str = "folds";

pub(crate) struct Folds {
    /// The key of the checksums. A copy has none before its first fold.
    checksum_key: Option<u64>,
    /// The key that the first fold gets. Each start has another one.
    new_key: u64,
}

impl Folds {
    pub(crate) fn load(store: &Store, writer: WriterId) -> Result<Self> {
        let row = store.meta(META_FOLDS)?.and_then(|row| codec::decode::<(u64, u64)>(&row).ok());
        let checksum_key = row.filter(|(_, round)| *round == store.applied()).map(|(key, _)| key);
        Ok(Folds { checksum_key, new_key: writer.0 })
    }

    /// Stores the fold of a record, unless it is too large.
    pub(crate) fn store(&mut self, draft: &mut CopyDraft<'_>, record: RecordId, key: &[u8], fold: &Fold) {
        let Some(fold) = codec::encode(fold).ok().filter(|fold| fold.len() <= FOLD_BYTES_MAX) else { return };

        let checksum = checksum(*self.checksum_key.get_or_insert(self.new_key), &fold);
        draft.set_row(layout::fold_key(record, key), Some([&checksum[..], &fold].concat().into()));
    }

    /// Returns the fold of a record, if there is a valid one.
    pub(crate) fn read(&self, draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<Option<Fold>> {
        let Some(checksum_key) = self.checksum_key else { return Ok(None) };

        let row = draft.rows().get(&layout::fold_key(record, key))?.unwrap_or_default();
        let valid = row.split_first_chunk().filter(|(stored, fold)| **stored == checksum(checksum_key, fold));
        Ok(valid.and_then(|(_, fold)| codec::decode(fold).ok()))
    }

    /// Adds the removal of the fold of a record to the changes that store a contribution to it.
    pub(crate) fn invalidate(&self, record: RecordId, key: &[u8], changes: &mut WriteSet) {
        if self.checksum_key.is_some() {
            changes.remove(layout::fold_key(record, key));
        }
    }

    /// Records that this batch has kept the folds valid.
    pub(crate) fn confirm(&self, draft: &mut CopyDraft<'_>) {
        if let Some(Ok(row)) = self.checksum_key.map(|key| codec::encode(&(key, draft.round()))) {
            draft.put_meta(META_FOLDS, Bytes::from(row));
        }
    }
}

fn checksum(key: u64, fold: &[u8]) -> [u8; 8] {
    SipHasher13::new_with_keys(FORMAT, key).hash(fold).to_be_bytes()
}
