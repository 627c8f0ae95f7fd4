//! The rules for references: which records a removal takes with it, and which ones prevent it.
//!
//! Invariants:
//! - After every write, each reference in the active version of a stored record leads to a stored record.
//! - One command removes a bounded number of records. The handle prepares a larger removal in steps (`handle::removal`).

use bytes::Bytes;

use super::super::versions::Versions;
use crate::Error;
use crate::batch_size::batch_size;
use crate::collections::{HashSet, SortedMap};
use crate::command::{RecordKey, Refusal};
use crate::schema::{Catalog, IndexId, RecordId};
use crate::storage::{Rows, RowsExt, layout};

/// How much the cascades of one command may still remove.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CascadeBudget {
    records: usize,
    bytes: usize,
}

impl CascadeBudget {
    pub(crate) const UNLIMITED: CascadeBudget = CascadeBudget { records: usize::MAX, bytes: usize::MAX };

    /// What a refused cascade leaves. So a request with many of them is no more work than one.
    pub(crate) const NONE: CascadeBudget = CascadeBudget { records: 0, bytes: 0 };

    /// This is small, since a command delays all later ones.
    pub(crate) fn per_command() -> CascadeBudget {
        CascadeBudget { records: batch_size(256), bytes: 4 << 20 }
    }

    fn without(self, bytes: usize) -> Option<CascadeBudget> {
        Some(CascadeBudget { records: self.records.checked_sub(1)?, bytes: self.bytes.checked_sub(bytes)? })
    }
}

/// For each record type, the references that lead to it.
#[derive(Debug)]
pub(super) struct References(SortedMap<RecordId, Vec<Referrer>>);

/// An index with a reference, in one version of its record type.
#[derive(Clone, Copy, Debug)]
struct Referrer {
    record: RecordId,
    version: u8,
    index: IndexId,
    cascades: bool,
    /// Whether the index may also have rows of other versions, with another meaning.
    is_converting: bool,
}

/// What the removal of one record leads to.
pub(in crate::machine) struct Cascade {
    /// That record and those that go with it. After a refusal, the records that have caused it.
    pub(in crate::machine) records: Vec<RecordKey>,
    pub(in crate::machine) left: Result<CascadeBudget, Refusal>,
}

impl References {
    pub(super) fn new(catalog: &Catalog) -> References {
        let mut referrers = SortedMap::new();
        for (record, newest) in catalog.records() {
            for (version, index) in newest.versions().flat_map(|it| it.indexes.iter().map(|index| (it.version, index)))
            {
                let Some((reference, (target, _))) = index.reference.and_then(|it| Some((it, catalog.target(&it)?)))
                else {
                    continue;
                };
                let referrer = Referrer {
                    record,
                    version,
                    index: IndexId::named(index.name),
                    cascades: reference.cascades,
                    is_converting: false,
                };
                referrers.get_or_insert_with(target, Vec::new).push(referrer);
            }
        }
        References(referrers)
    }

    pub(super) fn lead_to(&self, record: RecordId) -> bool {
        self.0.get(&record).is_some()
    }

    /// Returns the references in the versions in use, which all programs have. One that the active version has dropped no longer
    /// counts for the records that are not converted yet.
    fn to(&self, versions: &Versions, target: RecordId, cascades: bool) -> Vec<Referrer> {
        let all = || self.0.get(&target).into_iter().flatten().filter(move |it| it.cascades == cascades);
        let in_use = |referrer: &Referrer| {
            let stored =
                versions.get(referrer.record).filter(|it| (it.floor..=it.active).contains(&referrer.version))?;
            let is_kept = all().any(|it| (it.record, it.version) == (referrer.record, stored.active));
            is_kept.then_some(Referrer { is_converting: stored.floor < stored.active, ..*referrer })
        };
        all().filter_map(in_use).collect()
    }

    /// Returns the indexes whose records go with one of this type.
    pub(super) fn cascading(&self, versions: &Versions, target: RecordId) -> Vec<(RecordId, IndexId)> {
        self.to(versions, target, true).iter().map(|referrer| (referrer.record, referrer.index)).collect()
    }

    /// Returns the record types that a cascade from this one can reach.
    fn reachable(&self, versions: &Versions, root: RecordId) -> HashSet<RecordId> {
        let (mut reached, mut open) = (HashSet::default(), vec![root]);
        while let Some(target) = open.pop() {
            open.extend(self.to(versions, target, true).iter().map(|it| it.record).filter(|it| reached.insert(*it)));
        }
        reached
    }

    pub(super) fn cascade(
        &self,
        (rows, versions): (&dyn Rows, &Versions),
        root: RecordKey,
        budget: CascadeBudget,
    ) -> Result<Cascade, Error> {
        // The bytes may be no key at all, and select the rows of other keys.
        if rows.get(&layout::record_key(root.0, &root.1))?.is_none() {
            return Ok(Cascade { records: vec![root], left: Ok(budget) });
        }
        let mut removed: HashSet<RecordKey> = [root.clone()].into_iter().collect();
        let (mut records, mut next, mut left) = (vec![root], 0, budget);
        while let Some((target, key)) = records.get(next).cloned() {
            next += 1;
            for referrer in self.to(versions, target, true) {
                for found in referrer.records(rows, &key)? {
                    let found = found?;
                    if !removed.insert(found.clone()) {
                        continue;
                    }
                    let bytes = rows.get(&layout::record_key(found.0, &found.1))?.map_or(0, |row| row.len());
                    records.push(found);
                    let Some(rest) = left.without(bytes) else {
                        return self.too_large((rows, versions), records, referrer);
                    };
                    left = rest;
                }
            }
        }
        for (target, key) in records.clone() {
            for referrer in self.to(versions, target, false) {
                let remains = |found: &Result<RecordKey, Error>| !found.as_ref().is_ok_and(|it| removed.contains(it));
                if let Some(found) = referrer.records(rows, &key)?.find(remains) {
                    records.push(found?);
                    return Ok(Cascade { records, left: Err(referrer.restriction()) });
                }
            }
        }
        Ok(Cascade { records, left: Ok(left) })
    }

    /// Names the records that the caller should remove first, or a record that would prevent the last step anyway.
    fn too_large(
        &self,
        (rows, versions): (&dyn Rows, &Versions),
        mut records: Vec<RecordKey>,
        last: Referrer,
    ) -> Result<Cascade, Error> {
        let (root, key) = records[0].clone();
        let reachable = self.reachable(versions, root);
        for referrer in self.to(versions, root, false).iter().filter(|referrer| !reachable.contains(&referrer.record)) {
            if let Some(found) = referrer.records(rows, &key)?.find(|found| found.as_ref().ok() != Some(&records[0])) {
                records.push(found?);
                return Ok(Cascade { records, left: Err(referrer.restriction()) });
            }
        }
        let mut direct = Vec::new();
        for referrer in self.to(versions, root, true) {
            if referrer.records(rows, &key)?.any(|found| found.as_ref().ok() != Some(&records[0])) {
                direct.push(referrer);
            }
        }
        // Records that others can hold back come last, since the cascade may remove those others.
        let first = direct.into_iter().min_by_key(|it| !self.to(versions, it.record, false).is_empty());
        let Referrer { record, index, .. } = first.unwrap_or(last);
        Ok(Cascade { records, left: Err(Refusal::CascadeTooLarge { record, index }) })
    }
}

impl Referrer {
    /// Returns the records that refer to this key.
    fn records<'r>(
        &self,
        rows: &'r dyn Rows,
        key: &Bytes,
    ) -> Result<impl Iterator<Item = Result<RecordKey, Error>> + use<'r>, Error> {
        let (record, prefix) = (self.record, layout::index_key_prefix(self.record, self.index, key));
        let version = self.is_converting.then_some(self.version);
        let scan = rows.scan_prefix(&prefix)?;
        let found = move |row: Result<(Bytes, Bytes), Error>| {
            let key = row?.0.slice(prefix.len()..);
            let is_ours =
                version.is_none() || rows.stored(record, &key)?.and_then(|(_, it)| it.first().copied()) == version;
            Ok(is_ours.then_some((record, key)))
        };
        Ok(scan.map(found).filter_map(Result::transpose))
    }

    fn restriction(&self) -> Refusal {
        Refusal::StillReferenced { record: self.record, index: self.index }
    }
}
