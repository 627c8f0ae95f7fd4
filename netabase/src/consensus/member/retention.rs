//! Flushes the store, prunes the log and the history, and tracks whether the log's disk is full.
//!
//! Invariants:
//! - The log syncs a chosen row before the store does (D10).
//! - The log keeps the rows that this node's store lacks (D10), and those that a peer needs after fetching a snapshot.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use libp2p::PeerId;

use super::disk::{log_error, retry_log_write};
use super::membership::other_holders;
use super::parts::{ConsensusTaskParts, MeasureSurroundings};
use super::peers::Peers;
use super::report::{Report, Reporter};
use crate::consensus::context::EpochContext;
use crate::consensus::flush_schedule::{FlushSchedule, is_spill_due};
use crate::consensus::id::Round;
use crate::consensus::log::Log;
use crate::error::Result;
use crate::machine::{Demand, FlushDone, PruningRule, Spill, SpillDone};
use crate::tasks::time::Instant;
use crate::{entropy, tasks};

/// The log is pruned in steps of this many rounds, or this many bytes.
const PRUNE_STEP: Round = 1_024;
const PRUNE_STEP_BYTES: u64 = 1 << 20;
/// The history is pruned before each flush, and after this long without one.
const HISTORY_INTERVAL: Duration = Duration::from_secs(5);
/// With less free space, changes are not spilled. In the store's file, new records can reuse the pages of pruned ones.
const SPILL_FREE_BYTES_MIN: u64 = 1 << 30;
/// The write buffer gets at most this part of the free disk space.
const DISK_PARTS: u64 = 16;
const DISK_SHARE_MIN: u64 = 1 << 20;
/// A flush to scattered keys copies this many times its size in pages, up to the whole store.
const PAGE_FACTOR: u64 = 16;

/// Decides when applied rows reach the store, and how long the log keeps them.
pub(super) struct Retention {
    /// Whether the store survives a restart.
    store_is_durable: bool,
    /// The round of the snapshot with which an in-memory store began.
    snapshot_round: Round,
    log_rule: PruningRule,
    surroundings: MeasureSurroundings,
    log_file_bytes: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// The disk space of `log.redb` without rows, as last measured.
    unused_log_bytes: u64,
    has_lost_store: Arc<dyn Fn() -> bool + Send + Sync>,
    history_due: Instant,
    /// Whether pruned changes take disk space until the next flush.
    has_pruned_history: bool,
    /// Every member's store is synced up to this round, according to the leader.
    synced_by_all_round: Round,
    pruned_round: Round,
    /// The last applied round when the log was last pruned, or needed no pruning.
    applied_at_pruning: Round,
    /// The flush or the spill of the store that is in progress.
    flushing: Option<tasks::Task<Option<Result<Written>>>>,
    flush_schedule: FlushSchedule,
    /// The number of pauses of the log that the consensus task has handled.
    handled_pauses: u64,
    is_disk_full: bool,
    /// Set when this node stops: operations that wait for free disk space then give up.
    stopping: Arc<AtomicBool>,
    reporter: Reporter,
}

enum Written {
    Flush(FlushDone),
    Spill(SpillDone),
}

impl Retention {
    pub(super) fn new(now: Instant, parts: &ConsensusTaskParts, reporter: Reporter) -> Self {
        Retention {
            store_is_durable: parts.store_is_durable,
            snapshot_round: parts.snapshot_round,
            log_rule: PruningRule::of_log(parts.log_bytes_max),
            surroundings: Arc::clone(&parts.surroundings),
            log_file_bytes: Arc::clone(&parts.log_file_bytes),
            unused_log_bytes: 0,
            has_lost_store: Arc::clone(&parts.has_lost_store),
            history_due: now + HISTORY_INTERVAL,
            has_pruned_history: false,
            synced_by_all_round: 0,
            pruned_round: 0,
            applied_at_pruning: 0,
            flushing: None,
            flush_schedule: FlushSchedule::new(now, entropy::fraction),
            handled_pauses: 0,
            is_disk_full: false,
            stopping: Arc::default(),
            reporter,
        }
    }

    /// After a restart, this node needs no log rows up to this round.
    pub(super) fn durable_round(&self, context: &EpochContext) -> Round {
        if self.store_is_durable { context.replica.machine().store().durable_round() } else { self.snapshot_round }
    }

    pub(super) fn on_snapshot_installed(&mut self, round: Round) {
        self.snapshot_round = round;
    }

    pub(super) fn synced_by_all_round(&self) -> Round {
        self.synced_by_all_round
    }

    /// On the leader: derives the round that every member's store has synced from the answers to heartbeats.
    pub(super) fn count_synced_by_all(&mut self, context: &EpochContext, peers: &Peers) -> Round {
        let others = other_holders(context).iter().map(|peer| peers.durable_round(peer)).min();
        self.synced_by_all_round = others.unwrap_or(Round::MAX).min(self.durable_round(context));
        self.synced_by_all_round
    }

    /// On a follower: takes that round from a heartbeat.
    pub(super) fn on_synced_by_all(&mut self, context: &EpochContext, round: Round) {
        // This node is one of the members: the value must not exceed what its own store has synced.
        self.synced_by_all_round = self.synced_by_all_round.max(round.min(self.durable_round(context)));
    }

    /// The last round that each voter has reported as synced, in its store or its log, in the order of the voters.
    pub(super) fn voters_durable_rounds(&self, context: &EpochContext, peers: &Peers) -> Vec<Round> {
        let me = context.config.me;
        let durable = |peer: &PeerId| if *peer == me { self.durable_round(context) } else { peers.durable_round(peer) };
        context.config.voters.iter().map(|voter| durable(voter).max(context.logged_round(voter))).collect()
    }

    pub(super) fn is_flushing(&self) -> bool {
        self.flushing.is_some()
    }

    /// Flushes the store, or spills its changes, in the background if that is due. The log must sync the chosen rows first (D10).
    pub(super) fn flush(&mut self, now: Instant, context: &EpochContext) {
        if self.is_flushing() {
            return;
        }
        // A start leaves this check to the background. As a spill, it ends before a snapshot can replace the files.
        let opening = context.replica.machine().store().begin_opening_spill();
        if let Some(spill) = opening {
            return self.run_spill(spill);
        }
        if now >= self.history_due {
            self.prune_history(now, context);
        }

        let unflushed = context.replica.machine().store().unflushed();
        if context.replica.is_flush_awaited() {
            self.flush_schedule.check_at(now);
        }
        let is_needed = self.over_limit_round(context) > self.durable_round(context)
            || self.has_pruned_history
            || context.replica.is_flush_awaited()
            || context.replica.machine().store().has_replaced_file();
        let is_pending = context.replica.machine().store().needs_flush();
        if !is_pending || !self.flush_schedule.take_due(now, unflushed, write_buffer_bytes(context), is_needed) {
            if is_spill_due(unflushed, context.config.memory.budget().write_buffer_bytes())
                && context.replica.free_bytes() >= SPILL_FREE_BYTES_MIN
            {
                self.spill(context);
            }
            return;
        }

        self.prune_history(now, context);
        self.has_pruned_history = false;
        let Some(flush) = context.replica.machine().begin_flush() else { return };
        let (replica, stopping) = (Arc::clone(&context.replica), self.stopping());
        let reporter = self.reporter.clone();
        self.flushing = Some(tasks::spawn_local(async move {
            let durable = retry_log_write(|| replica.log(), &stopping, Log::barrier).await;
            let _timer = replica.flushes.start();
            tasks::wait_for_flush().await;
            let done = if durable { tasks::spawn_blocking(move || flush.run()).await.ok() } else { None };
            reporter.send(Report::Flushed).await;
            done.map(|done| done.map(Written::Flush))
        }));
    }

    fn prune_history(&mut self, now: Instant, context: &EpochContext) {
        self.history_due = now + HISTORY_INTERVAL;
        // A fast writer can fill a small disk between two of the regular measurements.
        let mut surroundings = (self.surroundings)();
        context.replica.set_free_bytes(surroundings.free_bytes);
        self.follow_log_room(context, surroundings.free_bytes);
        surroundings.free_bytes = context.replica.lasting_free_bytes();

        match context.replica.machine().prune_history(surroundings) {
            Ok(has_pruned) => self.has_pruned_history |= has_pruned,
            Err(error) => tracing::warn!(%error, "cannot shorten the history"),
        }
    }

    /// Runs before each flush, so a faster writer gets the space back sooner.
    fn follow_log_room(&mut self, context: &EpochContext, free_bytes: u64) {
        let room = context.log.room((self.log_file_bytes)());
        self.unused_log_bytes = room.unused_bytes();
        if room.is_rewrite_urgent(free_bytes) {
            // If the log has failed, the housekeeping handles that.
            let _ = context.log.rewrite().queued();
        }
    }

    /// Needs no sync of the log: a restart ignores spilled rows until a flush has followed them.
    fn spill(&mut self, context: &EpochContext) {
        let Some(spill) = context.replica.machine().begin_spill() else { return };
        self.run_spill(spill);
    }

    fn run_spill(&mut self, spill: Spill) {
        let reporter = self.reporter.clone();
        self.flushing = Some(tasks::spawn_local(async move {
            let done = tasks::spawn_blocking(move || spill.run().map(Written::Spill)).await.ok();
            reporter.send(Report::Flushed).await;
            done
        }));
    }

    /// Waits for the running flush or spill, and completes it. Returns `false` if none ran, or if it gave up.
    pub(super) async fn end_flush(&mut self, context: &EpochContext) -> Result<bool> {
        let Some(flushing) = self.flushing.take() else { return Ok(false) };
        let Some(Some(done)) = flushing.await else { return Ok(false) };
        match done? {
            Written::Flush(done) => {
                let retired = context.replica.end_flush(done)?;
                // Freeing the rows takes milliseconds, which would block this task.
                drop(tasks::spawn_blocking(move || drop(retired)));
            }
            Written::Spill(done) => context.replica.machine().end_spill(done),
        }
        Ok(true)
    }

    /// Returns whether the log has grown by about half a step of its pruning. So no writer is faster than that.
    pub(super) fn is_pruning_due(&self, context: &EpochContext) -> bool {
        context.log.bytes_above(self.applied_at_pruning) >= 2 * PRUNE_STEP_BYTES
    }

    /// Prunes the log up to the round that every member's store has synced, or further if the log exceeds its size
    /// limit. A peer that fetches a snapshot needs the rows after `retained_after`.
    pub(super) fn prune(&mut self, context: &EpochContext, retained_after: Option<Round>) {
        self.applied_at_pruning = context.replica.applied();
        let over_limit_round = self.over_limit_round(context);
        let needed = self.durable_round(context).min(retained_after.unwrap_or(Round::MAX));
        let wanted = self.synced_by_all_round.max(over_limit_round).min(needed);
        // Small steps are not worth a write transaction. A few more rows in the log do no harm.
        let bytes = context.log.bytes_above(self.pruned_round).saturating_sub(context.log.bytes_above(wanted));
        if wanted < self.pruned_round + PRUNE_STEP && bytes < PRUNE_STEP_BYTES && over_limit_round <= self.pruned_round
        {
            return;
        }

        // The next start finds another store than the one that has these rounds.
        let wanted = if (self.has_lost_store)() { wanted.min(over_limit_round) } else { wanted };
        let through = context.log.prune_step(wanted);
        if through > self.pruned_round && context.log.prune(through).is_ok() {
            self.pruned_round = through;
        }
    }

    /// Returns the round up to which rows must go even if a member lacks them. Age keeps no row: only members read the log.
    fn over_limit_round(&self, context: &EpochContext) -> Round {
        let demand = Demand { recent_bytes: 0, needed_bytes: u64::MAX };
        let free_bytes = context.replica.lasting_free_bytes().saturating_add(self.unused_log_bytes);
        context.log.round_to_prune(self.log_rule.bytes_to_keep(demand, free_bytes))
    }

    /// Returns whether writes wait for a flush that has room on the disk.
    pub(super) fn holds_writes_back(&self, context: &EpochContext) -> bool {
        self.is_flushing() && is_store_lagging(context) && !self.is_stalled(context)
    }

    pub(super) fn is_stalled(&self, context: &EpochContext) -> bool {
        self.is_disk_full || store_awaits_space(context)
    }

    pub(super) fn is_disk_full(&self) -> bool {
        self.is_disk_full
    }

    /// Returns whether the log has paused since the last call, even if it has already resumed.
    pub(super) fn take_disk_full(&mut self, log: &Log) -> bool {
        let pauses = log.pauses();
        let has_paused = self.handled_pauses != pauses;
        self.handled_pauses = pauses;
        self.is_disk_full |= has_paused;
        has_paused
    }

    /// Returns `true` once after the log has resumed.
    pub(super) fn take_disk_freed(&mut self, log: &Log) -> bool {
        let has_resumed = self.is_disk_full && !log.is_paused();
        self.is_disk_full &= !has_resumed;
        has_resumed
    }

    /// The flag that [`Retention::stop_waiting_for_space`] sets.
    pub(super) fn stopping(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.stopping)
    }

    pub(super) fn stop_waiting_for_space(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }
}

/// Whether so many applied rows wait for the store that this node takes no new commands and fetches no rows. Rounds are
/// applied faster than they can be written at random keys, so memory would grow without bound.
pub(super) fn is_store_lagging(context: &EpochContext) -> bool {
    let buffer_bytes = write_buffer_bytes(context);
    context.replica.machine().store().overlay_bytes() >= buffer_bytes / 2 * 3
}

pub(super) fn store_awaits_space(context: &EpochContext) -> bool {
    context.replica.free_bytes() < DISK_SHARE_MIN && is_store_lagging(context)
}

fn disk_share(context: &EpochContext) -> u64 {
    (context.replica.free_bytes() / DISK_PARTS).max(DISK_SHARE_MIN)
}

pub(super) fn write_buffer_bytes(context: &EpochContext) -> usize {
    let record_bytes = context.replica.machine().store().usage().unwrap_or_default().record_bytes;
    let factor = if record_bytes > context.replica.free_bytes() / 4 { PAGE_FACTOR } else { 1 };
    context
        .config
        .memory
        .budget()
        .write_buffer_bytes()
        .min(usize::try_from(disk_share(context) / factor).unwrap_or(usize::MAX))
}

/// Measures the rows that the log contained before the start, on another thread.
pub(super) fn measure_log(log: Log) {
    drop(tasks::spawn_blocking(move || {
        if let Err(error) = log.check_health() {
            tracing::warn!(%error, "cannot measure the consensus log");
        }
    }));
}

/// Syncs the log, and then the store, before the node stops (D10).
pub(super) async fn flush_before_stop(context: &EpochContext) -> Result<()> {
    let flush = context.replica.machine().begin_flush();
    if context.log.barrier().await.is_err() {
        return Err(log_error(&context.log));
    }
    if let Some(flush) = flush {
        let done = tasks::spawn_blocking(move || flush.run()).await??;
        drop(context.replica.machine().end_flush(done)?);
    }
    Ok(())
}
