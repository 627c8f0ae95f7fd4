//! The types that paxakos is used with, and the stubs for its replicated state.
//!
//! Each Paxos instance counts its rounds from 0, and [`BaseRound`] maps them to global rounds (D7). The `State` of paxakos
//! is a stub. Applying an entry calls the [`Replica`](super::replica::Replica) in its context.

use std::num::NonZeroUsize;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::guard::WINDOW;
use super::id::{Epoch, Round};
use super::replica::{Replica, ReplicaFailed};
use crate::command::{Entry, EntryId};
use crate::tasks;

const WINDOW_NON_ZERO: NonZeroUsize = NonZeroUsize::new(WINDOW).expect("the window is not 0");

/// The global round that a Paxos instance counts as 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BaseRound(pub(crate) Round);

impl BaseRound {
    /// Returns the number that paxakos uses for a global round. `None` at or below the base, because paxakos must never
    /// see those rounds (D7).
    pub(crate) fn local(self, round: Round) -> Option<u64> {
        round.checked_sub(self.0).filter(|&local| local > 0)
    }

    pub(crate) fn global(self, local: u64) -> Round {
        self.0.saturating_add(local)
    }
}

/// Selects the types that paxakos is used with.
#[derive(Debug)]
pub(crate) struct PaxosTypes;

impl paxakos::Invocation for PaxosTypes {
    type RoundNum = u64;
    type CoordNum = u64;
    type State = StateStub;
    type Yea = ();
    type Nay = std::convert::Infallible;
    type Abstain = std::convert::Infallible;
    type Ejection = ReplicaFailed;
    type CommunicationError = super::vote_error::VoteError;
}

/// The position of a voter in the epoch. In a cluster of one, paxakos sees two nodes: the voter (0) and its disk (1)
/// (D3).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Position(pub(crate) usize);

impl paxakos::NodeInfo for Position {
    type Id = Position;

    fn id(&self) -> Position {
        *self
    }
}

/// An entry as paxakos holds it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct PaxosEntry(pub(crate) Entry);

impl std::ops::Deref for PaxosEntry {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        &self.0
    }
}

impl paxakos::LogEntry for PaxosEntry {
    type Id = EntryId;

    fn id(&self) -> EntryId {
        self.id
    }
}

/// Applies the chosen entries of one Paxos instance to the replica.
#[derive(Clone, Debug)]
pub(crate) struct Applier {
    pub(crate) replica: Arc<Replica>,
    pub(crate) epoch: Epoch,
    /// The round that is applied next.
    pub(crate) next: Round,
}

/// The state that paxakos sees. It only holds the number of nodes. The real state is the replica in the context.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StateStub {
    nodes: usize,
}

impl StateStub {
    pub(crate) fn new(voters: usize) -> Self {
        // D3: the disk of a single voter is the second node.
        StateStub { nodes: voters.max(2) }
    }
}

impl paxakos::State for StateStub {
    type Frozen = StateStub;
    type LogEntry = PaxosEntry;
    type Context = Applier;
    type Outcome = ();
    type Effect = ();
    type Error = ReplicaFailed;
    type Node = Position;

    fn apply(&mut self, entry: &PaxosEntry, applier: &mut Applier) -> Result<((), ()), ReplicaFailed> {
        applier.replica.apply_next(applier.epoch, applier.next, entry)?;
        applier.next += 1;
        Ok(((), ()))
    }

    fn concurrency(_this: Option<&Self>) -> Option<NonZeroUsize> {
        Some(WINDOW_NON_ZERO)
    }

    fn cluster_at(&self, _round_offset: NonZeroUsize) -> Vec<Position> {
        (0..self.nodes).map(Position).collect()
    }

    fn freeze(&self, _applier: &mut Applier) -> StateStub {
        self.clone()
    }
}

/// An empty buffer of applied entries. The acceptor log answers requests for applied rounds before they reach paxakos.
#[derive(Debug)]
pub(crate) struct NoBuffer;

impl paxakos::buffer::Buffer for NoBuffer {
    type RoundNum = u64;
    type CoordNum = u64;
    type Entry = PaxosEntry;
    type Error = std::convert::Infallible;

    fn insert(&mut self, _round: u64, _ballot: u64, _entry: Arc<PaxosEntry>) {}

    fn get(&self, _round: u64) -> Result<Option<(u64, Arc<PaxosEntry>)>, std::convert::Infallible> {
        Ok(None)
    }
}

/// Runs the paxakos task in the node's local task set, which is several times faster than a separate thread.
#[derive(Debug)]
pub(crate) struct LocalExecutor(pub(crate) tokio::sync::oneshot::Sender<tasks::Task<()>>);

impl<V: 'static, B: 'static> paxakos::executor::Executor<PaxosTypes, V, B> for LocalExecutor {
    type Error = std::convert::Infallible;

    fn execute<F: Future<Output = ()> + 'static>(
        self,
        task: paxakos::node::Task<PaxosTypes, V, B, F>,
    ) -> Result<(), Self::Error> {
        let _ = self.0.send(tasks::spawn_local(task));
        Ok(())
    }
}
