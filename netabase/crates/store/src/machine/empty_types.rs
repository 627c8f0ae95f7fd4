//! Drops the record types that have no records and no longer fit the program, like `DROP TABLE`. The usual upgrade then adds
//! those of the program as new types. This is no command of the log, so only a `Store` and a single node may do it.
//!
//! Invariants:
//! - No type is dropped if the program is refused for the definition of another one.
//! - Dropping a definition hides the history that was written in it, so no value is read with another one.

use std::collections::BTreeMap;

use super::identity::{Consistencies, has_records, stored_consistencies};
use super::machine::Machine;
use super::roster::Roster;
use super::schema::{bind_schema, check_program, encoded, stored_descriptor};
use super::sessions::SessionLimits;
use super::versions::{RoundSource, Versions};
use crate::Error;
use crate::command::Entry;
use crate::schema::{Catalog, Descriptor, RecordDescriptor, RecordId};
use crate::storage::history;
use crate::storage::{Store, TypeFloors, WriteSet, layout};

const LOG_TARGET: &str = "netabase::machine::empty_types";

/// The record types that a store must drop for a program.
#[derive(Debug)]
pub struct EmptyTypes {
    dropped: Vec<RecordDescriptor>,
    /// The stored schema afterwards. A type that the program lacks keeps its definition, like a retired one.
    descriptor: Descriptor,
    consistencies: Consistencies,
}

impl EmptyTypes {
    /// Searches a store that has refused this program. `is_kept` selects the types that may have records in other files.
    /// Returns `None` if no type can be dropped, and an error if that would not be enough.
    pub fn find(
        store: &Store,
        catalog: &Catalog,
        round_source: RoundSource,
        is_kept: impl Fn(RecordId) -> bool,
    ) -> Result<Option<EmptyTypes>, Error> {
        let Some(stored) = stored_descriptor(store)? else { return Ok(None) };
        let view = store.view();
        let mut versions = Versions::load(&view)?;
        let mut consistencies = stored_consistencies(store)?;

        let mut dropped = Vec::new();
        let mut definitions = Vec::new();
        for definition in stored.records() {
            let record = RecordId::named(&definition.name);
            let is_eventual = consistencies.get(&record) == Some(&true);
            let is_empty = !is_eventual && !is_kept(record) && !has_records(&view, record)?;
            // After a rollback, the steps of the later program would still count as done, and skip the new records.
            let is_rollback = catalog.record(record).is_some_and(|ours| Some(ours.version) < versions.active(record));
            let skips_steps = is_rollback && !versions.migration_progress().done.is_empty();
            if !is_empty || skips_steps || fits(catalog, definition, &versions, round_source) {
                definitions.push(definition.clone());
                continue;
            }

            versions.remove(record);
            dropped.push(definition.clone());
            match catalog.record(record) {
                Some(vtable) if vtable.eventual => _ = consistencies.remove(&record),
                Some(_) => {}
                None => definitions.push(definition.clone()),
            }
        }
        if dropped.is_empty() {
            return Ok(None);
        }

        let descriptor = Descriptor::new(definitions);
        check_program(&view, catalog, Some(&descriptor), &versions, &consistencies, round_source)?;
        versions.check(catalog, round_source, Some(&descriptor))?;
        Ok(Some(EmptyTypes { dropped, descriptor, consistencies }))
    }

    pub fn ids(&self) -> impl Iterator<Item = RecordId> {
        self.dropped.iter().map(|definition| RecordId::named(&definition.name))
    }

    /// Applies the next rounds of a node's log, durably. If types are to be dropped, the rounds must neither write one of them nor
    /// activate a version. The new program then applies them as the old one did.
    pub fn catch_up(store: Store, catalog: &Catalog, founders: Roster, entries: &[Entry]) -> Result<Store, Error> {
        let versions = Versions::load(&store.view())?;
        let batch_bytes = store.view().memory().budget().batch_bytes();
        let mut machine = Machine::with_versions(store, catalog.clone(), founders, SessionLimits::default(), versions)?;
        for entry in entries {
            machine.apply(machine.applied() + 1, entry)?;
            if machine.store().overlay_bytes() >= batch_bytes {
                machine.flush()?;
            }
        }

        machine.flush()?;
        Ok(machine.into_store())
    }

    /// Drops the types in the next round, atomically and durably.
    pub fn drop_from(self, store: &mut Store, catalog: &Catalog) -> Result<(), Error> {
        let view = store.view();
        let mut rows = WriteSet::default();
        let mut floors = TypeFloors::load(&view)?;
        for record in self.ids().filter(|record| catalog.record(*record).is_some()) {
            if let Some((last_change, _)) = history(&view, record, None, None, 1)?.first() {
                floors.raise(record, last_change.round + 1, &mut rows);
            }
        }

        rows.put(layout::meta_key(layout::META_DESCRIPTOR), encoded(&self.descriptor)?.into());
        rows.put(layout::meta_key(layout::META_CONSISTENCY), encoded(&self.consistencies)?.into());

        let mut draft = store.draft();
        for (record, definition) in self.ids().zip(&self.dropped) {
            rows.remove(layout::version_key(record));
            if !keeps_counter(catalog, definition) {
                draft.write(WriteSet::of_row(&view, layout::number_key(record), None)?);
            }
            tracing::info!(target: LOG_TARGET, name = definition.name, "dropping a changed record type without records");
        }
        draft.write(rows);
        draft.install(view.applied() + 1)?;
        store.flush()
    }
}

/// Like `bind_schema`, for a `Store`. Its types without records may have changed in any way.
pub fn bind_standalone(
    store: &mut Store,
    catalog: &Catalog,
    founding: &BTreeMap<RecordId, u8>,
) -> Result<Versions, Error> {
    let refusal = match bind_schema(store, catalog, RoundSource::Standalone, founding) {
        Err(refusal @ Error::SchemaMismatch { .. }) => refusal,
        bound => return bound,
    };
    EmptyTypes::find(store, catalog, RoundSource::Standalone, |_| false)?.ok_or(refusal)?.drop_from(store, catalog)?;
    bind_schema(store, catalog, RoundSource::Standalone, founding)
}

/// Returns whether the program can continue with this stored definition of an agreed type.
fn fits(catalog: &Catalog, definition: &RecordDescriptor, versions: &Versions, round_source: RoundSource) -> bool {
    let record = RecordId::named(&definition.name);
    let in_use = versions.get(record);
    let is_node = round_source == RoundSource::Node;
    let Some(vtable) = catalog.record(record) else { return !is_node || in_use.is_none() };

    let keeps_consistency = !is_node || !vtable.eventual;
    let has_versions = in_use.is_none_or(|it| (it.floor..=it.active).all(|version| vtable.at(version).is_some()));
    keeps_consistency && has_versions && catalog.descriptor().check(&Descriptor::new(vec![definition.clone()])).is_ok()
}

/// No number is generated twice. But each removed key of eight bytes has raised the counter, even a text. With a key of another
/// type, the first number would then be above 10^18.
fn keeps_counter(catalog: &Catalog, definition: &RecordDescriptor) -> bool {
    let ours = catalog.descriptor().record(&definition.name).and_then(|record| record.versions.last());
    let both = ours.zip(definition.versions.last());
    both.is_none_or(|(ours, stored)| stored.for_tools.generated.is_some() || ours.key == stored.key)
}
