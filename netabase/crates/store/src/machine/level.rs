//! The protocol level of a cluster. It is stored like the version of a record type, under the reserved id [`RecordId::LEVEL`].
//!
//! ```text
//! up to level 6:  each node announces its level (roster) ─▶ `Upgrade` activates the lowest one
//! level 7:        the first entry of this program activates it (`command::batch`)
//! ```
//! A program refuses a store with a higher level than its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::roster::Roster;
use super::versions::{StoredVersions, Versions};
use crate::Error;
use crate::command::Refusal;
use crate::level::Level;
use crate::schema::{RecordId, RecordVtable};
use crate::storage::{Draft, Rows, layout};

const LOG_TARGET: &str = "netabase::machine::level";

/// Adds the level of this program to a list of versions, as a new cluster or an announcement has it.
pub fn with_level(mut versions: BTreeMap<RecordId, u8>) -> BTreeMap<RecordId, u8> {
    versions.insert(RecordId::LEVEL, Level::NEWEST.number());
    versions
}

/// Returns the level that every voter and learner has announced.
pub(super) fn announced(roster: &Roster) -> Level {
    roster.readable(RecordId::LEVEL).map_or(Level::FIRST, Level::new)
}

/// Returns the refusal for a value that the nodes could not decode at the active level. Only old entries can get it.
pub(super) fn refusal_of_value(
    rows: &dyn Rows,
    versions: &Versions,
    vtable: &RecordVtable,
    value: &[u8],
) -> Result<Option<Refusal>, Error> {
    if versions.level() >= Level::FIFTH || vtable.eventual || !vtable.has_embedded_json(value) || is_standalone(rows)? {
        return Ok(None);
    }

    let reason =
        "a `Decimal` or a JSON value in this record needs protocol level 5: upgrade Netabase on all nodes, and retry";
    Ok(Some(Refusal::undecodable(RecordId::named(vtable.name), reason.to_owned())))
}

/// A `Store` has no other nodes, and so needs no level.
fn is_standalone(rows: &dyn Rows) -> Result<bool, Error> {
    let source = rows.get(&layout::meta_key(layout::META_ROUND_SOURCE))?;
    Ok(source.is_some_and(|source| source == layout::STANDALONE))
}

/// Activates a level, unless it or a higher one is active.
pub(super) fn activate(
    level: Level,
    roster: &mut Arc<Roster>,
    versions: &mut Versions,
    draft: &mut Draft<'_>,
) -> Result<(), Error> {
    let before = versions.level();
    if level <= before {
        return Ok(());
    }

    check(level)?;
    draft.write(versions.set(RecordId::LEVEL, StoredVersions::new(level.number()))?);
    tracing::info!(target: LOG_TARGET, level = level.number(), "a higher protocol level is now active");

    if before < Level::FOURTH && level >= Level::FOURTH {
        let earlier = Arc::clone(roster);
        let roster = Arc::make_mut(roster);
        roster.keep_all_clients();
        let rows = roster.store(&earlier, draft, level)?;
        draft.write(rows);
    }
    Ok(())
}

/// Returns an error if this program lacks the rules of this level.
pub(super) fn check(active: Level) -> Result<(), Error> {
    if active <= Level::NEWEST {
        return Ok(());
    }
    let program = Level::NEWEST;
    let reason = format!("its cluster uses {active}, and this program has {program}: build it with a later Netabase");
    Err(Error::DataDirectory { reason: reason.into() })
}
