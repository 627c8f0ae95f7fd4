//! The constraints of the release to which a step belongs.
//!
//! A step runs after the switch to the newest release, also if it is older. Its program may state the versions that the types had
//! at its time. Otherwise each version from the stored one to the newest one is possible:
//!
//! ```text
//! version of `Note`   1: stored    2          3: newest
//! its `folder`        -            restrict   cascade
//! the step is before `since::<Note>(2)`:  no reference
//! the program states nothing:             any of the three
//! ```

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::Error;
use crate::collections::HashSet;
use crate::machine::versions::{StoredVersions, Versions};
use crate::schema::{Catalog, IndexId, IndexVtable, OnRemoval, Plan, RecordId, RecordVtable, ValueVersion};
use crate::storage::{Rows, RowsExt, WriteSet, layout};

/// What a program has stated about the release of a step.
#[derive(Clone, Debug, Default)]
pub struct StepRelease {
    versions: BTreeMap<RecordId, RangeInclusive<u8>>,
    /// Such a database begins with the newest versions, which say nothing about the step.
    pub runs_in_new_database: bool,
}

/// Whether the release of a step had a constraint of the newest version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Present,
    Absent,
    /// It has if the step belongs to this version or a later one.
    Unknown {
        since: u8,
    },
}

/// A reference whose rule in the release of a step may differ from the newest one.
#[derive(Clone, Debug)]
pub(super) struct ChangedReference {
    pub(super) record: RecordId,
    pub(super) target: RecordId,
    /// In the last version that has this reference.
    pub(super) index: &'static IndexVtable,
    last: &'static RecordVtable,
    newest: &'static RecordVtable,
    /// The ids of the index rows, for each version of the records that has such rows.
    rows: Vec<(u8, IndexId)>,
    pub(super) rule: RuleOfStep,
}

/// The rule of a reference in the release of a step. `None` if it had no such reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RuleOfStep {
    Known(Option<OnRemoval>),
    Unknown {
        /// The last version that has changed it.
        since: u8,
        /// Whether `cascade` or `clear` is among the possible rules.
        may_write: bool,
    },
}

impl StepRelease {
    /// States that the type had at least this version.
    pub fn follow(&mut self, record: RecordId, version: u8) {
        let known = self.stated(record);
        self.versions.insert(record, version.max(*known.start())..=*known.end());
    }

    /// States that the type had an earlier version.
    pub fn precede(&mut self, record: RecordId, version: u8) {
        let known = self.stated(record);
        self.versions.insert(record, *known.start()..=version.saturating_sub(1).min(*known.end()));
    }

    /// Returns whether the step may ignore some constraints of this type.
    pub(super) fn precedes_a_version(&self, record: RecordId) -> bool {
        *self.stated(record).end() < u8::MAX
    }

    fn stated(&self, record: RecordId) -> RangeInclusive<u8> {
        self.versions.get(&record).cloned().unwrap_or(0..=u8::MAX)
    }

    /// Returns the versions that a type may have had, the latest one first. There is at least one.
    fn possible(&self, newest: &'static RecordVtable, versions: &Versions) -> Vec<&'static RecordVtable> {
        let record = RecordId::named(newest.name);
        let oldest = newest.versions().last().map_or(newest.version, |oldest| oldest.version);
        let is_in_plan = versions.preparation().is_some_and(|it| it.plan.rising(record).is_some());
        let floor = match versions.get(record) {
            _ if self.runs_in_new_database => oldest,
            // The switch gives a new type its newest version as the floor, although skipped releases had earlier ones.
            Some(stored) if stored.floor < stored.active || !is_in_plan => stored.floor.max(oldest),
            _ => oldest,
        };

        let stated = self.stated(record);
        let first = floor.max(*stated.start()).min(newest.version);
        let last = first.max(*stated.end());
        newest.versions().filter(|vtable| (first..=last).contains(&vtable.version)).collect()
    }

    /// `has` returns whether a version has the constraint.
    pub(super) fn presence(
        &self,
        newest: &'static RecordVtable,
        versions: &Versions,
        has: impl Fn(&RecordVtable) -> bool,
    ) -> Presence {
        let possible = self.possible(newest, versions);
        match possible.iter().rfind(|vtable| has(vtable)) {
            None => Presence::Absent,
            Some(_) if possible.iter().all(|vtable| has(vtable)) => Presence::Present,
            Some(first) => Presence::Unknown { since: first.version },
        }
    }

    /// Returns a version with a hand-written `From` that is stated to be later than the step.
    pub(super) fn later_conversion(&self, newest: &'static RecordVtable, versions: &Versions) -> Option<u8> {
        let own_from = newest.versions().find(|vtable| vtable.has_own_from)?;
        (self.possible(newest, versions).first()?.version < own_from.version).then_some(own_from.version)
    }

    /// Returns the version that has brought the `ttl` of a type, unless the release of the step is known to have it.
    pub(super) fn later_ttl(&self, newest: &'static RecordVtable, versions: &Versions) -> Option<u8> {
        let has_ttl = |vtable: &RecordVtable| newest.same_index_in(IndexId::expiry(), vtable).is_some();
        let first = newest.versions().take_while(|vtable| has_ttl(vtable)).last()?;
        (self.presence(newest, versions, has_ttl) != Presence::Present).then_some(first.version)
    }

    pub(super) fn changed_references(&self, catalog: &Catalog, versions: &Versions) -> Vec<ChangedReference> {
        let mut changed = Vec::new();
        for (record, newest) in catalog.records().filter(|(_, vtable)| vtable.before.is_some() || vtable.retired) {
            let possible = self.possible(newest, versions);
            for history in ReferenceHistory::all(catalog, newest) {
                let Some(rule) = history.rule_of_step(&possible, newest) else { continue };
                let rows =
                    newest.versions().filter_map(|it| Some((it.version, IndexId::named(history.index_in(it)?.name))));
                let rows = rows.collect();
                let ReferenceHistory { last, index, target, .. } = history;
                changed.push(ChangedReference { record, target, index, last, newest, rows, rule });
            }
        }
        changed
    }
}

impl ChangedReference {
    pub(super) fn is_in(&self, record: RecordId, index: IndexId) -> bool {
        record == self.record && self.rows.iter().any(|(_, own)| *own == index)
    }

    /// Returns the key of a record that these changes remove, and to which a remaining one has this reference.
    pub(super) fn first_referred(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        changes: &WriteSet,
    ) -> Result<Option<Bytes>, Error> {
        let removed = || changes.cascaded.iter().chain(&changes.change).filter(|change| change.after.is_none());
        let gone = HashSet::from_iter(removed().filter(|it| it.record == self.record).map(|it| &it.key));
        let Some(stored) = versions.get(self.record) else { return Ok(None) };

        for target in removed().filter(|change| change.record == self.target) {
            if self.is_in_index(rows, stored, &target.key, &gone)?
                || self.is_in_values(rows, stored, &target.key, &gone)?
            {
                return Ok(Some(target.key.clone()));
            }
        }
        Ok(None)
    }

    fn is_in_index(
        &self,
        rows: &dyn Rows,
        stored: &StoredVersions,
        target: &[u8],
        gone: &HashSet<&Bytes>,
    ) -> Result<bool, Error> {
        let in_use = self.rows.iter().filter(|(version, _)| *version >= stored.floor);
        let mut families = Vec::from_iter(in_use.map(|&(version, index)| (index, Some(version))));
        let claimed = self.rows.iter().find(|(version, index)| *version == stored.active && stored.is_claimed(*index));
        families.extend(claimed.map(|(_, index)| (index.claims(), None)));

        for (family, version) in families {
            let prefix = layout::index_key_prefix(self.record, family, target);
            for row in rows.scan_prefix(&prefix)? {
                let key = row?.0.slice(prefix.len()..);
                let Some((_, value)) = rows.stored(self.record, &key)? else { continue };
                if !gone.contains(&key) && version.is_none_or(|version| ValueVersion::of(&value) == version) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// After a reference has ended, some versions may have no index for it. Only then does this read all records.
    fn is_in_values(
        &self,
        rows: &dyn Rows,
        stored: &StoredVersions,
        target: &[u8],
        gone: &HashSet<&Bytes>,
    ) -> Result<bool, Error> {
        let has_rows = |version: u8| self.rows.iter().any(|(indexed, _)| *indexed == version);
        if self.last.version == self.newest.version || (has_rows(stored.floor) && has_rows(stored.active)) {
            return Ok(false);
        }

        for row in rows.select(&Plan::all(self.record), self.newest)? {
            let row = row?;
            if !gone.contains(&row.key)
                && self.targets_of(&row.value).is_some_and(|keys| keys.iter().any(|it| it == target))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn targets_of(&self, value: &[u8]) -> Option<Vec<Vec<u8>>> {
        let mut value = value.to_vec();
        for later in self.newest.versions().take_while(|later| later.version > self.last.version) {
            if ValueVersion::of(&value) == later.version {
                value = (later.step_back)(&value)?;
            }
        }
        let position = self.last.indexes.iter().position(|index| index.name == self.index.name)?;
        Some((self.last.converted_keys)(&value).ok()?.into_iter().nth(position)?.into_iter().collect())
    }
}

/// One reference through all versions of its type.
struct ReferenceHistory<'c> {
    catalog: &'c Catalog,
    /// The last version that has it.
    last: &'static RecordVtable,
    index: &'static IndexVtable,
    target: RecordId,
}

impl<'c> ReferenceHistory<'c> {
    fn all(catalog: &'c Catalog, newest: &'static RecordVtable) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for last in newest.versions() {
            for index in last.indexes {
                let Some((target, _)) = index.reference.and_then(|it| catalog.target(&it)) else { continue };
                let is_this = |known: &Self| known.index_in(last).is_some_and(|it| it.name == index.name);
                if !all.iter().any(|known| known.target == target && is_this(known)) {
                    all.push(ReferenceHistory { catalog, last, index, target });
                }
            }
        }
        all
    }

    /// Returns the index of the same field in another version, with or without the reference.
    fn index_in(&self, vtable: &'static RecordVtable) -> Option<&'static IndexVtable> {
        let own = IndexId::named(self.index.name);
        if vtable.version <= self.last.version {
            return Some(self.last.counterpart(own, vtable.version)?.index);
        }
        let earlier = |index: &IndexVtable| vtable.counterpart(IndexId::named(index.name), self.last.version);
        vtable.indexes.iter().find(|index| earlier(index).is_some_and(|it| it.index.name == self.index.name))
    }

    fn rule_in(&self, vtable: &'static RecordVtable) -> Option<OnRemoval> {
        let reference = self.index_in(vtable)?.reference?;
        (self.catalog.target(&reference)?.0 == self.target).then_some(reference.rule)
    }

    /// Returns `None` if the newest rule gives the right records.
    fn rule_of_step(&self, possible: &[&'static RecordVtable], newest: &'static RecordVtable) -> Option<RuleOfStep> {
        let rules = Vec::from_iter(possible.iter().map(|vtable| self.rule_in(vtable)));
        let may_write = rules.iter().any(|rule| matches!(rule, Some(OnRemoval::Cascade | OnRemoval::Clear)));
        let newest_rule = self.rule_in(newest);
        // No step can change these records, and the upgrade removes them.
        if newest.retired && newest.records_moved_by.is_none() && newest_rule == Some(OnRemoval::Restrict) {
            return Some(RuleOfStep::Known(None));
        }
        // A `restrict` that has ended could only have made the step fail.
        if rules.iter().all(|rule| *rule == newest_rule) || (newest_rule.is_none() && !may_write) {
            return None;
        }

        let latest_rule = *rules.first()?;
        Some(match rules.iter().position(|rule| *rule != latest_rule) {
            None => RuleOfStep::Known(latest_rule),
            Some(earlier) => RuleOfStep::Unknown { since: possible[earlier - 1].version, may_write },
        })
    }
}

/// Tells the author of a step how to state its release.
pub(super) fn how_to_state(catalog: &Catalog, record: RecordId, since: u8) -> String {
    let name = catalog.rust_name(record);
    format!(
        "Say to which release the step belongs, with `.since::<{name}>({since})` among the steps: after this step if it is older \
         than that version of `{name}`, and otherwise before it"
    )
}
