//! Each start of a node is a writer, and leaves a contribution to each record that it changes. A *fold* is one row with what all
//! contributions to a record add up to. So the first change after a start need not read them.
//!
//! Invariants:
//! - A fold has exactly the stored contributions to its record: the batch that changes one of them removes it.
//! - A fold is never sent, and can always be discarded.
//! - A fold counts only with the right checksum. Its key changes if a release without folds has written to the file.

use bytes::Bytes;
use siphasher::sip::SipHasher13;

use super::Batch;
use super::join::{Fold, Join};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::Generation;
use crate::schema::merge::NewMergedFields;
use crate::schema::{RecordId, codec};
use crate::storage::{Rows, Store, WriteSet};

/// A larger fold is not stored. Backups have a limit for each row.
const FOLD_BYTES_MAX: usize = 16 << 20;

/// The version of the folds. It is a part of the key of their checksums.
const FORMAT: u64 = 1;

/// The name of the meta row with the key of the checksums, and the round of the last batch.
const META_FOLDS: &str = "folds";

/// The key of the checksums. A copy has none before its first fold.
#[derive(Clone, Copy)]
pub(super) struct FoldKey(u64);

impl FoldKey {
    pub(super) fn load(store: &Store) -> Result<Option<FoldKey>> {
        let row = store.meta(META_FOLDS)?.and_then(|row| codec::decode::<(u64, u64)>(&row).ok());
        Ok(row.filter(|(_, round)| *round == store.applied()).map(|(key, _)| FoldKey(key)))
    }

    fn checksum(self, fold: &[u8]) -> [u8; 8] {
        SipHasher13::new_with_keys(FORMAT, self.0).hash(fold).to_be_bytes()
    }
}

impl Batch<'_> {
    /// Stores the folds of the recently changed records that have many writers.
    pub(in crate::eventual) fn store_folds(&mut self) {
        let mut changes = WriteSet::default();
        for (record, key, fold) in self.recent_joins.folds() {
            let Some(fold) = codec::encode(&fold).ok().filter(|fold| fold.len() <= FOLD_BYTES_MAX) else { continue };
            let checksum = self.fold_key.get_or_insert(FoldKey(self.writer.0)).checksum(&fold);
            changes.put(layout::fold_key(record, &key), [&checksum[..], &fold].concat().into());
        }
        self.is_changed |= !changes.rows.is_empty();
        self.draft.write(changes);
    }

    /// Returns the join in the fold of a record, if there is a valid one for this generation.
    pub(super) fn read_fold(
        &self,
        fields: NewMergedFields,
        record: RecordId,
        key: &[u8],
        generation: Generation,
    ) -> Result<Option<Join>> {
        let Some(fold_key) = *self.fold_key else { return Ok(None) };
        let row = self.draft.get(&layout::fold_key(record, key))?.unwrap_or_default();
        let fold = row.split_first_chunk().filter(|(checksum, fold)| **checksum == fold_key.checksum(fold));
        let fold = fold.and_then(|(_, fold)| codec::decode::<Fold>(fold).ok());
        Ok(fold.filter(|fold| fold.generation == generation).and_then(|fold| Join::of_fold(fields, fold)))
    }

    /// Records that this batch has kept the folds valid.
    pub(super) fn confirm_folds(&mut self) {
        if let Some(Ok(row)) = self.fold_key.map(|key| codec::encode(&(key.0, self.next_round()))) {
            self.put_meta(META_FOLDS, Bytes::from(row));
        }
    }
}
