//! Checks that a store belongs to this schema and to this kind of program.
//!
//! Invariants:
//! - Records are never read under a schema that is incompatible with the one they were written with.
//! - A store whose rounds come from consensus is only written by a node, and any other store never is.

use std::collections::BTreeMap;

use super::identity::{
    Consistencies, check_names, consistencies, other_consistency, stored_consistencies, with_other_consistency,
};
use super::migration::check_step_names;
use super::recheck::check_records;
use super::versions::{RoundSource, Versions};
use crate::Error;
use crate::schema::{Catalog, Descriptor, RecordId, codec};
use crate::storage::{Rows, Store, StoreError, layout};

/// Opens the schema of a store and returns the versions of its records. A store with an incompatible schema is refused.
///
/// A new store starts with the versions in `founding`. If the program of a node no longer has them, the store remains
/// empty, and no versions are returned. Eventually consistent records may have any versions: their copy then converts them
/// to those in `founding`.
pub fn bind_schema(
    store: &mut Store,
    catalog: &Catalog,
    round_source: RoundSource,
    founding: &BTreeMap<RecordId, u8>,
) -> Result<Versions, Error> {
    catalog.check_references()?;
    match store.meta(layout::META_ROUND_SOURCE)? {
        None if store.applied() == 0 => {
            store.set_meta(layout::META_ROUND_SOURCE, round_source.name().as_bytes().into())?;
        }
        Some(stored) if stored == round_source.name().as_bytes() => {}
        Some(stored) if stored == RoundSource::Standalone.name().as_bytes() => {
            return Err(
                StoreError::Foreign("it belongs to a `Store`: open it with `Store::open`".to_owned()).into_error()
            );
        }
        Some(_) | None => {
            let what = "it belongs to a node's data directory: start that node with `Netabase::start`";
            return Err(StoreError::Foreign(what.to_owned()).into_error());
        }
    }
    let stored = stored_descriptor(store)?;
    let mut versions = Versions::load(&store.view())?;
    let last_program = stored_consistencies(store)?;
    check_program(&store.view(), catalog, stored.as_ref(), &versions, &last_program, round_source)?;
    if versions.is_empty() && store.applied() == 0 {
        let founded = Versions::founded(founding).with_steps_done(catalog);
        let may_be_retired = founded.stored().keys().any(|record| catalog.record(*record).is_none());
        if round_source == RoundSource::Node && (may_be_retired || founded.are_too_old_for(catalog)) {
            // This node cannot apply the log from the first round: it must start from a snapshot.
            return Ok(versions);
        }
        versions = founded;
        store.write_rows_at_open(versions.rows()?)?;
    }
    let in_use = if round_source == RoundSource::Eventual {
        in_use(catalog, &Versions::founded(founding), stored.as_ref())
    } else {
        versions.check(catalog, round_source, stored.as_ref())?;
        check_step_names(catalog, &versions)?;
        in_use(catalog, &versions, stored.as_ref())
    };
    check_records(store, catalog, stored.as_ref(), round_source)?;
    if stored.as_ref() != Some(&in_use) {
        store.set_meta(layout::META_DESCRIPTOR, encoded(&in_use)?.into())?;
    }
    let has_consistencies = round_source != RoundSource::Eventual && catalog.has_types();
    if has_consistencies && last_program != consistencies(catalog) {
        store.set_meta(layout::META_CONSISTENCY, encoded(&consistencies(catalog))?.into())?;
    }
    Ok(versions)
}

/// Fails if the program has changed the definition, the consistency or the name of a stored record type.
pub(super) fn check_program(
    rows: &dyn Rows,
    catalog: &Catalog,
    stored: Option<&Descriptor>,
    versions: &Versions,
    last_program: &Consistencies,
    round_source: RoundSource,
) -> Result<(), Error> {
    let Some(stored) = stored else { return Ok(()) };
    catalog.check_stored(stored)?;

    // A tool has only the schema that it found in the data.
    if round_source == RoundSource::Node
        && catalog.has_types()
        && let Some(vtable) = with_other_consistency(catalog, last_program)
    {
        return Err(other_consistency(vtable));
    }
    check_names(rows, catalog, (stored, versions, last_program), round_source)
}

/// Returns `None` for a new store.
pub fn stored_descriptor(store: &Store) -> Result<Option<Descriptor>, Error> {
    let damaged = |what: String| StoreError::Damaged(what).into_error();
    match store.meta(layout::META_DESCRIPTOR)? {
        Some(stored) => codec::decode(&stored)
            .map(Some)
            .map_err(|error| damaged(format!("the stored schema cannot be decoded: {error}"))),
        None if store.applied() > 0 => Err(damaged("it contains records but no schema".to_owned())),
        None => Ok(None),
    }
}

/// Returns the encoded descriptor for these versions.
pub(super) fn descriptor_row(catalog: &Catalog, versions: &Versions, stored: Option<&[u8]>) -> Result<Vec<u8>, Error> {
    let stored = stored.and_then(|stored| codec::decode(stored).ok());
    encoded(&in_use(catalog, versions, stored.as_ref()))
}

/// Returns the descriptor of everything that is or was in use: the active and earlier versions of our record types, and
/// the record types that only the store has. Stored versions must remain compatible, but a version that was never
/// stored may still change.
fn in_use(catalog: &Catalog, versions: &Versions, stored: Option<&Descriptor>) -> Descriptor {
    let active = |name: &str| versions.active(RecordId::named(name));
    catalog.descriptor().only_active(active).merged(stored)
}

pub(super) fn encoded(schema: &impl serde::Serialize) -> Result<Vec<u8>, Error> {
    let encoded = codec::encode(schema);
    encoded.map_err(|error| StoreError::Failed(format!("the schema cannot be encoded: {error}")).into_error())
}
