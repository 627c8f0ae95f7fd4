//! Puts whose unique indexes and references are checked later, after the last migration step.

use bytes::Bytes;

use super::RecordKeys;
use crate::Error;
use crate::collections::HashMap;
use crate::command::{Applied, Claim, Outcome, Refusal};
use crate::machine::claims;
use crate::machine::versions::Versions;
use crate::machine::write_rules::WriteRules;
use crate::schema::{RecordId, ValueVersion};
use crate::storage::{InlineKey, Rows, RowsExt, WriteSet, layout};

impl WriteRules {
    pub(in crate::machine) fn put_unchecked(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        record: RecordId,
        value: &Bytes,
        round: u64,
    ) -> Result<(WriteSet, Outcome), Error> {
        let refused = |refusal| Ok((WriteSet::default(), Err(refusal)));
        let (Some(record_type), Some(stored)) = (self.records.get(&record), versions.get(record)) else {
            return refused(Refusal::UnknownRecord { record });
        };
        if ValueVersion::of(value) != stored.active {
            return refused(Refusal::NotActive { record, active: stored.active });
        }
        let new = match record_type.record_keys(value) {
            Ok(new) => new,
            Err(reason) => return refused(Refusal::undecodable(record, reason)),
        };
        // It has expired since the step ran. The next run of the batch removes it.
        if record_type.has_expired(rows, &new)? {
            return refused(Refusal::Conflict);
        }

        let row_key = InlineKey::of_record(record, &new.key);
        let old_row = rows.get(&row_key)?;
        let old = match old_row.as_ref().map(|row| record_type.stored_record_keys(stored, &new.key, row)) {
            None => RecordKeys::default(),
            Some(Ok(old)) => old,
            Some(Err(reason)) => return refused(Refusal::undecodable(record, reason)),
        };

        let change = record_type.change(Bytes::copy_from_slice(&new.key), old_row.clone(), Some(value.clone()));
        let mut changes = WriteSet { change: Some(change), ..WriteSet::default() };
        record_type.replace(
            &mut changes,
            row_key,
            (&old, old_row.as_ref()),
            (&new, layout::record_value(round, value)),
        );
        claims::follow(rows, versions, &mut changes)?;
        Ok((changes, Ok(Applied::new(round, old_row.is_some()))))
    }

    /// Describes a unique index or a reference that the record with this key violates. `unclaimed` collects the unique values
    /// that have neither an index row nor a claim, each with the key of its record.
    pub(in crate::machine) fn violation(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        record: RecordId,
        key: &[u8],
        unclaimed: &mut HashMap<Claim, Bytes>,
    ) -> Result<Option<String>, Error> {
        let (Some(record_type), Some(stored)) = (self.records.get(&record), versions.get(record)) else {
            return Ok(None);
        };
        let Some((_, value)) = rows.stored(record, key)? else { return Ok(None) };
        let keys = match self.convert(record, stored.active, &value).and_then(|value| record_type.record_keys(&value)) {
            Ok(keys) => keys,
            Err(reason) => return Ok(Some(self.unconvertible(record, key, reason))),
        };

        for (index, index_key) in &keys.in_indexes {
            if index.unique
                && let Some(holder) = record_type.other_holders(rows, stored, (index.id, index_key), key, 1)?.pop()
            {
                return Ok(Some(self.duplicate(record, [&holder, key], record_type.index_name(index.id))));
            }
            // Of three duplicates, only the first has a claim. If a step removes that one, no row shows the other two.
            if index.unique && stored.is_claimed(index.id) && ValueVersion::of(&value) != stored.active {
                let claim = (index.id, Bytes::copy_from_slice(index_key));
                if claims::claimants(rows, record, &claim, 1)?.is_empty()
                    && let Some(holder) = unclaimed.insert(claim, Bytes::copy_from_slice(key))
                {
                    return Ok(Some(self.duplicate(record, [&holder, key], record_type.index_name(index.id))));
                }
            }
            if let Some(target) = index.target
                && rows.undoomed(target, index_key)?.is_none()
            {
                return Ok(Some(self.orphan(record, key, record_type.index_name(index.id), (target, index_key))));
            }
        }
        Ok(None)
    }
}
