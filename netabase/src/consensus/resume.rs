//! Builds the snapshot from which paxakos starts, out of the acceptor log (D5, D6, D7).
//!
//! The fields of paxakos' `Snapshot` are private, but it implements serde. So this module serializes a struct of the
//! same shape and deserializes it as a `Snapshot`. A test compares the two encodings.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::id::Ballot;
use super::log::Mirror;
use super::paxakos_types::PaxosEntry;
use super::paxakos_types::{BaseRound, StateStub};
use crate::collections::HashSet;
use crate::schema::codec::{self, CodecError};

pub(crate) type Snapshot = paxakos::node::Snapshot<StateStub, u64, u64>;

/// The shape of `paxakos::node::Snapshot` in version 0.13.
#[derive(Serialize, Deserialize)]
enum VersionedMirror {
    V1(SnapshotMirror),
}

#[derive(Serialize, Deserialize)]
struct SnapshotMirror {
    round: u64,
    state: Option<Arc<StateStub>>,
    greatest_observed_round_num: Option<u64>,
    greatest_observed_coord_num: Ballot,
    participation: ParticipationMirror,
    promises: BTreeMap<u64, Ballot>,
    accepted_entries: BTreeMap<u64, (Ballot, Arc<PaxosEntry>)>,
}

/// This module only writes `Active`, because the passive mode of paxakos is not used (D9).
#[derive(Serialize, Deserialize)]
enum ParticipationMirror {
    Active,
    PartiallyActive(u64),
    Passive { observed_proposals: HashSet<(u64, Ballot)> },
}

/// Returns the snapshot for a Paxos instance that starts at `base`, the last applied round.
pub(crate) fn from_log(log: &Mirror, base: BaseRound, voters: usize) -> Result<Snapshot, CodecError> {
    let accepted: BTreeMap<u64, (Ballot, Arc<PaxosEntry>)> = log
        .accepted_from(base.0 + 1)
        .filter_map(|row| base.local(row.round).map(|local| (local, (row.ballot, Arc::new(PaxosEntry(row.entry))))))
        .collect();
    let greatest_accepted = accepted.keys().next_back().copied().unwrap_or(0);
    let mirror = SnapshotMirror {
        round: 0,
        state: Some(Arc::new(StateStub::new(voters))),
        greatest_observed_round_num: Some(greatest_accepted),
        // D6: a ballot is never used twice, even if it was promised without any effect.
        greatest_observed_coord_num: log.ballot().saturating_add(1),
        participation: ParticipationMirror::Active,
        // D5: one promise covers the whole epoch. paxakos panics if the map is empty, and answers polls if the ballot
        // is 0.
        promises: BTreeMap::from([(0, log.ballot().max(1))]),
        accepted_entries: accepted,
    };
    let bytes = codec::encode(&VersionedMirror::V1(mirror))?;
    codec::decode(&bytes)
}

#[cfg(test)]
mod tests;
