//! Reports: the results of operations that run in parallel to the consensus task.

use libp2p::PeerId;
use tokio::sync::mpsc;

use super::receive::{BuiltSnapshot, NoSnapshotAvailable};
use crate::consensus::checkpoint::Checkpoint;
use crate::consensus::id::{Ballot, Epoch, Incarnation, Round};
use crate::consensus::instance::AppendOutcome;
use crate::consensus::message::{Condition, ForwardAnswer, Greeting};
use crate::consensus::replica::ReplicaFailed;
use crate::consensus::snapshot_files::ExportedSnapshot;
use crate::consensus::submit::OutgoingCommand;
use crate::error::Result;
use crate::machine::{Machine, SnapshotId};
use crate::network::RequestError;
use crate::tasks;

/// Capacity of the channel on which parallel operations report to this task.
const REPORTS_MAX: usize = 4_096;

/// The result of an operation that runs in parallel to the consensus task.
#[derive(Debug)]
pub(crate) enum Report {
    /// A campaign of this Paxos instance ended.
    Elected { instance: u64, outcome: Result<Ballot, AppendOutcome> },
    /// An append of this Paxos instance returned.
    AppendOutcome { instance: u64, ticket: u64, appended: AppendOutcome },
    /// A node answered a heartbeat of this epoch.
    HeartbeatAnswered {
        epoch: Epoch,
        peer: PeerId,
        promised: Ballot,
        applied: Round,
        durable: Round,
        checkpoints: Vec<Checkpoint>,
        clock_ms: u64,
    },
    /// A voter answered a probe.
    Probed { peer: PeerId, condition: Condition },
    /// A voter answered a pre-vote; `agrees` if it receives no heartbeats from a leader either.
    PreVoteAnswered { epoch: Epoch, peer: PeerId, agrees: bool },
    /// The pre-vote is over: every voter has answered, or its request has failed.
    PreVoteOver { epoch: Epoch },
    /// During a handover: the log is synced up to the last chosen entry.
    LogSynced,
    /// During a handover: a voter agreed to succeed this leader, refused, or did not answer.
    SuccessionAnswered { agrees: bool },
    /// The leader answered a request that forwarded commands, or did not.
    Forwarded { leader_number: u64, outgoing: Vec<OutgoingCommand>, answer: Result<ForwardAnswer, RequestError> },
    /// A voter answered a request to confirm this leader's ballot; `None` if it did not.
    Confirmed { number: u64, peer: PeerId, promise: Option<(Incarnation, Ballot)> },
    /// The leader returned a read index, or did not.
    Indexed { number: u64, answer: Result<ForwardAnswer, RequestError> },
    /// A peer answered a greeting or a heartbeat with its own greeting.
    Greeted { peer: PeerId, greeting: Box<Greeting> },
    /// A peer answered a request for chosen rows, and these rows are applied.
    Fetched(FetchResult),
    /// The command that announces this node's address, vote log and schema has returned.
    Announced,
    /// One step of a schema upgrade has returned; `succeeded` if it succeeded.
    Upgraded { succeeded: bool },
    /// One step of the removal of expired records has returned; `removed` if it removed any.
    Expired { succeeded: bool, removed: bool },
    /// One step that dates or removes the results of request ids has returned.
    RequestsAged { succeeded: bool },
    /// One step of a large removal has returned.
    RemovalStep { succeeded: bool },
    /// The snapshot file for peers is written, or that failed.
    Exported { peer: PeerId, export: Result<ExportedSnapshot> },
    /// The snapshot file for peers is deleted.
    Withdrawn,
    /// A chunk of the snapshot file was read; `bad` names the snapshot if that failed.
    ChunkRead { bad: Option<SnapshotId> },
    /// A snapshot was received and built into a store, or no peer had one.
    BuiltSnapshot(Result<BuiltSnapshot, NoSnapshotAvailable>),
    /// The snapshot replaced the state.
    Installed(Result<Box<Machine>>),
    /// The flush of the store has finished.
    Flushed,
}

/// The result of asking one peer for rows.
#[derive(Debug)]
pub(crate) struct FetchResult {
    pub(super) epoch: Epoch,
    pub(super) peer: PeerId,
    pub(super) applied_rows: Result<usize, ReplicaFailed>,
    pub(super) answered: bool,
    /// Whether the peer has pruned the rows.
    pub(super) compacted: bool,
    /// Whether the peer leads, and has sent the rows already.
    pub(super) is_under_way: bool,
    /// The round as of which the peer calls this node a removed member.
    pub(super) removed_as_of: Option<Round>,
}

/// Sends reports to the consensus task.
#[derive(Clone, Debug)]
pub(super) struct Reporter(mpsc::Sender<Report>);

impl Reporter {
    pub(super) fn channel() -> (Self, mpsc::Receiver<Report>) {
        let (sender, inbox) = mpsc::channel(REPORTS_MAX);
        (Reporter(sender), inbox)
    }

    /// Drops the report if the consensus task has ended.
    pub(super) async fn send(&self, report: Report) {
        let _ = self.0.send(report).await;
    }

    /// Runs an operation in parallel, and sends its report if it returns one.
    pub(super) fn spawn(&self, operation: impl Future<Output: Into<Option<Report>>> + 'static) -> tasks::Task<()> {
        let reporter = self.clone();
        tasks::spawn_local(async move {
            if let Some(report) = operation.await.into() {
                reporter.send(report).await;
            }
        })
    }
}
