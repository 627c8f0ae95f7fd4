//! The replicated state of this node, to which chosen entries are applied in the order of their rounds.
//!
//! Invariants:
//! - Each round is applied once, after all earlier rounds.
//! - The mark that a row is chosen is queued for the log before any other module learns of it. It is synced later.
//! - An answer is only sent after this node has applied the entry (D11).
//! - An entry that was chosen after the seal of its epoch has no effect.
//!
//! Chosen entries come from paxakos on a voter, and from catch-up on a learner.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use libp2p::PeerId;
use tokio::sync::watch;

use super::checkpoint::{Checkpoint, Checkpoints};
use super::id::{Epoch, Round};
use super::log::Log;
use super::submit::Submitter;
use crate::command::Entry;
use crate::error::Error;
use crate::machine::{FlushDone, Machine, RetiredRows, Roster, Versions};
use crate::sync::lock;
use crate::tasks;
use crate::timing::Histogram;

/// The store or the log failed. The node stops with this error.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ReplicaFailed(pub(crate) Arc<Error>);

/// The state machine, and what has to happen around each applied entry.
#[derive(Debug)]
pub(crate) struct Replica {
    me: PeerId,
    machine: Mutex<Machine>,
    /// The log, as the current epoch writes to it.
    log: Mutex<Log>,
    submitter: Arc<Submitter>,
    applied: watch::Sender<Round>,
    /// The number of flushes, and the round up to which the store is synced. Each receiver asks for a flush.
    flushed: watch::Sender<(u64, Round)>,
    free_bytes: AtomicU64,
    /// The free space before the running compaction; 0 without one.
    free_bytes_before_copy: AtomicU64,
    roster: watch::Sender<Arc<Roster>>,
    /// Whether the cluster has rules for clients. A greeting reports that before the log does.
    has_rules: watch::Sender<bool>,
    checkpoints: Mutex<Checkpoints>,
    /// The durations of the flushes of the store.
    pub(crate) flushes: Histogram,
}

impl Replica {
    pub(crate) fn new(
        me: PeerId,
        machine: Machine,
        log: Log,
        submitter: Arc<Submitter>,
        checkpoint_rounds: Round,
    ) -> Self {
        let applied = watch::Sender::new(machine.applied());
        let (flushed, free_bytes) =
            (watch::Sender::new((0, machine.store().durable_round())), AtomicU64::new(u64::MAX));
        let roster = watch::Sender::new(Arc::clone(machine.roster()));
        let has_rules = watch::Sender::new(machine.requires_rules());
        let (machine, log, checkpoints) = (Mutex::new(machine), Mutex::new(log), Checkpoints::new(checkpoint_rounds));
        let checkpoints = Mutex::new(checkpoints);
        Replica {
            me,
            machine,
            log,
            submitter,
            applied,
            flushed,
            free_bytes,
            free_bytes_before_copy: AtomicU64::new(0),
            roster,
            has_rules,
            checkpoints,
            flushes: Histogram::default(),
        }
    }

    /// Returns the last applied round.
    pub(crate) fn applied(&self) -> Round {
        *self.applied.borrow()
    }

    /// Returns a receiver for the last applied round.
    pub(crate) fn follow(&self) -> watch::Receiver<Round> {
        self.applied.subscribe()
    }

    pub(super) fn has_one_writer(&self) -> bool {
        self.submitter.has_one_writer()
    }

    pub(crate) fn log(&self) -> Log {
        lock(&self.log).clone()
    }

    /// Enters the epoch of this log.
    pub(crate) fn enter(&self, log: Log) {
        *lock(&self.log) = log;
    }

    /// Returns the roster as of the last applied round.
    pub(crate) fn roster(&self) -> Arc<Roster> {
        Arc::clone(&self.roster.borrow())
    }

    /// Returns the versions of the record types as of the last applied round.
    pub(crate) fn versions(&self) -> Versions {
        self.machine().versions().clone()
    }

    /// Returns a receiver for the roster.
    pub(crate) fn follow_roster(&self) -> watch::Receiver<Arc<Roster>> {
        self.roster.subscribe()
    }

    /// Publishes the roster if a round has changed it.
    fn publish_roster(&self, roster: &Arc<Roster>) {
        self.roster.send_if_modified(|known| {
            let changed = !Arc::ptr_eq(known, roster);
            if changed {
                *known = Arc::clone(roster);
            }
            changed
        });
    }

    /// Returns whether the cluster has rules for clients, according to the log, a peer or the program of this node.
    pub(crate) fn has_rules(&self) -> bool {
        *self.has_rules.borrow()
    }

    pub(crate) fn follow_rules(&self) -> watch::Receiver<bool> {
        self.has_rules.subscribe()
    }

    /// Follows one source of [`has_rules`](Self::has_rules). None can revoke what another one has reported.
    pub(crate) fn note_rules(&self, has_rules: bool) {
        if has_rules && !self.has_rules() {
            self.has_rules.send_replace(true);
        }
    }

    /// Returns the last checkpoints.
    pub(crate) fn checkpoints(&self) -> Vec<Checkpoint> {
        lock(&self.checkpoints).to_vec()
    }

    pub(crate) fn machine(&self) -> MutexGuard<'_, Machine> {
        lock(&self.machine)
    }

    /// Applies the entry that was chosen in this epoch for `round`, which must follow the last applied one. If the
    /// epoch is already sealed, the entry has no effect, and its commands are proposed again in the next epoch.
    ///
    /// # Errors
    /// If the store cannot be read, the log cannot record the entry, or `round` is not the next one. The node must then
    /// stop. A refused command is an outcome, not an error.
    pub(crate) fn apply_next(&self, epoch: Epoch, round: Round, entry: &Entry) -> Result<(), ReplicaFailed> {
        let (answers, roster) = {
            let mut machine = self.machine();
            if machine.roster().epoch != epoch.0 {
                return Ok(());
            }
            let _span = tracing::debug_span!("apply", round).entered();
            let own_transaction = |session, number| self.submitter.own_transaction(session, number);
            let answers =
                machine.apply_with(round, entry, own_transaction).map_err(|error| ReplicaFailed(Arc::new(error)))?;
            lock(&self.checkpoints).on_applied(round, || machine.store().sum());
            self.note_rules(machine.requires_rules());
            self.submitter.turns.on_attempts(machine.attempts());
            self.submitter.locks.on_applied(machine.locks());
            (answers, Arc::clone(machine.roster()))
        };
        self.log().chosen(round, entry.clone()).map_err(|_| ReplicaFailed(self.log_failure()))?;
        self.publish_roster(&roster);
        tracing::trace!(target: "netabase::paxos", node = %self.me, round, "applied");
        self.applied.send_replace(round);
        self.submitter.on_answers(answers);
        Ok(())
    }

    /// Replays an entry that the log already holds as chosen. Only at the start, before this node serves anything (D7).
    pub(crate) fn replay(&self, round: Round, entry: &Entry) -> Result<(), ReplicaFailed> {
        let roster = {
            let mut machine = self.machine();
            machine.apply(round, entry).map_err(|error| ReplicaFailed(Arc::new(error)))?;
            lock(&self.checkpoints).on_applied(round, || machine.store().sum());
            self.note_rules(machine.requires_rules());
            Arc::clone(machine.roster())
        };
        self.publish_roster(&roster);
        self.applied.send_replace(round);
        Ok(())
    }

    /// Resolves when all changes of the store so far are synced.
    pub(crate) fn flush(&self) -> impl Future<Output = ()> + use<> {
        let machine = self.machine();
        let (wanted, applied) = (machine.store().flushes_needed() + self.flushed.borrow().0, machine.applied());
        let mut flushed = self.flushed.subscribe();
        async move { _ = flushed.wait_for(|(count, durable)| *count >= wanted && *durable >= applied).await }
    }

    pub(crate) fn is_flush_awaited(&self) -> bool {
        self.flushed.receiver_count() > 0
    }

    /// Returns the free space of the disk, as last measured.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    /// Includes the space that a compaction will give back. Its copy must not displace the history of the removal that caused it.
    pub(crate) fn lasting_free_bytes(&self) -> u64 {
        self.free_bytes().max(self.free_bytes_before_copy.load(Ordering::Relaxed))
    }

    pub(crate) fn set_compacting(&self, is_compacting: bool) {
        let bytes = if is_compacting { self.free_bytes() } else { 0 };
        self.free_bytes_before_copy.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn set_free_bytes(&self, bytes: u64) {
        self.free_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Completes a flush.
    pub(crate) fn end_flush(&self, done: FlushDone) -> Result<RetiredRows, Error> {
        let mut machine = self.machine();
        let retired = machine.end_flush(done)?;
        self.flushed.send_modify(|flushed| *flushed = (flushed.0 + 1, machine.store().durable_round()));
        Ok(retired)
    }

    /// Replaces the state with a snapshot (D8). No entry may be applied and no flush may run meanwhile. Commands from
    /// the skipped rounds get their outcomes when they are sent again.
    pub(crate) fn replace_with(&self, next: Machine) {
        let (round, roster) = (next.applied(), Arc::clone(next.roster()));
        self.note_rules(next.requires_rules());
        let before = self.machine().replace_with(next);
        lock(&self.checkpoints).forget();
        self.publish_roster(&roster);
        self.applied.send_replace(round);
        self.flushed.send_modify(|flushed| *flushed = (flushed.0 + 1, round));
        // Freeing the rows takes milliseconds, so do it on another thread.
        drop(tasks::spawn_blocking(move || drop(before)));
    }

    /// Resolves when the log file is closed, which requires that this replica is dropped, too.
    pub(crate) fn log_closed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.log().closed()
    }

    fn log_failure(&self) -> Arc<Error> {
        self.log().failure().unwrap_or_else(|| Arc::new(Error::ShutDown))
    }
}
