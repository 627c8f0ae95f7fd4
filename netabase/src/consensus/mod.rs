//! Consensus: Multi-Paxos with the crate paxakos 0.13, made durable and safe.
//!
//! ```text
//! submit ─▶ member ─▶ proposer ─▶ instance (paxakos) ─▶ communicator ─┬─▶ own acceptor log
//!                                     │                               └─▶ acceptors of the other voters
//!                                     └─▶ replica ─▶ machine ─▶ outcomes ─▶ submit
//! reads ──▶ member ─▶ read index: confirmed by a majority (on the leader) or requested from the leader (on a follower)
//! ```
//!
//! `member` is the task that drives all this. Its header lists its parts.
//!
//! The protocol is described in Lamport, "Paxos Made Simple", and in Chandra, Griesemer and Redstone, "Paxos Made
//! Live". paxakos keeps promises and accepted entries in memory only, trusts its peers, and panics on some inputs. The
//! modules around it guarantee the following invariants. Each has a test that fails without it.
//!
//! - **D1** A promise or an acceptance is durable before the answer is sent (`acceptor`).
//! - **D2** The leader's own promise or acceptance is durable before a peer's answer counts (`communicator`).
//! - **D3** In a cluster of one, paxakos sees two nodes: the voter and its disk (`communicator`, `paxakos_types`).
//! - **D4** One writer thread commits the log in groups. The copy in memory changes only after the commit (`log`).
//! - **D5, D6, D7** A Paxos instance starts from the log: with one promise, a ballot that was never used, and the
//!   entries that were accepted above its base round (`resume`).
//! - **D8** A snapshot is never installed into a running Paxos instance (`member::advance`, `member::install`).
//! - **D9** A node whose log is missing, damaged or older than it was, never votes again in the epoch (`handshake`,
//!   `member::identity`, `node::lost_votes`).
//! - **D10** A chosen row never changes. Only chosen rows are served to peers. The log holds a chosen row durably
//!   before the store does (`log`, `member::retention`, `member::snapshot_server`).
//! - **D11** Every chosen entry can be applied. No command is acknowledged before its outcome exists (`replica`).
//! - **D12** Each ballot has one election, and it starts only when no append of this node is in flight (`constraints`,
//!   `instance`, `election`, `member::paxos`).
//! - **D13** A failed log commit is fail-stop. A leader whose commits are stuck steps down (`log::writer`, `member`,
//!   `member::paxos`).
//! - **D14** A vote counts only if it comes from the data directory that the genesis configuration or the last seal
//!   names (`context`, `handshake`). `node::format_5` has the rule for founders that neither of them names.
//! - **Epochs**: the set of voters changes only with a seal, the last entry of an epoch. A node enters the next epoch
//!   with a new Paxos instance, once the seal is durable in its log. Messages of one epoch do not count in another
//!   (`member`, `member::seal`, `log`).

mod acceptor;
mod addresses;
mod checkpoint;
mod commit_delay;
mod communicator;
mod constraints;
mod context;
mod deliveries;
mod dropped;
mod election;
mod entries;
#[cfg(test)]
mod fixture;
mod flush_schedule;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzz;
mod guard;
mod handshake;
mod incarnations;
mod instance;
mod leadership;
mod log;
mod member;
mod message;
mod paxakos_types;
mod proposer;
mod reads;
#[cfg(test)]
mod regressions;
mod replica;
mod resume;
mod snapshot_files;
mod stalls;
mod succession;
#[cfg(test)]
mod tests;
mod vote_error;

#[cfg(test)]
pub(crate) use self::addresses::invite_holder;
pub(crate) use self::addresses::{
    Addresses, add_missing, has_room_for_unreachable_voter, invite_of, member_id, peer_of, voters_of,
};
pub(crate) use self::checkpoint::CHECKPOINT_ROUNDS;
pub(crate) use self::context::{EpochConfig, EpochContext};
pub(crate) use self::guard::OPEN_ROUNDS_MAX;
pub(crate) use self::handshake::limits_that_differ;
pub(crate) use self::incarnations::{OwnIncarnations, incarnations_in};
pub(crate) use self::leadership::Timing;
#[cfg(any(test, feature = "testing"))]
pub(crate) use self::log::Mirror;
#[cfg(feature = "encryption")]
pub(crate) use self::log::close_log;
pub(crate) use self::log::{Log, LogFiles, LogInUse, LogOwner, LogSite, NewLog, SalvagedEntry, SalvagedLog};
pub(crate) use self::member::{ConsensusTask, ConsensusTaskParts, Control, IdentityStore, LocalStatus, Report};
#[cfg(feature = "testing")]
pub(crate) use self::message::PaxosRequest;
pub(crate) use self::message::{HeartbeatAnswer, HeartbeatRequest, LeaderRequest};
pub(crate) use self::reads::ReadQueue;
pub(crate) use self::replica::Replica;
pub(crate) use self::snapshot_files::{
    ExportedSnapshot, Incoming, Installation, Outgoing, SnapshotError, SnapshotFiles,
};
use crate::cluster::{genesis, id, submit};
