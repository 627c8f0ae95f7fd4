//! The references that lead to each record type, and the records behind them.
//!
//! Invariant: after every write, each reference in the active version of a stored record leads to a stored record. Doomed records
//! (`storage::marks`) count as missing on both sides.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::super::versions::Versions;
use crate::Error;
use crate::collections::HashSet;
use crate::command::RecordKey;
use crate::schema::{Catalog, Descriptor, IndexId, OnRemoval, RecordId, ValueVersion};
use crate::storage::{Doomed, Rows, RowsExt, layout};

/// For each record type, the references that lead to it.
#[derive(Debug)]
pub(super) struct References(BTreeMap<RecordId, Vec<Referrer>>);

/// An index with a reference, in one version of its record type.
#[derive(Clone, Copy, Debug)]
pub(super) struct Referrer {
    pub(super) record: RecordId,
    pub(super) index: IndexId,
    /// The id of the rows: that of the index, or of its claims.
    pub(super) rows: IndexId,
    version: u8,
    rule: OnRemoval,
    /// Whether the index may also have rows of other versions, with another meaning.
    is_converting: bool,
}

impl References {
    pub(super) fn new(catalog: &Catalog) -> References {
        let mut referrers: BTreeMap<_, Vec<_>> = BTreeMap::new();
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
                    rows: IndexId::named(index.name),
                    rule: reference.rule,
                    is_converting: false,
                };
                referrers.entry(target).or_default().push(referrer);
            }
        }
        References(referrers)
    }

    /// Adds the references of the record types that only the data has. This program cannot change their records, so each one
    /// prevents the removal of its target.
    pub(super) fn add_foreign(&mut self, stored: &Descriptor, is_known: impl Fn(RecordId) -> bool) {
        for described in stored.records().iter().filter(|described| !is_known(RecordId::named(&described.name))) {
            for (version, index) in
                described.versions.iter().flat_map(|it| it.indexes.iter().map(|index| (it.version, index)))
            {
                let Some(target) = index.target().map(RecordId::named) else { continue };
                let record = RecordId::named(&described.name);
                let index = IndexId::named(&index.name);
                let referrer =
                    Referrer { record, version, index, rows: index, rule: OnRemoval::Restrict, is_converting: false };
                self.0.entry(target).or_default().push(referrer);
            }
        }
    }

    pub(super) fn without(&self, is_ignored: impl Fn(RecordId, IndexId) -> bool) -> References {
        let mut kept = self.0.clone();
        for referrers in kept.values_mut() {
            referrers.retain(|referrer| !is_ignored(referrer.record, referrer.index));
        }
        References(kept)
    }

    pub(super) fn lead_to(&self, record: RecordId) -> bool {
        self.0.contains_key(&record)
    }

    pub(super) fn any_clears(&self) -> bool {
        self.0.values().flatten().any(|referrer| referrer.rule == OnRemoval::Clear)
    }

    /// Returns the references in the versions in use, which all programs have.
    pub(super) fn to(&self, versions: &Versions, target: RecordId, rule: OnRemoval) -> Vec<Referrer> {
        let all = || self.0.get(&target).into_iter().flatten().filter(move |it| it.rule == rule);
        let mut in_use = Vec::new();
        for referrer in all() {
            let Some(stored) = versions.get(referrer.record) else { continue };
            if stored.claimed.is_none() {
                // Each row has the references of its own version, unless the active one has dropped them.
                let is_kept = all().any(|it| (it.record, it.version) == (referrer.record, stored.active));
                if is_kept && (stored.floor..=stored.active).contains(&referrer.version) {
                    in_use.push(Referrer { is_converting: stored.floor < stored.active, ..*referrer });
                }
            } else if referrer.version == stored.active {
                let is_claimed = stored.is_claimed(referrer.index);
                in_use.push(Referrer { is_converting: is_claimed, ..*referrer });
                in_use.extend(is_claimed.then_some(Referrer { rows: referrer.index.claims(), ..*referrer }));
            }
        }
        in_use
    }

    /// Returns the record types that a cascade from this one can reach.
    pub(super) fn reachable(&self, versions: &Versions, root: RecordId) -> HashSet<RecordId> {
        let mut reached = HashSet::default();
        let mut open = vec![root];
        while let Some(target) = open.pop() {
            let referrers = self.to(versions, target, OnRemoval::Cascade);
            open.extend(referrers.iter().map(|it| it.record).filter(|it| reached.insert(*it)));
        }
        reached
    }
}

impl Referrer {
    /// Returns the records that refer to this key.
    pub(super) fn records<'r>(
        &self,
        rows: &'r dyn Rows,
        doomed: Doomed,
        key: &Bytes,
    ) -> Result<impl Iterator<Item = Result<RecordKey, Error>> + use<'r>, Error> {
        let record = self.record;
        let prefix = layout::index_key_prefix(record, self.rows, key);
        let version = self.is_converting.then_some(self.version);
        let scan = rows.scan_prefix(&prefix)?;

        let found = move |row: Result<(Bytes, Bytes), Error>| {
            let key = Bytes::copy_from_slice(&row?.0[prefix.len()..]);
            let is_ours = version.is_none()
                || rows.stored(record, &key)?.and_then(|(_, it)| ValueVersion::of(&it).number()) == version;
            Ok((is_ours && !doomed.contains(rows, record, &key)?).then_some((record, key)))
        };
        Ok(scan.map(found).filter_map(Result::transpose))
    }
}
