//! Shared helpers of the consensus tests: peers in order, distinguishable entries, and a log on a disk that loses
//! unsynced writes.

use bytes::Bytes;
use libp2p::PeerId;

use super::id::{Ballot, Incarnation, Round, Voters};
use super::log::{Accepted, Log, LogOwner};
use crate::command::{BatchBuilder, Command, Entry, EntryId};
use crate::network::ClusterId;
use crate::sealing::Encryption;
use crate::testing::ForgetfulDisk;

pub(super) const OWNER: LogOwner =
    LogOwner { cluster: ClusterId([1; 16]), incarnation: Incarnation([2; 16]), generation_min: 0 };

/// Returns a no-op whose id is `n`.
pub(super) fn entry(n: u64) -> Entry {
    entry_of(n, BatchBuilder::new().finish())
}

pub(super) fn entry_of(n: u64, body: Bytes) -> Entry {
    let mut id = [0; 24];
    id[16..].copy_from_slice(&n.to_be_bytes());
    Entry { id: EntryId::from_bytes(id), body }
}

/// Returns an entry with these commands.
pub(super) fn batch(n: u64, commands: &[Command]) -> Entry {
    let mut batch = BatchBuilder::new();
    assert!(commands.iter().all(|command| batch.push(&command.encode())), "the commands fit into one entry");
    entry_of(n, batch.finish())
}

pub(super) fn accepted(round: Round, ballot: Ballot, entry: &Entry) -> Accepted {
    Accepted { round, ballot, entry: entry.clone() }
}

/// Returns `count` voters. The index of a peer in the list is its position.
pub(super) fn voters(count: usize) -> (Voters, Vec<PeerId>) {
    let voters = Voters::new((0..count).map(|_| PeerId::random()).collect());
    let peers = voters.iter().copied().collect();
    (voters, peers)
}

pub(super) fn open_log(disk: &ForgetfulDisk) -> Log {
    Log::open_or_create(crate::testing::open_log(disk, &Encryption::OFF).expect("the database is valid"), OWNER)
        .expect("the log belongs to this owner")
}
