//! The stored version of each record type, which is replicated state like the records.
//!
//! ```text
//! members announce what they read (roster) ─▶ Upgrade: the lowest becomes active ─▶ rows are converted ─▶ floor rises
//! ```
//! Invariants:
//! - The versions depend on the log alone.
//! - No row has a version above the active one or below the floor.
//! - The active version never decreases.
//! - A row has exactly the index rows of the version in which it is stored. That version is its first byte.
//! - A record type that is missing here is not written.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::migration::{Migration, MigrationProgress};
use crate::Error;
use crate::level::Level;
use crate::schema::{Catalog, Descriptor, IndexId, RecordId, RecordVtable, missing_version_remedy};
use crate::storage::{ConversionPass, Preparation, Rows, StepFailure, StoreError, UpgradePhase, WriteSet, layout};

/// The versions of every record type that may be written, and the active protocol level once it is above the first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    of: BTreeMap<RecordId, StoredVersions>,
    preparation: Option<Arc<Preparation>>,
    quiet_periods: BTreeMap<RecordId, QuietPeriod>,
    migration_progress: Arc<MigrationProgress>,
}

/// The rounds in which no record of a type was written (`machine::quiet`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct QuietPeriod {
    pub(super) since_round: u64,
    pub(super) holds_until_round: u64,
}

impl QuietPeriod {
    fn encode(self) -> Bytes {
        [self.since_round, self.holds_until_round].map(u64::to_be_bytes).concat().into()
    }

    fn decode(row: &[u8]) -> Option<QuietPeriod> {
        let (since, until) = row.split_first_chunk()?;
        Some(QuietPeriod {
            since_round: u64::from_be_bytes(*since),
            holds_until_round: u64::from_be_bytes(until.try_into().ok()?),
        })
    }
}

/// The versions of one record type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredVersions {
    /// The version in which records are written.
    pub active: u8,
    /// The lowest version that stored rows may have.
    pub floor: u8,
    /// The progress of the conversion to the active version. `None` if no rows remain to be converted.
    pub(super) pass: Option<ConversionPass>,
    /// After a checked switch, the constraints of the active version hold for older rows, too. This has the indexes in which they
    /// hold through claims. It is copied from the preparation. Without it, each row has the constraints of its own version.
    pub(super) claimed: Option<Vec<IndexId>>,
}

impl StoredVersions {
    /// Returns the state of a record type without rows.
    pub(super) fn new(version: u8) -> StoredVersions {
        StoredVersions { active: version, floor: version, pass: None, claimed: None }
    }

    /// Returns the state after a later version has become active.
    pub(super) fn with_active(self, version: u8) -> StoredVersions {
        StoredVersions { active: version, floor: self.floor, pass: Some(ConversionPass::default()), claimed: None }
    }

    pub(super) fn is_claimed(&self, index: IndexId) -> bool {
        self.claimed.as_ref().is_some_and(|claimed| claimed.contains(&index))
    }

    /// Returns whether rows remain to be converted.
    pub(crate) fn is_converting(&self) -> bool {
        self.pass.is_some()
    }

    /// Returns how many rows the last complete pass could not convert, and the reason for the first of them.
    pub fn stuck(&self) -> Option<(u64, &str)> {
        let pass = self.pass.as_ref().filter(|pass| pass.is_complete)?;
        Some((pass.stuck, pass.reason.as_deref().unwrap_or_default()))
    }

    pub(super) fn row(&self, record: RecordId) -> Result<(Bytes, Bytes), Error> {
        Ok((layout::version_key(record), self.encode()?))
    }

    fn encode(&self) -> Result<Bytes, Error> {
        let pass = self.pass.as_ref().map_or(Ok(Vec::new()), ConversionPass::encode);
        let pass =
            pass.map_err(|error| StoreError::Failed(format!("the versions cannot be encoded: {error}")).into_error())?;
        Ok([&[self.active, self.floor], &pass[..]].concat().into())
    }

    fn decode(row: &[u8]) -> Option<StoredVersions> {
        let (floor, active) = layout::split_versions(row)?;
        let pass = match &row[2..] {
            [] => None,
            pass => Some(ConversionPass::decode(pass)?),
        };
        Some(StoredVersions { active, floor, pass, claimed: None })
    }
}

/// Returns the row of a record type without the reason why some records cannot be converted. Its text may differ
/// between programs.
pub(super) fn without_reason(row: Bytes) -> Result<Bytes, Error> {
    match StoredVersions::decode(&row) {
        Some(StoredVersions { pass: Some(pass), active, floor, claimed }) => {
            StoredVersions { pass: Some(ConversionPass { reason: None, ..pass }), active, floor, claimed }.encode()
        }
        _ => Ok(row),
    }
}

impl Versions {
    /// Returns the versions of a new cluster or store.
    pub fn founded(records: &BTreeMap<RecordId, u8>) -> Versions {
        Versions {
            of: records.iter().map(|(&record, &version)| (record, StoredVersions::new(version))).collect(),
            ..Versions::default()
        }
    }

    /// Counts the migration steps as done that the founders have listed among their record types.
    pub fn with_steps_done(mut self, catalog: &Catalog) -> Versions {
        for (id, version) in self.all_active() {
            if catalog.is_step(id, version) {
                self.of.remove(&id);
                Arc::make_mut(&mut self.migration_progress).done.insert(id);
            }
        }
        self
    }

    /// Returns the versions with which a program accepts everything that it can read, and converts it to the newest
    /// version.
    pub fn of_program(catalog: &Catalog) -> Versions {
        let stored = |vtable: &RecordVtable| {
            let floor = vtable.versions().map(|vtable| vtable.version).min().unwrap_or(vtable.version);
            StoredVersions { floor, ..StoredVersions::new(vtable.version) }
        };
        Versions {
            of: catalog.records().map(|(record, vtable)| (record, stored(vtable))).collect(),
            ..Versions::default()
        }
    }

    /// Returns the value of the row for a record type whose records have versions from `floor` to `active`.
    pub fn value_of((floor, active): (u8, u8)) -> Result<Bytes, Error> {
        StoredVersions { floor, ..StoredVersions::new(active) }.encode()
    }

    /// Loads the versions from the store.
    pub fn load(rows: &dyn Rows) -> Result<Versions, Error> {
        let mut of = BTreeMap::new();
        let mut preparation = None;
        let mut quiet_periods = BTreeMap::new();
        let mut migration_progress = Arc::default();
        for row in rows.scan_prefix(&layout::version_prefix())? {
            let (key, row) = row?;
            if key == layout::MIGRATION_KEY {
                migration_progress = Arc::new(MigrationProgress::decode(&row)?);
                continue;
            }
            if key == layout::preparation_key() {
                let mut stored = Preparation::decode(&row)?;
                if !stored.violations.is_empty() {
                    let row = rows.get(&layout::failed_step_key())?;
                    stored.failed_step = row.as_deref().map(StepFailure::decode).transpose()?;
                }
                preparation = Some(Arc::new(stored));
                continue;
            }
            if let Some((record, period)) = layout::split_quiet_key(&key).zip(QuietPeriod::decode(&row)) {
                quiet_periods.insert(record, period);
                continue;
            }
            let record = layout::split_version_key(&key);
            let stored = StoredVersions::decode(&row);
            let (Some(record), Some(stored)) = (record, stored) else {
                return Err(StoreError::Damaged("the versions of a record type are damaged".to_owned()).into_error());
            };
            of.insert(record, stored);
        }
        let mut versions = Versions { of, preparation, quiet_periods, migration_progress };
        versions.copy_claimed();
        Ok(versions)
    }

    pub fn preparation(&self) -> Option<&Preparation> {
        self.preparation.as_deref()
    }

    /// Sets the state of the upgrade, and returns the row that stores it.
    pub(super) fn set_preparation(&mut self, preparation: Option<Preparation>) -> WriteSet {
        let mut rows = WriteSet::default();
        match &preparation {
            Some(preparation) => rows.put(layout::preparation_key(), preparation.encode()),
            None => rows.remove(layout::preparation_key()),
        }
        let failure_row = |preparation: Option<&Preparation>| Some(preparation?.failed_step.as_ref()?.encode());
        let before = failure_row(self.preparation());
        let after = failure_row(preparation.as_ref());
        if before != after {
            rows.replace(layout::failed_step_key(), before.as_deref(), after);
        }

        self.preparation = preparation.map(Arc::new);
        self.copy_claimed();
        rows
    }

    /// Returns the migration steps that a switch has begun, until all have ended.
    pub fn migration(&self) -> Option<&Migration> {
        self.migration_progress.running.as_ref()
    }

    pub(super) fn migration_progress(&self) -> &MigrationProgress {
        &self.migration_progress
    }

    /// Sets the progress of the migration steps, and returns the row that stores it.
    pub(super) fn set_migration_progress(&mut self, progress: MigrationProgress) -> WriteSet {
        let mut rows = WriteSet::default();
        rows.put(Bytes::from_static(layout::MIGRATION_KEY), progress.encode());
        self.migration_progress = Arc::new(progress);
        rows
    }

    /// Changes only this copy, for writes that are never stored.
    pub(super) fn assume_active(&mut self, record: RecordId, version: u8) {
        self.of.entry(record).or_insert_with(|| StoredVersions::new(version)).active = version;
    }

    pub(super) fn quiet_period(&self, record: RecordId) -> Option<QuietPeriod> {
        self.quiet_periods.get(&record).copied()
    }

    pub(super) fn quiet_periods(&self) -> impl Iterator<Item = (RecordId, QuietPeriod)> {
        self.quiet_periods.iter().map(|(record, period)| (*record, *period))
    }

    /// Sets or ends a quiet period, and returns the change of its row.
    pub(super) fn set_quiet_period(&mut self, record: RecordId, period: Option<QuietPeriod>) -> WriteSet {
        let mut rows = WriteSet::default();
        if let Some(period) = period {
            self.quiet_periods.insert(record, period);
            rows.put(layout::quiet_key(record), period.encode());
        } else {
            self.quiet_periods.remove(&record);
            rows.remove(layout::quiet_key(record));
        }
        rows
    }

    fn copy_claimed(&mut self) {
        let switched = self.preparation.as_ref().filter(|preparation| preparation.phase == UpgradePhase::Switched);
        for (record, stored) in self.of.iter_mut() {
            let rising = switched.and_then(|preparation| preparation.plan.rising(*record));
            stored.claimed = rising.map(|rising| rising.constraints.iter().map(|it| it.index).collect());
        }
    }

    /// Returns whether an upgrade has switched to a program without this record type.
    pub(super) fn is_retiring(&self, record: RecordId) -> bool {
        self.preparation().is_some_and(|it| it.phase == UpgradePhase::Switched && it.plan.retired.contains(&record))
    }

    /// Returns whether puts of this record type wait for a switch.
    pub(super) fn is_frozen(&self, record: RecordId) -> bool {
        self.preparation().is_some_and(|it| it.phase == UpgradePhase::Frozen && it.plan.rising(record).is_some())
    }

    /// Returns how many records of this type prevent an upgrade or the end of a conversion, and the reason for the first one.
    pub fn stuck(&self, record: RecordId) -> Option<(u64, &str)> {
        let mut all = self.preparation().into_iter().flat_map(|preparation| &preparation.violations);
        let violations = all.find(|violations| RecordId::named(&violations.name) == record);
        violations.map(|it| (it.records, &*it.reason)).or_else(|| self.get(record)?.stuck())
    }

    /// Returns all rows, to be written to the store.
    pub(super) fn rows(&self) -> Result<Vec<(Bytes, Option<Bytes>)>, Error> {
        let row =
            |(&record, stored): (&RecordId, &StoredVersions)| stored.row(record).map(|(key, row)| (key, Some(row)));
        let mut rows = self.of.iter().map(row).collect::<Result<Vec<_>, _>>()?;
        if *self.migration_progress != MigrationProgress::default() {
            rows.push((Bytes::from_static(layout::MIGRATION_KEY), Some(self.migration_progress.encode())));
        }
        Ok(rows)
    }

    pub fn get(&self, record: RecordId) -> Option<&StoredVersions> {
        self.of.get(&record)
    }

    /// Sets the versions of a record type, and returns the row that stores them.
    pub(super) fn set(&mut self, record: RecordId, stored: StoredVersions) -> Result<WriteSet, Error> {
        let (key, row) = stored.row(record)?;
        let mut rows = WriteSet::default();
        rows.put(key, row);
        self.of.insert(record, stored);
        Ok(rows)
    }

    /// Removes a record type, and returns the removal of its row.
    pub(super) fn remove(&mut self, record: RecordId) -> WriteSet {
        self.of.remove(&record);
        let mut removal = WriteSet::default();
        removal.remove(layout::version_key(record));
        removal
    }

    pub fn is_empty(&self) -> bool {
        self.of.is_empty()
    }

    /// Returns the version in which records of this type are written.
    pub fn active(&self, record: RecordId) -> Option<u8> {
        self.of.get(&record).map(|stored| stored.active)
    }

    /// Returns the protocol level under which the log is applied.
    pub fn level(&self) -> Level {
        self.active(RecordId::LEVEL).map_or(Level::FIRST, Level::new)
    }

    /// Returns whether `apply` runs the user's conversions. From protocol level 2 on, only the leader does, before it proposes.
    pub fn converts_locally(&self) -> bool {
        self.level() < Level::SECOND
    }

    /// Returns the oldest version in which a put may write a record of this type.
    ///
    /// This depends on the log, not on the versions in this program: programs may differ in versions below the floor, but
    /// all nodes must decide the same.
    pub(super) fn oldest_writable(&self, stored: &StoredVersions) -> u8 {
        // If `apply` does not convert, it stores an old value as it is. A pass that has begun would miss that row, or never
        // get past one that is written all the time.
        let has_begun = || stored.pass.as_ref().is_none_or(|pass| *pass != ConversionPass::default());
        // Nor would that row have claims.
        let has_claims = stored.claimed.as_ref().is_some_and(|claimed| !claimed.is_empty());
        // Nor would a step see its moved fields.
        let has_run_steps = !self.migration_progress().done.is_empty();
        if !self.converts_locally() && (has_claims || has_run_steps || has_begun()) {
            stored.active
        } else {
            stored.floor
        }
    }

    fn records(&self) -> impl Iterator<Item = (RecordId, &StoredVersions)> + Clone {
        self.of.iter().map(|(&record, stored)| (record, stored)).filter(|(record, _)| *record != RecordId::LEVEL)
    }

    /// Returns the version in which each record type is written, and the level.
    pub fn all_active(&self) -> BTreeMap<RecordId, u8> {
        self.of.iter().map(|(&record, stored)| (record, stored.active)).collect()
    }

    /// Returns the lowest and the highest version that stored rows may have, per record type.
    pub fn stored(&self) -> BTreeMap<RecordId, (u8, u8)> {
        self.records().map(|(record, stored)| (record, (stored.floor, stored.active))).collect()
    }

    /// Returns whether this program is too new for these versions: it can write all of them, or later ones, but lacks
    /// an earlier version in which rows may be stored.
    pub fn are_too_old_for(&self, catalog: &Catalog) -> bool {
        let mut known = self.records().map(|(record, stored)| (catalog.record(record), stored));
        let is_later = |(vtable, stored): (Option<&RecordVtable>, &StoredVersions)| {
            vtable.is_none_or(|vtable| vtable.version < stored.active)
        };
        let is_gone = |(vtable, stored): (Option<&RecordVtable>, &StoredVersions)| {
            vtable.is_some_and(|vtable| vtable.at(stored.floor).is_none())
        };
        !known.clone().any(is_later) && known.any(is_gone)
    }

    /// Returns an error if this program cannot read everything that is stored, or cannot write the active versions.
    pub(super) fn check(
        &self,
        catalog: &Catalog,
        round_source: RoundSource,
        descriptor: Option<&Descriptor>,
    ) -> Result<(), Error> {
        let name = |record: RecordId| {
            let descriptor = descriptor.map_or(&[][..], Descriptor::records);
            let descriptor = descriptor.iter().find(|descriptor| RecordId::named(&descriptor.name) == record);
            descriptor
                .map_or_else(|| "an unknown record type".to_owned(), |descriptor| format!("`{}`", descriptor.name))
        };
        for (record, stored) in self.records() {
            let Some(vtable) = catalog.record(record) else {
                if round_source != RoundSource::Node {
                    // The rows remain, for a program that has the record type.
                    continue;
                }
                return Err(Error::SchemaMismatch {
                    ours: format!("one without {}", name(record)),
                    theirs: format!(
                        "one with {} version {}, which is in use; if this program is older than the data, run a release \
                         with that record type; to remove its records, keep its variant with `#[netabase(retired)]`. \
                         A migration step (`Migrations::for_each`) can first copy those of an agreed type",
                        name(record),
                        stored.active
                    ),
                });
            };
            if let Some(missing) = (stored.floor..=stored.active).find(|version| vtable.at(*version).is_none()) {
                return Err(unknown_version(vtable.name, vtable.version, missing));
            }
        }
        Ok(())
    }
}

/// Returns the error for a program that lacks a version in use.
pub(super) fn unknown_version(name: &str, ours: u8, theirs: u8) -> Error {
    let theirs = format!("`{name}` version {theirs}, which is in use; {}", missing_version_remedy(ours, theirs));
    Error::SchemaMismatch { ours: format!("`{name}` version {ours}"), theirs }
}

/// The kind of program that writes a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoundSource {
    /// A node: every round comes from consensus.
    Node,
    /// A program that opens the store without a node.
    Standalone,
    /// A node that stores eventually consistent records: rounds only count its own batches.
    Eventual,
}

impl RoundSource {
    /// Returns the name that is written to the store.
    pub fn name(self) -> &'static str {
        match self {
            RoundSource::Node => "node",
            RoundSource::Standalone => layout::STANDALONE,
            RoundSource::Eventual => "eventual",
        }
    }
}
