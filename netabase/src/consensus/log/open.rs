//! Opens the acceptor log and reads its rows.
//!
//! Invariants:
//! - Before anything is read, the format, the cluster and the incarnation are checked.
//! - An unreadable row is an error, and never skipped (D13).

use redb::{Database, ReadableDatabase, ReadableTable, TableError};

use super::journal::Journal;
use super::layout::{
    Accepted, BALLOTS, CHOSEN, ENTRIES, FORMAT, FORMAT_WITHOUT_JOURNAL, JournalMark, JournalRecord, META, META_CLUSTER,
    META_FORMAT, META_INCARNATION, META_JOURNAL, PEERS, SEEN, read_entry_row,
};
use super::mirror::{ChosenRows, Mirror};
use super::tables::encode;
use crate::consensus::id::{Incarnation, Round};
use crate::error::{Error, Result};
use crate::machine::{ROUND_MAX, RandomAccessFile};
use crate::network::ClusterId;
use crate::schema::codec;

/// The cluster and the directory to which a log belongs. Checked whenever the log is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogOwner {
    pub(crate) cluster: ClusterId,
    pub(crate) incarnation: Incarnation,
}

/// Creates a new log, or checks the existing one, and loads the mirror.
pub(super) fn open_or_create(
    database: &Database,
    journal: RandomAccessFile,
    owner: LogOwner,
) -> Result<(Mirror, Journal)> {
    match stored_owner(database)? {
        None => create(database, owner).map_err(|e| Error::storage("cannot create the consensus log", e))?,
        Some(stored) if stored.cluster != owner.cluster => {
            return Err(foreign(format!(
                "its consensus log belongs to the cluster {}, but this node belongs to {}: use the directory of this node's cluster",
                stored.cluster, owner.cluster
            )));
        }
        Some(stored) if stored.incarnation != owner.incarnation => {
            return Err(foreign(
                "its consensus log comes from another directory: put this directory's own log back; never copy a log, since the copy would vote, too".into(),
            ));
        }
        Some(_) => {}
    }
    recover(database, journal, last_epoch(database)?)
}

/// Loads the mirror of this epoch from both files.
pub(super) fn recover(database: &Database, journal: RandomAccessFile, epoch: u64) -> Result<(Mirror, Journal)> {
    let mut mirror = load(database, epoch)?;
    let (journal, records) = Journal::open(journal, journal_mark(database)?)?;
    replay(&mut mirror, records)?;
    Ok((mirror, journal))
}

fn journal_mark(database: &Database) -> Result<Option<JournalMark>> {
    let row = read(database)?.open_table(META).map_err(damaged)?.get(META_JOURNAL).map_err(damaged)?;
    row.map(|row| codec::decode(row.value()).map_err(damaged)).transpose()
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
fn last_epoch(database: &Database) -> Result<u64> {
    let transaction = read(database)?;
    let chosen = transaction.open_table(CHOSEN).map_err(damaged)?;
    let last = chosen.last().map_err(damaged)?;
    Ok(last.map_or(0, |(epoch, _)| epoch.value()))
}

fn stored_owner(database: &Database) -> Result<Option<LogOwner>> {
    let transaction = read(database)?;
    let meta = match transaction.open_table(META) {
        Ok(meta) => meta,
        Err(TableError::TableDoesNotExist(_)) => return Ok(None),
        Err(error) => return Err(damaged(error)),
    };
    let get = |name: &str| -> Result<Vec<u8>> {
        let row = meta.get(name).map_err(damaged)?;
        row.map(|row| row.value().to_vec()).ok_or_else(|| damaged(format!("`{name}` is missing")))
    };
    let format: u32 = codec::decode(&get(META_FORMAT)?).map_err(damaged)?;
    if format != FORMAT && format != FORMAT_WITHOUT_JOURNAL {
        return Err(foreign(format!(
            "its consensus log has format {format}, but this program reads format {FORMAT}: open it with the version of Netabase that wrote it"
        )));
    }
    let cluster: ClusterId = codec::decode(&get(META_CLUSTER)?).map_err(damaged)?;
    let incarnation: Incarnation = codec::decode(&get(META_INCARNATION)?).map_err(damaged)?;
    Ok(Some(LogOwner { cluster, incarnation }))
}

fn create(database: &Database, owner: LogOwner) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    {
        let mut meta = transaction.open_table(META)?;
        meta.insert(META_FORMAT, encode(&FORMAT)?.as_slice())?;
        meta.insert(META_CLUSTER, encode(&owner.cluster)?.as_slice())?;
        meta.insert(META_INCARNATION, encode(&owner.incarnation)?.as_slice())?;
        transaction.open_table(BALLOTS)?;
        transaction.open_table(ENTRIES)?;
        transaction.open_table(CHOSEN)?;
        transaction.open_table(PEERS)?;
    }
    transaction.commit()?;
    Ok(())
}

/// Loads the mirror of this epoch, without the journal.
pub(super) fn load(database: &Database, epoch: u64) -> Result<Mirror> {
    let transaction = read(database)?;
    let ballots = transaction.open_table(BALLOTS).map_err(damaged)?;
    let mut mirror = Mirror {
        epoch,
        ballot: ballots.get(epoch).map_err(damaged)?.map_or(0, |ballot| ballot.value()),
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
        let (ballot, entry) = read_entry_row(value.value()).ok_or_else(|| damaged("a row is truncated"))?;
        mirror.accepted.insert(key.value().1, (ballot, entry));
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
            let (ballot, entry) = read_entry_row(value.value()).ok_or_else(|| damaged("a row is truncated"))?;
            if !add(Accepted { round: key.value().1, ballot, entry }) {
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
    Error::DataDirectory { reason: format!("its consensus log is damaged: {what}") }
}

fn foreign(reason: String) -> Error {
    Error::DataDirectory { reason }
}

/// Begins a read transaction and converts its error.
fn read(database: &Database) -> Result<redb::ReadTransaction> {
    database.begin_read().map_err(|source| Error::storage("cannot read the consensus log", source))
}
