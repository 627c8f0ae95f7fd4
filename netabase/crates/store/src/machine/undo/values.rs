//! What an undo needs from the Rust types of the records: references, conversions, expiry and the write rules.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::command::{RecordKey, Refusal, Write};
use crate::error::Result;
use crate::machine::{Versions, WriteRules};
use crate::schema::{Catalog, OnRemoval, RecordId, RecordVtable, ValueVersion};
use crate::storage::{Rows, RowsExt, TransactionView, View};

pub(super) struct Values {
    catalog: Catalog,
    rules: WriteRules,
    versions: Versions,
    are_eventual: bool,
}

impl Values {
    pub(super) fn new(catalog: &Catalog, root: RecordId, view: &View) -> Result<Values> {
        let mut values = Values {
            catalog: catalog.clone(),
            rules: WriteRules::new(catalog),
            versions: Versions::of_program(catalog),
            are_eventual: catalog.record(root).is_some_and(|vtable| vtable.eventual),
        };
        values.load_versions(view)?;
        Ok(values)
    }

    pub(super) fn load_versions(&mut self, view: &View) -> Result<()> {
        if !self.are_eventual {
            self.versions = Versions::load(view)?;
        }
        Ok(())
    }

    pub(super) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub(super) fn are_eventual(&self) -> bool {
        self.are_eventual
    }

    pub(super) fn is_referred_to(&self, record: RecordId) -> bool {
        self.rules.is_referred_to(record)
    }

    pub(super) fn type_name(&self, record: RecordId) -> String {
        self.catalog.record(record).map_or("?", |vtable| vtable.name).to_owned()
    }

    pub(super) fn show_key(&self, (record, key): &RecordKey) -> String {
        self.rules.show_key(*record, key)
    }

    /// Returns the types that refer to one of `targets` with this rule, in any version.
    pub(super) fn referring_types(&self, targets: &BTreeSet<RecordId>, rule: OnRemoval) -> BTreeSet<RecordId> {
        let refers = |version: &RecordVtable| {
            let references = version.indexes.iter().filter_map(|index| index.reference).filter(|it| it.rule == rule);
            references.filter_map(|it| self.catalog.target(&it)).any(|(target, _)| targets.contains(&target))
        };
        self.catalog.records().filter(|(_, newest)| newest.versions().any(refers)).map(|(record, _)| record).collect()
    }

    /// Returns this type, and those that its cascades reach.
    pub(super) fn cascading_types(&self, root: RecordId) -> BTreeSet<RecordId> {
        let mut reached = BTreeSet::from([root]);
        loop {
            let referring = self.referring_types(&reached, OnRemoval::Cascade);
            if referring.is_subset(&reached) {
                return reached;
            }
            reached.extend(referring);
        }
    }

    /// Returns a value in the version in which it is written today. `None` if the program cannot convert it.
    pub(super) fn writable(&self, record: RecordId, value: &Bytes) -> Option<Bytes> {
        if self.are_eventual {
            // The copy converts its writes itself.
            return self.catalog.record(record)?.stored_rows(value).is_ok().then(|| value.clone());
        }
        let active = self.versions.active(record)?;
        if ValueVersion::of(value) == active {
            Some(value.clone())
        } else {
            self.rules.convert(record, active, value).ok()
        }
    }

    /// Returns the records to which a value refers with one of these rules. `None` if it cannot be decoded.
    pub(super) fn targets(&self, record: RecordId, value: &[u8], rules: &[OnRemoval]) -> Option<BTreeSet<RecordKey>> {
        let (version, rows) = self.catalog.record(record)?.stored_rows(value).ok()?;
        let mut targets = BTreeSet::new();
        for (index, keys) in version.indexes.iter().zip(rows.index_keys) {
            if let Some(reference) = index.reference.filter(|reference| rules.contains(&reference.rule)) {
                let (target, _) = self.catalog.target(&reference)?;
                targets.extend(keys.into_iter().map(|key| (target, Bytes::from(key))));
            }
        }
        Some(targets)
    }

    /// Returns the records whose removal takes this value along.
    pub(super) fn cascade_targets(&self, record: RecordId, value: &Bytes) -> Option<Vec<RecordKey>> {
        let mut targets = self.targets(record, value, &[OnRemoval::Cascade])?;
        // After a switch, the references of the new version also count for the rows that await their conversion.
        if let Some(converted) = self.writable(record, value).filter(|converted| converted != value) {
            targets.extend(self.targets(record, &converted, &[OnRemoval::Cascade])?);
        }
        Some(Vec::from_iter(targets))
    }

    /// Returns the references with `clear` that a change has taken away. Empty if it has also changed anything else.
    pub(super) fn cleared_targets(&self, record: RecordId, before: &Bytes, after: &Bytes) -> Option<Vec<RecordKey>> {
        let version = ValueVersion::of(after).number()?;
        let before = if ValueVersion::of(before) == version {
            before.clone()
        } else {
            self.rules.convert(record, version, before).ok()?
        };
        let kept = self.targets(record, after, &[OnRemoval::Clear])?;
        let lost = &self.targets(record, &before, &[OnRemoval::Clear])? - &kept;

        let is_clear = !lost.is_empty()
            && self.without(record, &before, &lost).is_some_and(|cleared| self.are_same(record, &cleared, after));
        Some(if is_clear { Vec::from_iter(lost) } else { Vec::new() })
    }

    /// Returns a value as the removal of these records leaves it.
    pub(super) fn without(&self, record: RecordId, value: &Bytes, targets: &BTreeSet<RecordKey>) -> Option<Bytes> {
        if targets.is_empty() {
            return Some(value.clone());
        }
        self.rules.cleared_value(&self.versions, record, value, &|target| targets.contains(target)).ok()
    }

    /// Returns the records to which a value refers with `clear` in today's version.
    pub(super) fn clearable(&self, record: RecordId, value: &Bytes) -> BTreeSet<RecordKey> {
        let value = self.writable(record, value);
        value.and_then(|value| self.targets(record, &value, &[OnRemoval::Clear])).unwrap_or_default()
    }

    /// Returns the references with `clear` that `part` lacks. `None` if it differs from `whole` in another way.
    pub(super) fn lacking_in(&self, record: RecordId, whole: &Bytes, part: &Bytes) -> Option<BTreeSet<RecordKey>> {
        let lacking = &self.clearable(record, whole) - &self.clearable(record, part);
        let expected = self.without(record, &self.writable(record, whole)?, &lacking)?;
        self.are_same(record, &expected, &self.writable(record, part)?).then_some(lacking)
    }

    pub(super) fn are_same(&self, record: RecordId, one: &[u8], other: &[u8]) -> bool {
        self.catalog.record(record).is_some_and(|vtable| vtable.is_same_record(one, other))
    }

    pub(super) fn has_expired(&self, rows: &dyn Rows, record: RecordId, value: &[u8]) -> Result<bool> {
        let Some(vtable) = self.catalog.record(record).filter(|vtable| vtable.expires()) else { return Ok(false) };
        let now_ms = rows.read_at_ms().unwrap_or(0).max(rows.clock_ms()?);
        Ok(vtable.has_expired(value, now_ms))
    }

    /// Adds a write to private rows, unless the log would refuse it.
    pub(super) fn try_write(&self, rows: &mut TransactionView, write: &Write) -> Result<Option<Refusal>> {
        // These have neither unique indexes nor references.
        if self.are_eventual {
            return Ok(None);
        }
        let (changes, outcome) = self.rules.apply(rows, &self.versions, write, rows.below().applied() + 1)?;
        rows.write(&changes);
        Ok(outcome.err())
    }
}
