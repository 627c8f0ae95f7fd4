//! Reads an index while records are stored in other versions than the query's. A record has the index rows of its own version.
//!
//! ```text
//! rows under the old name ─┐
//! rows under the new name ─┼─▶ merged, without the stored rows of corrected records ─▶ rows as the query's version has them
//! corrected rows ──────────┘
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::{RowBounds, RowsExt, as_slice, damaged, layout, not_ready};
use crate::error::{Error, Result};
use crate::schema::{IndexId, KeyChange, Lookup, Plan, RecordId, RecordVtable, ValueVersion, invisible_in};
use crate::storage::corrections::{Comparison, Corrections};
use crate::storage::{Rows, Scan};

/// An index whose rows are not simply those under its name.
pub struct MixedIndex {
    record: RecordId,
    record_name: &'static str,
    id: IndexId,
    /// The version of the query.
    version: u8,
    /// The name of the index in each version that is stored, or may be stored later.
    stored: BTreeMap<u8, IndexId>,
    change: KeyChange,
    corrections: Corrections,
}

impl MixedIndex {
    /// Returns `None` if the plan can read the stored rows as they are. A new index has only corrected rows at first.
    pub fn of<R: Rows + ?Sized>(rows: &R, plan: &Plan, newest: &RecordVtable) -> Result<Option<MixedIndex>> {
        let record = plan.record;
        let Some(id) = plan.index.filter(|_| newest.before.is_some()) else { return Ok(None) };
        let Some((floor, active)) = rows.versions_of(record)? else { return Ok(None) };
        let asked =
            newest.version_with_index(id, plan.version.unwrap_or(active)).ok_or_else(|| not_ready(newest, id))?;
        if asked.version == newest.version && asked.version == floor {
            return Ok(None);
        }
        if (newest.format)().is_err() {
            // A tool that reads a directory has neither the definitions of the indexes nor the conversions.
            return rows.check_index_complete(record, id, newest).map(|()| None);
        }

        let mut stored = BTreeMap::new();
        let mut uncertain = BTreeMap::new();
        let mut change = KeyChange::None;
        let mut lost_source = None;
        let is_old_client = plan.version == Some(asked.version) && newest.converts_for(asked.version, active);
        for other in newest.versions().take_while(|other| other.version >= floor) {
            if let Some(same) = asked.same_index_in(id, other) {
                stored.insert(other.version, IndexId::named(same.name));
            } else if other.version < asked.version {
                let Some(counterpart) = asked.counterpart(id, other.version) else {
                    // A `Store` has no status in which it could name the records that hold it back.
                    if rows
                        .get(&layout::meta_key(layout::META_ROUND_SOURCE))?
                        .is_some_and(|source| source == layout::STANDALONE)
                    {
                        match rows.check_index_complete(record, id, newest) {
                            // Migration steps read between the switch and the conversion.
                            Err(Error::IndexNotReady { .. }) if asked.version <= active => {}
                            checked => checked?,
                        }
                    }
                    uncertain.insert(other.version, None);
                    change = KeyChange::Declared;
                    continue;
                };
                stored.insert(other.version, counterpart.id());
                uncertain.insert(other.version, Some(Lookup::new(other, counterpart.id())));
                change = change.max(counterpart.change);
            } else if newest.eventual || (is_old_client && other.version <= active) {
                // The switch does not end this client, although its index is changed or gone.
                stored.extend(other.index(id).map(|_| (other.version, id)));
                uncertain.insert(other.version, other.index(id).map(|_| Lookup::new(other, id)));
                lost_source = lost_source.or(asked.lost_source(id, other));
                if !newest.eventual {
                    // No range of stored rows shows a transaction that a record has entered its result.
                    change = KeyChange::Declared;
                }
            } else if other.version <= active {
                let reason =
                    format!("version {active} of `{}` no longer has its index: update the program", newest.name);
                return Err(Error::InvalidCall { call: "query", reason });
            }
        }

        let mut corrections = Corrections::default();
        if !uncertain.is_empty() {
            let prefix = &layout::index_prefix(record, id);
            let index = Lookup::new(asked, id);
            let comparison = Comparison { record, newest, version: asked.version, index, prefix, stored: &uncertain };
            corrections = Corrections::of(rows, &comparison)?;
            if corrections.has_failed_records() {
                MixedIndex::check_built(rows, plan, newest)?;
            }
        }
        if let Some(reason) = lost_source.filter(|_| corrections.has_failed_records()) {
            return Err(Error::Codec { record: newest.name.to_owned(), reason });
        }
        // Such a record has no place in the index, so any query may lack it.
        if is_old_client && !newest.eventual && corrections.has_failed_records() {
            return Err(Error::Codec { record: newest.name.to_owned(), reason: invisible_in(asked.version) });
        }
        Ok(Some(MixedIndex {
            record,
            record_name: newest.name,
            id,
            version: asked.version,
            stored,
            change,
            corrections,
        }))
    }

    /// Fails if the index of a plan is new, and some records have no rows in it yet.
    pub fn check_built<R: Rows + ?Sized>(rows: &R, plan: &Plan, newest: &RecordVtable) -> Result<()> {
        let Some(id) = plan.index.filter(|_| newest.before.is_some()) else { return Ok(()) };
        let Some((floor, active)) = rows.versions_of(plan.record)? else { return Ok(()) };
        let Some(asked) = newest.version_with_index(id, plan.version.unwrap_or(active)) else { return Ok(()) };
        if asked.counterpart(id, floor).is_some() {
            return Ok(());
        }
        rows.check_index_complete(plan.record, id, &RecordVtable { name: newest.name, ..*asked })?;
        Err(not_ready(newest, id))
    }

    /// Whether the stored keys are known to differ from those of the query.
    pub fn has_other_keys(&self) -> bool {
        self.change == KeyChange::Declared || self.corrections.has_moved_records()
    }

    pub(crate) fn version(&self) -> u8 {
        self.version
    }

    pub(crate) fn may_have_other_keys(&self) -> bool {
        self.change != KeyChange::None
    }

    /// Returns the same bounds in each stored index.
    pub(crate) fn stored_bounds(&self, (lower, upper): &RowBounds) -> Vec<(IndexId, RowBounds)> {
        let ours = layout::index_prefix(self.record, self.id);
        let in_index = |id: IndexId| {
            let theirs = layout::index_prefix(self.record, id);
            let moved = |row_key: &Bytes| match (row_key.strip_prefix(&ours), layout::successor(&theirs)) {
                (Some(rest), _) => Bytes::from([&theirs, rest].concat()),
                // The only other bound is the end of the index.
                (None, Bound::Excluded(end)) => end,
                (None, _) => row_key.clone(),
            };
            (id, (lower.as_ref().map(moved), upper.as_ref().map(moved)))
        };
        BTreeSet::from_iter(self.stored.values().copied()).into_iter().map(in_index).collect()
    }

    pub(super) fn scan<R: Rows + ?Sized>(
        self,
        source: &R,
        bounds: RowBounds,
        reverse: bool,
    ) -> Result<PlanRows<'_, R>> {
        if self.corrections.is_empty()
            && self.change != KeyChange::Declared
            && self.stored.values().all(|id| *id == self.id)
        {
            return source.scan(as_slice(&bounds.0), as_slice(&bounds.1), reverse).map(PlanRows::Stored);
        }

        let mut stored = Vec::new();
        for (id, (lower, upper)) in self.stored_bounds(&bounds) {
            let mut rest = source.scan(as_slice(&lower), as_slice(&upper), reverse)?;
            stored.push(StoredRows { id, head: rest.next().transpose()?, rest });
        }
        let mut merged =
            MergedRows { source, index: self, stored, corrected: None, corrected_rest: bounds, reverse, row: None };
        merged.take_corrected()?;
        Ok(PlanRows::Merged(Box::new(merged)))
    }
}

/// The rows that a plan reads. Index rows may have the prefix of any version's index. Ends after the first error.
#[allow(clippy::large_enum_variant, reason = "the usual case needs no allocation")]
pub enum PlanRows<'a, R: ?Sized> {
    Stored(Scan<'a>),
    Merged(Box<MergedRows<'a, R>>),
}

impl<R: Rows + ?Sized> PlanRows<'_, R> {
    /// Like [`Scan::advance_past`].
    #[inline]
    pub(super) fn advance_past(&mut self, rows_max: usize, is_skipped: impl Fn(&[u8], &[u8]) -> bool) -> Result<usize> {
        match self {
            PlanRows::Stored(rows) => rows.advance_past(rows_max, is_skipped),
            PlanRows::Merged(rows) => {
                rows.row = rows.next_row().inspect_err(|_| rows.end())?;
                Ok(0)
            }
        }
    }

    pub(super) fn row(&self) -> Option<(&[u8], &[u8])> {
        match self {
            PlanRows::Stored(rows) => rows.row(),
            PlanRows::Merged(rows) => rows.row.as_ref().map(|(key, value)| (&key[..], &value[..])),
        }
    }
}

struct StoredRows<'a> {
    id: IndexId,
    head: Option<(Bytes, Bytes)>,
    rest: Scan<'a>,
}

pub struct MergedRows<'a, R: ?Sized> {
    source: &'a R,
    index: MixedIndex,
    stored: Vec<StoredRows<'a>>,
    /// The next corrected row, and the bounds of those after it.
    corrected: Option<(Bytes, Bytes)>,
    corrected_rest: RowBounds,
    reverse: bool,
    row: Option<(Bytes, Bytes)>,
}

impl<R: Rows + ?Sized> MergedRows<'_, R> {
    fn next_row(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        loop {
            let heads = self.stored.iter().map(|rows| &rows.head).chain([&self.corrected]).enumerate();
            let heads = heads.filter_map(|(at, head)| Some((head.as_ref()?.0.get(layout::INDEX_PREFIX_BYTES..), at)));
            let Some((_, first)) = (if self.reverse { heads.max() } else { heads.min() }) else { return Ok(None) };
            let Some(rows) = self.stored.get_mut(first) else { return self.take_corrected() };

            let id = rows.id;
            if let Some(row) = std::mem::replace(&mut rows.head, rows.rest.next().transpose()?)
                && self.counts(id, &row)?
            {
                return Ok(Some(row));
            }
        }
    }

    fn counts(&self, id: IndexId, (row_key, row_value): &(Bytes, Bytes)) -> Result<bool> {
        let (_, key) =
            layout::split_index_row(row_key, row_value).ok_or_else(|| damaged("an index row is too short"))?;
        // Another version may use the same name for another index, as when two fields swap their names.
        if self.stored.len() > 1 || self.index.change == KeyChange::Declared {
            let stored = self.source.stored(self.index.record, &key)?;
            let (_, value) = stored.ok_or_else(|| damaged("an index row refers to a missing record"))?;
            if ValueVersion::of(&value).number().and_then(|version| self.index.stored.get(&version)) != Some(&id) {
                return Ok(false);
            }
        }

        let right_keys = self.index.corrections.right_keys(&key)?.transpose().map_err(|reason| Error::Codec {
            record: self.index.record_name.to_owned(),
            reason: format!(
                "the query reaches a record that cannot be converted ({reason}): store it again or remove it"
            ),
        })?;
        Ok(right_keys.is_none())
    }

    fn take_corrected(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let (lower, upper) = &mut self.corrected_rest;
        let next = self.index.corrections.first_row((as_slice(lower), as_slice(upper)), self.reverse)?;
        if let Some((row_key, _)) = &next {
            *(if self.reverse { upper } else { lower }) = Bound::Excluded(row_key.clone());
        }
        Ok(std::mem::replace(&mut self.corrected, next))
    }

    fn end(&mut self) {
        self.stored.clear();
        self.corrected = None;
    }
}
