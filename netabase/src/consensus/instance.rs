//! One Paxos instance: paxakos, started from the log, polled, and dropped when it fails.
//!
//! Invariants:
//! - An instance starts only after everything that the previous one sent to the log is durable or lost.
//! - All appends are made through [`Appender`]. Their futures are never dropped before they resolve, unless the whole
//!   instance is dropped (D12).

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures::future::poll_fn;
use paxakos::append::{AppendArgs, AppendError, Importance, Peeryness};
use paxakos::node::builder::NodeBuilderBlank;
use paxakos::retry::DoNotRetry;
use paxakos::{Event, NodeHandle};
use tokio::sync::oneshot;

use super::acceptor::Acceptor;
use super::communicator::Communicator;
use super::context::EpochContext;
use super::id::Round;
use super::paxakos_types::PaxosEntry;
use super::paxakos_types::{Applier, BaseRound, LocalExecutor, NoBuffer, PaxosTypes, Position};
use super::replica::ReplicaFailed;
use super::resume;
use crate::command::Entry;
use crate::tasks;

/// Why a Paxos instance ended.
#[derive(Debug)]
pub(crate) enum InstanceError {
    /// The store or the log failed. The node must stop.
    Failed(ReplicaFailed),
    /// paxakos ended by itself, which only happens after a panic inside it.
    Panicked,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendOutcome {
    /// The entry was chosen in this round.
    Chosen(Round),
    /// Another entry was chosen in the round of the append.
    Railroaded,
    /// The round was already decided.
    Converged,
    /// No quorum answered. The round stays open and has to be closed.
    NoQuorum,
    /// The append got a round that had failed before, and no quorum answered this time either. Its own entry was not proposed.
    NotProposed,
    /// A voter has promised a greater ballot.
    Lost,
    /// The Paxos instance has ended.
    InstanceEnded,
}

/// A running Paxos instance.
#[derive(Debug)]
pub(crate) struct PaxosInstance {
    pub(crate) acceptor: Arc<Acceptor>,
    handle: NodeHandle<PaxosTypes>,
    shell: tasks::Task<ReplicaFailed>,
    instance: tasks::Task<()>,
}

impl PaxosInstance {
    /// Starts an instance from the log, at the last applied round (D7).
    pub(crate) async fn start(context: &Arc<EpochContext>) -> Result<Self, InstanceError> {
        // The new instance must also start with the votes that the previous one was still writing to the log.
        if context.log.barrier().await.is_err() {
            let error = context.log.failure().unwrap_or_else(|| Arc::new(crate::Error::ShutDown));
            return Err(InstanceError::Failed(ReplicaFailed(error)));
        }
        let base = BaseRound(context.replica.applied());
        let voters = context.config.voters.len();
        let snapshot = context.log.durable(|log| resume::from_log(log, base, voters)).map_err(|error| {
            tracing::error!(%error, "cannot start a Paxos instance from the log");
            InstanceError::Panicked
        })?;
        let position = context.config.voters.position(&context.config.me).ok_or(InstanceError::Panicked)?;
        let (spawned, instance) = oneshot::channel();
        let (handler, mut shell) = NodeBuilderBlank::<PaxosTypes>::new()
            .for_node(Position(position))
            .communicating_via(Communicator::new(Arc::clone(context), base))
            .resuming_from(snapshot)
            .buffering_applied_entries_in(NoBuffer)
            .in_context(Applier {
                replica: Arc::clone(&context.replica),
                epoch: context.config.epoch,
                next: base.0 + 1,
            })
            .spawn_using(LocalExecutor(spawned))
            .await
            .map_err(|_| InstanceError::Panicked)?;
        let instance = instance.await.map_err(|_| InstanceError::Panicked)?;
        let handle = shell.handle();
        let shell = tasks::spawn_local(async move {
            // paxakos stops voting if its events are not polled. Only this event matters here.
            loop {
                if let Event::Eject { reason, .. } = poll_fn(|cx| shell.poll_events(cx)).await {
                    return reason;
                }
            }
        });
        let acceptor = Arc::new(Acceptor::new(Arc::clone(context), base, handler));
        Ok(PaxosInstance { acceptor, handle, shell, instance })
    }

    /// Resolves when the instance ends.
    pub(crate) async fn ended(&mut self) -> InstanceError {
        match (&mut self.shell).await {
            Some(failed) => InstanceError::Failed(failed),
            None => InstanceError::Panicked,
        }
    }

    /// Returns an appender for this instance.
    pub(crate) fn appender(&self) -> Appender {
        let Acceptor { context, base, .. } = &*self.acceptor;
        Appender { context: Arc::clone(context), base: *base, handle: self.handle.clone() }
    }
}

/// How long paxakos may take to notice that the round of a campaign is decided.
const OVERTAKEN_DELAY: Duration = Duration::from_millis(20);

/// Appends entries through one Paxos instance.
///
/// The futures must be polled until they resolve. A dropped append may leave a round open forever.
#[derive(Clone, Debug)]
pub(crate) struct Appender {
    context: Arc<EpochContext>,
    base: BaseRound,
    handle: NodeHandle<PaxosTypes>,
}

impl Appender {
    /// Campaigns in exactly the round after the last applied one. No other append may be in flight (D12).
    pub(crate) async fn campaign(&self, round: Round, entry: Entry) -> AppendOutcome {
        // The promise of this node must contain every entry that it accepts before the prepare. So wait for the
        // proposals in progress, and block new ones until the prepare is sent.
        self.context.close_gate().await;
        let appended = match self.base.local(round) {
            Some(local) => tokio::select! {
                biased;
                appended = self.append_at(entry, local..=local, Importance::GainLeadership) => appended,
                () = self.round_decided(round) => AppendOutcome::Converged,
            },
            None => AppendOutcome::Converged,
        };
        self.context.open_gate();
        appended
    }

    /// Resolves if a campaign will never start, because its round was decided while the append was entering paxakos.
    ///
    /// If commits arrive in a certain order, paxakos takes a decided round for a free one and waits for it forever. It
    /// is safe to drop such an append: it has sent no message and leaves no round open.
    async fn round_decided(&self, round: Round) {
        let mut follow = self.context.replica.follow();
        let decided = follow.wait_for(|applied| *applied >= round).await.is_ok();
        tokio::time::sleep(OVERTAKEN_DELAY).await;
        if !decided || !self.context.is_gate_closed() {
            // The campaign has started, and resolves by itself.
            std::future::pending().await
        }
    }

    /// Appends an entry as the leader, in any open round.
    pub(crate) async fn append(&self, entry: Entry) -> AppendOutcome {
        let next = self.context.replica.applied() + 1;
        // Without a first round, paxakos would try every round since the instance started.
        let first = self.base.local(next).unwrap_or(1);
        let id = entry.id;
        match self.append_at(entry, first..=u64::MAX, Importance::MaintainLeadership(Peeryness::Unpeery)).await {
            AppendOutcome::NoQuorum if !self.context.deliveries().is_proposed(id) => AppendOutcome::NotProposed,
            appended => appended,
        }
    }

    async fn append_at(&self, entry: Entry, round: RangeInclusive<u64>, importance: Importance) -> AppendOutcome {
        let args = AppendArgs { round, importance, retry_policy: DoNotRetry::<PaxosTypes>::new() };
        match self.handle.append(PaxosEntry(entry), args).await {
            // The entry is chosen. It is applied once all earlier rounds are.
            Ok(commit) => AppendOutcome::Chosen(self.base.global(commit.round_num())),
            Err(AppendError::Railroaded) => AppendOutcome::Railroaded,
            Err(AppendError::Converged { .. }) => AppendOutcome::Converged,
            Err(AppendError::NoQuorum { .. }) => AppendOutcome::NoQuorum,
            Err(AppendError::Lost) => AppendOutcome::Lost,
            Err(_) => AppendOutcome::InstanceEnded,
        }
    }
}

impl Drop for PaxosInstance {
    fn drop(&mut self) {
        // Aborting the tasks drops all appends of this instance and all votes that are not answered yet. `retire` keeps
        // the votes in progress from reaching the log after the next instance has started.
        self.acceptor.retire();
        self.shell.abort();
        self.instance.abort();
    }
}
