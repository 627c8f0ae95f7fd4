//! Fuzz targets of the acceptor log: arbitrary rows, and a whole file of them.

use libp2p::PeerId;
use redb::Database;

use super::layout::{
    Accepted, BALLOTS, CHOSEN, CountedVotes, ENTRIES, META, META_CLUSTER, META_FORMAT, META_INCARNATION, PEERS,
    RowFormat, read_entry_head,
};
use super::{LogFiles, LogOwner, open};
use crate::consensus::id::{Epoch, Incarnation};
use crate::network::ClusterId;
use crate::schema::codec;
use crate::sealing::Encryption;
use crate::testing::ForgetfulDisk;

const OWNER: LogOwner = LogOwner { cluster: ClusterId([1; 16]), incarnation: Incarnation([2; 16]), generation_min: 0 };

/// A row; `table` selects its table.
pub(crate) struct Row<'d> {
    pub(crate) table: u8,
    pub(crate) epoch: u64,
    pub(crate) round: u64,
    pub(crate) value: &'d [u8],
}

/// Checks that a row which can be decoded is encoded to the same bytes.
pub(crate) fn row(bytes: &[u8]) {
    let head = read_entry_head(bytes);
    // Round 1 has no checksum, and round 2 has one.
    let format = RowFormat { unchecked_through: 1 };
    assert_eq!(format.decode(1, bytes).is_some(), head.is_some());
    for row in [1, 2].into_iter().filter_map(|round| format.decode(round, bytes)) {
        assert_eq!(head, Some((row.ballot, row.entry.id)));
        assert_eq!(format.encode(&row, &mut Vec::new()), bytes);
    }
    if let Ok(row) = codec::decode::<CountedVotes>(bytes) {
        let update = CountedVotes { epoch: Epoch(3), incarnation: Incarnation([3; 16]), counted: 9 };
        assert!(CountedVotes::updated(Some(row), update).epoch.0 >= row.epoch.0.min(3));
    }
    let _ = PeerId::from_bytes(bytes);
}

/// Opens a log with these rows and reads everything in it.
pub(crate) fn file(rows: &[Row<'_>]) {
    let LogFiles { database, journal } =
        crate::testing::open_log(&ForgetfulDisk::new(), &Encryption::OFF).expect("a new database");
    open::create_if_empty(&database, &journal, OWNER).expect("a new log");
    write(&database, rows).expect("an in-memory disk has room");
    let Ok((mirror, _)) = open::open_existing(&database, journal, OWNER) else { return };
    let _ = (mirror.epoch(), mirror.ballot(), mirror.chosen(), mirror.accepted_from(0).count());
    let _ = open::first_round(&database);
    for from in [0, 1, mirror.chosen()] {
        let _ = open::read_rows(&database, mirror.chosen_from(from, 1_000), 1_000);
    }
}

fn write(database: &Database, rows: &[Row<'_>]) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    {
        for Row { table, epoch, round, value } in rows {
            match table % 7 {
                0 => drop(transaction.open_table(BALLOTS)?.insert(epoch, round)?),
                1 | 2 => drop(transaction.open_table(ENTRIES)?.insert((*epoch, *round), *value)?),
                3 => drop(transaction.open_table(CHOSEN)?.insert(epoch, round)?),
                4 => drop(transaction.open_table(PEERS)?.insert(*value, *value)?),
                5 => drop(transaction.open_table(PEERS)?.insert(&peer()[..], *value)?),
                _ => {
                    let names = [META_FORMAT, META_CLUSTER, META_INCARNATION];
                    let name = names[usize::try_from(epoch % 3).unwrap_or(0)];
                    drop(transaction.open_table(META)?.insert(name, *value)?);
                }
            }
        }
    }
    transaction.commit()?;
    Ok(())
}

fn peer() -> Vec<u8> {
    let key = libp2p::identity::Keypair::ed25519_from_bytes([1; 32]).expect("any 32 bytes are a key");
    key.public().to_peer_id().to_bytes()
}

/// Valid rows as seeds for the fuzzer.
pub(crate) fn seeds(entry: &crate::command::Entry) -> Vec<Vec<u8>> {
    let peer_row = CountedVotes { epoch: Epoch(3), incarnation: Incarnation([3; 16]), counted: 9 };
    let mut row = Vec::new();
    RowFormat { unchecked_through: 1 }.encode(&Accepted { round: 1, ballot: 9, entry: entry.clone() }, &mut row);
    vec![row, codec::encode(&peer_row).expect("the row can be encoded"), peer()]
}
