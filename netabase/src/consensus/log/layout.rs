//! The tables, keys and values of the acceptor log (`log.redb`), the records of its journal, and its format version.
//!
//! | table | key | value |
//! | --- | --- | --- |
//! | `meta` | name | codec bytes: `format`, `cluster`, `incarnation`, [`RowFormat`] in `rows`, and `JournalMark` in `journal` |
//! | `ballots` | epoch | the greatest ballot that this node promised or accepted (D5, D6); never pruned |
//! | `entries` | (epoch, round) | ballot BE 8, entry id 24, entry body, checksum 8: the acceptance with the greatest ballot |
//! | `chosen` | epoch | the last chosen round, without a gap; begins with the round of the previous seal |
//! | `peers` | peer id | codec bytes of [`CountedVotes`]: the votes of this peer that were counted |
//! | `seen` | peer id | codec bytes of [`LastSeen`]: the last known progress of this peer. Older logs lack this table |

use std::io;

use bytes::Bytes;
use redb::TableDefinition;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::command::{Entry, EntryId};
use crate::consensus::id::{Ballot, Epoch, Incarnation, Round};
pub(crate) use crate::consensus::message::{Accepted, LastSeen};
use crate::schema::codec;
use crate::storage::journal::BLOCK_BYTES;

/// Increased with every change of a table, key or value in this file.
pub(super) const FORMAT: u32 = 3;

pub(super) const META: TableDefinition<'static, &str, &[u8]> = TableDefinition::new("meta");
pub(super) const BALLOTS: TableDefinition<'static, u64, u64> = TableDefinition::new("ballots");
pub(super) const ENTRIES: TableDefinition<'static, (u64, u64), &[u8]> = TableDefinition::new("entries");
pub(super) const CHOSEN: TableDefinition<'static, u64, u64> = TableDefinition::new("chosen");
pub(super) const PEERS: TableDefinition<'static, &[u8], &[u8]> = TableDefinition::new("peers");

pub(super) const SEEN: TableDefinition<'static, &[u8], &[u8]> = TableDefinition::new("seen");

pub(super) const META_FORMAT: &str = "format";
pub(super) const META_CLUSTER: &str = "cluster";
pub(super) const META_INCARNATION: &str = "incarnation";
pub(super) const META_ROWS: &str = "rows";
pub(super) const META_JOURNAL: &str = "journal";

/// The records that one write of the journal makes durable.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct JournalGroup {
    pub(super) epoch: u64,
    pub(super) records: Vec<JournalRecord>,
}

impl JournalGroup {
    /// Returns the payload for the journal, in place of the last one. A group without records needs none.
    pub(super) fn encode<'p>(&self, payload: &'p mut Vec<u8>) -> io::Result<&'p [u8]> {
        payload.clear();
        if !self.records.is_empty() {
            payload.reserve_exact(self.body_bytes() + BLOCK_BYTES);
            codec::encode_into(self, payload).map_err(io::Error::other)?;
        }
        Ok(payload)
    }

    pub(super) fn body_bytes(&self) -> usize {
        self.records.iter().map(JournalRecord::body_bytes).sum()
    }
}

/// A change of one round.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum JournalRecord {
    Accepted {
        round: Round,
        ballot: Ballot,
        entry: Entry,
    },
    Chosen {
        round: Round,
        entry: Entry,
    },
    /// The entry that this log has as accepted was chosen.
    ChosenAsAccepted {
        round: Round,
    },
}

impl JournalRecord {
    pub(super) fn round(&self) -> Round {
        let (Self::Accepted { round, .. } | Self::Chosen { round, .. } | Self::ChosenAsAccepted { round }) = self;
        *round
    }

    fn body_bytes(&self) -> usize {
        match self {
            JournalRecord::Accepted { entry, .. } | JournalRecord::Chosen { entry, .. } => entry.body.len(),
            JournalRecord::ChosenAsAccepted { .. } => 0,
        }
    }
}

/// The votes of one peer that this node has counted (D9).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CountedVotes {
    /// The epoch of these votes.
    pub(crate) epoch: Epoch,
    /// The incarnation of the peer's directory in that epoch.
    pub(crate) incarnation: Incarnation,
    /// The greatest ballot of a counted vote; 0 if there was none.
    pub(crate) counted: Ballot,
}

impl CountedVotes {
    /// Merges `update` into the stored row. Within an epoch, the first incarnation stays, and `counted` never
    /// decreases.
    pub(super) fn updated(remembered: Option<CountedVotes>, update: CountedVotes) -> CountedVotes {
        match remembered {
            Some(row) if row.epoch == update.epoch && row.incarnation == update.incarnation => {
                CountedVotes { counted: row.counted.max(update.counted), ..row }
            }
            Some(row) if row.epoch == update.epoch => row,
            _ => update,
        }
    }
}

impl LastSeen {
    /// Merges `update` into the stored row. `None` if the peer is still unknown.
    pub(super) fn updated(seen: Option<LastSeen>, update: LastSeenUpdate) -> Option<LastSeen> {
        match (seen, update) {
            (Some(seen), LastSeenUpdate::Start(update)) if seen.incarnation == update.incarnation => {
                Some(LastSeen { durable: seen.durable.max(update.durable), ..update })
            }
            (_, LastSeenUpdate::Start(update)) => Some(update),
            (seen, LastSeenUpdate::Synced(durable)) => {
                seen.map(|seen| LastSeen { durable: seen.durable.max(durable), ..seen })
            }
        }
    }
}

/// New information about the progress of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastSeenUpdate {
    /// The peer sent a greeting.
    Start(LastSeen),
    /// The peer's store has synced this round.
    Synced(Round),
}

const BALLOT_BYTES: usize = 8;
const ID_BYTES: usize = 24;
const CHECKSUM_BYTES: usize = 8;

/// Encodes the values of `entries`. redb checks its pages only when it opens the file, so each row has a checksum of its own.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct RowFormat {
    /// The last round that the log had when it was raised from format 1 or 2. Rows up to it have no checksum.
    pub(super) unchecked_through: Round,
}

impl RowFormat {
    pub(super) fn has_checksum(self, round: Round) -> bool {
        round > self.unchecked_through
    }

    /// Replaces the contents of `row`, and returns them.
    pub(super) fn encode<'r>(self, Accepted { round, ballot, entry }: &Accepted, row: &'r mut Vec<u8>) -> &'r [u8] {
        row.clear();
        row.reserve(BALLOT_BYTES + ID_BYTES + entry.body.len() + CHECKSUM_BYTES);
        row.extend_from_slice(&ballot.to_be_bytes());
        row.extend_from_slice(entry.id.as_bytes());
        row.extend_from_slice(&entry.body);
        if self.has_checksum(*round) {
            row.extend_from_slice(&checksum(*round, row));
        }
        row
    }

    /// Returns `None` if the row is damaged.
    pub(super) fn decode(self, round: Round, mut row: &[u8]) -> Option<Accepted> {
        if self.has_checksum(round) {
            (row, _) = row.split_last_chunk().filter(|(checked, stored)| **stored == checksum(round, checked))?;
        }
        let (ballot, id) = read_entry_head(row)?;
        let body = Bytes::copy_from_slice(&row[BALLOT_BYTES + ID_BYTES..]);
        Some(Accepted { round, ballot, entry: Entry { id, body } })
    }
}

fn checksum(round: Round, row: &[u8]) -> [u8; CHECKSUM_BYTES] {
    (xxh3_64(row) ^ round).to_be_bytes()
}

/// Decodes only the ballot and the entry id of an `entries` row.
pub(super) fn read_entry_head(row: &[u8]) -> Option<(Ballot, EntryId)> {
    let (ballot, rest) = row.split_first_chunk::<BALLOT_BYTES>()?;
    let (id, _) = rest.split_first_chunk::<ID_BYTES>()?;
    Some((Ballot::from_be_bytes(*ballot), EntryId::from_bytes(*id)))
}
