//! Opens the acceptor log and reads its rows.
//!
//! Invariants:
//! - Before anything is read, the format, the cluster and the incarnation are checked.
//! - An unreadable row is an error, and never skipped (D13).

use redb::{Database, ReadableDatabase, ReadableTable, TableError};
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64;

use super::layout::{
    Accepted, BALLOTS, CHOSEN, ENTRIES, FORMAT, JournalGroup, JournalRecord, META, META_CLUSTER, META_FORMAT,
    META_INCARNATION, META_JOURNAL, META_ROWS, PEERS, RowFormat, SEEN,
};
use super::mirror::{ChosenRows, Mirror};
use super::{format_2, tables};
use crate::consensus::id::{Incarnation, Round};
use crate::error::{Cause, Reason};
use crate::error::{Error, ErrorInternal as _, Result};
use crate::machine::ROUND_MAX;
use crate::network::ClusterId;
use crate::schema::codec;
use crate::storage::StoreError;
use crate::storage::journal::{Journal, JournalFile, JournalOwner};

/// The cluster and the directory to which a log belongs. Checked whenever the log is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogOwner {
    pub(crate) cluster: ClusterId,
    pub(crate) incarnation: Incarnation,
    /// The log had this generation at the last start. With an earlier one, both of its files are old copies.
    pub(crate) generation_min: u64,
}

impl LogOwner {
    pub(super) fn of_journal(self) -> JournalOwner {
        let salt = xxh3_64(&[self.cluster.0, self.incarnation.0].concat());
        JournalOwner { salt, journal: "log.journal", database: "log.redb" }
    }
}

pub(super) fn read_journal(file: &JournalFile) -> Result<Vec<u8>> {
    file.read_ring().map_err(|source| Error::storage("cannot read the journal of the consensus log", source))
}

/// Creates a log, unless the database has one.
pub(super) fn create_if_empty(database: &Database, journal: &JournalFile, owner: LogOwner) -> Result<()> {
    if meta::<u32>(database, META_FORMAT)?.is_some() {
        return Ok(());
    }
    let create = || {
        // The journal of a removed log may have remained.
        journal.set_len(0)?;
        journal.sync_data()?;
        tables::initialize(database, owner, Mirror::default())
    };
    create().map_err(|error| Error::storage("cannot create the consensus log", error))
}

/// Checks the log, raises its format if necessary, and loads the mirror.
pub(super) fn open_existing(database: &Database, journal: JournalFile, owner: LogOwner) -> Result<(Mirror, Journal)> {
    let Some(format) = meta::<u32>(database, META_FORMAT)? else {
        return Err(foreign("its consensus log is missing: `log.redb` does not exist or is empty".into()));
    };
    if !(1..=FORMAT).contains(&format) {
        return Err(foreign(format!(
            "its consensus log has format {format}, but this program reads format {FORMAT}: open it with the version of Netabase that wrote it"
        )));
    }
    check_owner(database, owner)?;

    if format < FORMAT {
        format_2::upgrade(database, &journal, owner)?;
    }
    let (mirror, journal) = recover(database, journal, last_epoch(database)?)?;
    if journal.mark().generation < owner.generation_min {
        return Err(Error::DataDirectory {
            reason: Reason::new(Cause::OldCopy, "its consensus log is older than its last start".into()),
        });
    }
    Ok((mirror, journal))
}

/// Commits the groups of the journal to the database, which then needs no journal.
#[cfg(feature = "encryption")]
pub(crate) fn close_log(database: &Database, journal: JournalFile) -> Result<()> {
    let (mirror, mut journal) = open_existing(database, journal, stored_owner(database)?)?;
    if !journal.mark().is_open {
        return Ok(());
    }
    let closed = journal.restart(false, |mark| tables::commit(database, mirror, std::iter::empty(), mark));
    closed.map(drop).map_err(|error| Error::storage("cannot write the consensus log", error))
}

pub(super) fn check_owner(database: &Database, owner: LogOwner) -> Result<()> {
    let stored = stored_owner(database)?;
    if stored.cluster != owner.cluster {
        return Err(foreign(format!(
            "its consensus log belongs to the cluster {}, but this node belongs to {}: use the directory of this node's cluster",
            stored.cluster, owner.cluster
        )));
    }
    if stored.incarnation != owner.incarnation {
        return Err(foreign(
            "its consensus log comes from another directory: put this directory's own log back; never copy a log, since the copy would vote, too".into(),
        ));
    }
    Ok(())
}

/// Loads the mirror of this epoch from both files.
pub(super) fn recover(database: &Database, journal: JournalFile, epoch: u64) -> Result<(Mirror, Journal)> {
    let mut mirror = load(database, epoch)?;
    let owner = stored_owner(database)?.of_journal();
    let opened = Journal::open::<JournalGroup>(journal, owner, required_meta(database, META_JOURNAL)?);
    let (journal, groups) = opened.map_err(|error| match error {
        StoreError::Damaged(what) => damaged(what),
        StoreError::OldCopy(what) => old_copy(what),
        StoreError::Io(source) => Error::storage("cannot open the journal of the consensus log", source),
        other => other.into_error(),
    })?;

    // After a snapshot of a later epoch, redb names that epoch before the writer enters it.
    for group in groups.into_iter().filter(|group| group.epoch == epoch) {
        replay(&mut mirror, group.records)?;
    }
    Ok((mirror, journal))
}

/// Applies records of the journal to the mirror.
pub(super) fn replay(mirror: &mut Mirror, records: Vec<JournalRecord>) -> Result<()> {
    for record in records {
        match record {
            JournalRecord::Accepted { round, ballot, entry } => mirror.accept(round, ballot, entry),
            JournalRecord::Chosen { round, entry } => mirror.choose(round, entry),
            JournalRecord::ChosenAsAccepted { round } if round <= mirror.chosen => {}
            JournalRecord::ChosenAsAccepted { round } => {
                let (_, entry) = mirror.accepted.get(&round).ok_or_else(|| damaged("a chosen entry is missing"))?;
                mirror.choose(round, entry.clone());
            }
        }
    }
    Ok(())
}

/// The epoch that this node entered last.
pub(super) fn last_epoch(database: &Database) -> Result<u64> {
    let transaction = read(database)?;
    let chosen = transaction.open_table(CHOSEN).map_err(damaged)?;
    let last = chosen.last().map_err(damaged)?;
    Ok(last.map_or(0, |(epoch, _)| epoch.value()))
}

fn stored_owner(database: &Database) -> Result<LogOwner> {
    Ok(LogOwner {
        cluster: required_meta(database, META_CLUSTER)?,
        incarnation: required_meta(database, META_INCARNATION)?,
        generation_min: 0,
    })
}

pub(super) fn row_format(database: &Database) -> Result<RowFormat> {
    Ok(meta(database, META_ROWS)?.unwrap_or(RowFormat { unchecked_through: Round::MAX }))
}

pub(super) fn meta<T: DeserializeOwned>(database: &Database, name: &str) -> Result<Option<T>> {
    let row = match read(database)?.open_table(META) {
        Ok(meta) => meta.get(name).map_err(damaged)?,
        Err(TableError::TableDoesNotExist(_)) => None,
        Err(error) => return Err(damaged(error)),
    };
    row.map(|row| codec::decode(row.value()).map_err(damaged)).transpose()
}

fn required_meta<T: DeserializeOwned>(database: &Database, name: &str) -> Result<T> {
    meta(database, name)?.ok_or_else(|| damaged(format!("`{name}` is missing")))
}

fn decode_row(format: RowFormat, round: Round, row: &[u8]) -> Result<Accepted> {
    format
        .decode(round, row)
        .ok_or_else(|| damaged(format!("round {round} in `log.redb` is truncated or does not match its checksum")))
}

/// Loads the mirror of this epoch, without the journal.
pub(super) fn load(database: &Database, epoch: u64) -> Result<Mirror> {
    let transaction = read(database)?;
    let ballots = transaction.open_table(BALLOTS).map_err(damaged)?;
    let mut mirror = Mirror {
        epoch,
        ballot: ballots.get(epoch).map_err(damaged)?.map_or(0, |ballot| ballot.value()),
        row_format: row_format(database)?,
        ..Mirror::default()
    };
    for row in transaction.open_table(CHOSEN).map_err(damaged)?.range(..=epoch).map_err(damaged)? {
        let (of, through) = row.map_err(damaged)?;
        if through.value() > ROUND_MAX {
            return Err(damaged(format!("round {} is out of range", through.value())));
        }
        if of.value() == epoch {
            mirror.chosen = through.value();
        } else {
            mirror.sealed.insert(of.value(), through.value());
        }
    }
    let entries = transaction.open_table(ENTRIES).map_err(damaged)?;
    for row in entries.range((epoch, mirror.chosen + 1)..=(epoch, Round::MAX)).map_err(damaged)? {
        let (key, value) = row.map_err(damaged)?;
        let Accepted { round, ballot, entry } = decode_row(mirror.row_format, key.value().1, value.value())?;
        mirror.accepted.insert(round, (ballot, entry));
    }
    for row in transaction.open_table(PEERS).map_err(damaged)?.iter().map_err(damaged)? {
        let (peer, row) = row.map_err(damaged)?;
        let peer = libp2p::PeerId::from_bytes(peer.value()).map_err(damaged)?;
        mirror.peers.insert(peer, codec::decode(row.value()).map_err(damaged)?);
    }
    let seen = match transaction.open_table(SEEN) {
        Ok(seen) => seen,
        Err(TableError::TableDoesNotExist(_)) => return Ok(mirror),
        Err(error) => return Err(damaged(error)),
    };
    for row in seen.iter().map_err(damaged)? {
        let (peer, row) = row.map_err(damaged)?;
        let peer = libp2p::PeerId::from_bytes(peer.value()).map_err(damaged)?;
        mirror.seen.insert(peer, codec::decode(row.value()).map_err(damaged)?);
    }
    Ok(mirror)
}

/// Reads chosen rows, up to the first gap: as many as fit into `bytes_max`, but at least one.
pub(super) fn read_rows(database: &Database, chosen: ChosenRows, bytes_max: usize) -> Result<Vec<Accepted>> {
    let transaction = read(database)?;
    let entries = transaction.open_table(ENTRIES).map_err(damaged)?;
    let (mut rows, mut bytes) = (Vec::new(), 0);
    let mut add = |row: Accepted| {
        bytes += row.entry.body.len();
        // If the earlier rows were pruned, the caller needs a snapshot instead.
        let is_added = row.round == chosen.from + rows.len() as u64 && (rows.is_empty() || bytes <= bytes_max);
        rows.extend(is_added.then_some(row));
        is_added
    };
    for (epoch, rounds) in chosen.spans {
        for row in entries.range((epoch, *rounds.start())..=(epoch, *rounds.end())).map_err(damaged)? {
            let (key, value) = row.map_err(damaged)?;
            if !add(decode_row(chosen.row_format, key.value().1, value.value())?) {
                return Ok(rows);
            }
        }
    }
    for row in chosen.journaled {
        if !add(row) {
            break;
        }
    }
    Ok(rows)
}

/// The first round whose row still exists.
pub(super) fn first_round(database: &Database) -> Result<Option<Round>> {
    let transaction = read(database)?;
    let entries = transaction.open_table(ENTRIES).map_err(damaged)?;
    Ok(entries.first().map_err(damaged)?.map(|(key, _)| key.value().1))
}

pub(super) fn damaged(what: impl std::fmt::Display) -> Error {
    Error::DataDirectory { reason: format!("its consensus log is damaged: {what}").into() }
}

pub(super) fn old_copy(what: impl std::fmt::Display) -> Error {
    Error::DataDirectory { reason: Reason::new(Cause::OldCopy, format!("its consensus log is damaged: {what}")) }
}

fn foreign(reason: String) -> Error {
    Error::DataDirectory { reason: reason.into() }
}

/// Begins a read transaction and converts its error.
fn read(database: &Database) -> Result<redb::ReadTransaction> {
    database.begin_read().map_err(|source| Error::storage("cannot read the consensus log", source))
}
