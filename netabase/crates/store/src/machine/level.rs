//! The protocol level of a cluster. It rises like the version of a record type, under the reserved id [`RecordId::LEVEL`].
//!
//! ```text
//! each node announces its level (roster) ─▶ Upgrade: the lowest becomes active (a version row) ─▶ older programs are refused
//! ```
//! A program that knows no levels stores these announcements like all others, so its state stays equal to that of the other
//! nodes. It takes an active level for a record type that it lacks, and stops.

use super::roster::{MemberInfo, Roster};
use super::versions::{StoredVersions, Versions};
use crate::Error;
use crate::collections::SortedMap;
use crate::command::Refusal;
use crate::level::Level;
use crate::schema::{Catalog, RECORD_TYPES_MAX, RecordId, RecordVtable};
use crate::storage::{Draft, Rows, layout};

const LOG_TARGET: &str = "netabase::machine::level";

impl MemberInfo {
    /// Returns the level that this member has announced.
    pub fn level(&self) -> Level {
        self.reads.get(&RecordId::LEVEL).copied().map_or(Level::FIRST, Level::new)
    }
}

/// Returns what a program announces in the log: the newest version of each record type, its migration steps, and its level.
pub(super) fn announcement(catalog: &Catalog, program: Level) -> SortedMap<RecordId, u8> {
    let mut reads = if program >= Level::FIFTH { catalog.newest_and_steps() } else { catalog.newest() };
    if program > Level::FIRST {
        reads.insert(RecordId::LEVEL, program.number());
    }
    reads
}

/// Returns the versions with which a cluster begins, if all its founders support this level.
pub fn founding_versions(catalog: &Catalog, level: Level) -> SortedMap<RecordId, u8> {
    let mut versions = if Level::of_program() >= Level::FIFTH { catalog.founding_versions() } else { catalog.newest() };
    if level > Level::FIRST {
        versions.insert(RecordId::LEVEL, level.number());
    }
    for_second_level(versions)
}

/// Returns the announcement that is safe while a node may have a level below the third. Such a node ignores one with more than
/// [`RECORD_TYPES_MAX`] entries, and its state would then differ. So a program with that many record types leaves out its level.
pub fn for_second_level(mut announcement: SortedMap<RecordId, u8>) -> SortedMap<RecordId, u8> {
    if announcement.len() > RECORD_TYPES_MAX {
        announcement.remove(&RecordId::LEVEL);
    }
    announcement
}

/// Returns the level that every voter and learner has announced, if it is higher than the active one.
pub(super) fn due(roster: &Roster, versions: &Versions) -> Option<Level> {
    roster.readable(RecordId::LEVEL).map(Level::new).filter(|announced| *announced > versions.level())
}

/// Returns the refusal for a value that a node with the active level cannot decode, and so refuses, too.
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
pub(super) fn is_standalone(rows: &dyn Rows) -> Result<bool, Error> {
    let source = rows.get(&layout::meta_key(layout::META_ROUND_SOURCE))?;
    Ok(source.is_some_and(|source| source == layout::STANDALONE))
}

/// Activates the level that is due, if any.
pub(super) fn activate(
    program: Level,
    roster: &Roster,
    versions: &mut Versions,
    draft: &mut Draft<'_>,
) -> Result<(), Error> {
    let Some(level) = due(roster, versions) else { return Ok(()) };
    check(program, level)?;
    draft.write(versions.set(RecordId::LEVEL, StoredVersions::new(level.number()))?);
    tracing::info!(
        target: LOG_TARGET,
        level = level.number(), "all nodes support a higher protocol level, which is now active"
    );
    Ok(())
}

/// Returns an error if a program cannot take part in a cluster with this active level.
pub(super) fn check(program: Level, active: Level) -> Result<(), Error> {
    if program >= active {
        return Ok(());
    }
    let reason = format!("its cluster uses {active}, and this program has {program}: build it with a later Netabase");
    Err(Error::DataDirectory { reason })
}
