//! Serves peers that catch up: log rows, and a snapshot if the log no longer contains the rows. There is one snapshot,
//! shared by all peers.
//!
//! ```text
//! Snapshot ─▶ none yet: hash the applied state ─▶ Preparing … ─▶ its id        Chunk ─▶ read a chunk ─▶ answer
//! ```
//!
//! Invariants:
//! - The log keeps the rows after the snapshot's round while a peer needs them, up to a limit in time and bytes.
//! - A snapshot needs no flush: each applied round is chosen, so a majority has it in their logs.
//! - A chunk is sent only if its hash is still the one from when it was first read.
//! - Copying and reading run on other threads, with few reads at a time.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;

use super::report::{Report, Reporter};
use super::wire::{FETCH_BYTES_MAX, answer_with};
use crate::collections::HashMap;
use crate::consensus::context::EpochContext;
use crate::consensus::id::Round;
use crate::consensus::log::Mirror;
use crate::consensus::message::{SyncAnswer, SyncRequest};
use crate::consensus::snapshot_files::{CHUNK_BYTES, ExportedSnapshot, SnapshotFiles};
use crate::error::Result;
use crate::machine::{Demand, PruningRule, SnapshotId};
use crate::network::Reply;
use crate::tasks;
use crate::tasks::time::Instant;

/// A peer stops counting as a user of the snapshot after this long without a request; below, if it has already
/// installed it.
const IDLE: Duration = Duration::from_secs(60);
const IDLE_INSTALLED: Duration = Duration::from_secs(5);
/// Maximum time and size for which the log keeps rows for a snapshot, however slowly it is fetched.
const PIN_TIME_MAX: Duration = Duration::from_secs(2 * 60 * 60);
const PIN_RULE: PruningRule = PruningRule::of_log(1 << 30);
/// Maximum number of chunks being read. Further requests are refused, and the peer retries.
const READS_MAX: usize = 8;
/// A request for rows may arrive this long, and two round trips, after the answer to their commits.
const CROSSING_TIME: Duration = Duration::from_millis(50);
/// Pause after reading a snapshot failed. Its peer then asks another node.
const FAILED_PAUSE: Duration = Duration::from_secs(5);

/// The state of the snapshot server.
pub(super) struct SnapshotServer {
    snapshot_files: Arc<dyn SnapshotFiles>,
    served: Option<ServedSnapshot>,
    /// The round of the snapshot that is being prepared. The log keeps the rows after it from the start.
    exporting_round: Option<Round>,
    /// Whether the old file is being deleted.
    is_deleting: bool,
    chunk_reads: usize,
    failed_at: Option<Instant>,
    reporter: Reporter,
}

#[derive(Debug)]
struct ServedSnapshot {
    export: ExportedSnapshot,
    exported_at: Instant,
    /// The peers that need this snapshot. At first, this is the one whose request created it.
    users: HashMap<PeerId, SnapshotUser>,
}

/// A peer that needs the snapshot, or the log rows after it.
#[derive(Clone, Copy, Debug)]
struct SnapshotUser {
    last_request: Instant,
    /// Whether the peer has applied the round of the snapshot.
    installed: bool,
}

impl SnapshotUser {
    fn new(last_request: Instant) -> Self {
        SnapshotUser { last_request, installed: false }
    }

    fn is_idle(self, now: Instant) -> bool {
        now >= self.last_request + if self.installed { IDLE_INSTALLED } else { IDLE }
    }
}

impl SnapshotServer {
    pub(super) fn new(snapshot_files: Arc<dyn SnapshotFiles>, reporter: Reporter) -> Self {
        SnapshotServer {
            snapshot_files,
            served: None,
            exporting_round: None,
            is_deleting: false,
            chunk_reads: 0,
            failed_at: None,
            reporter,
        }
    }

    /// The log must keep all rows after this round; `None` if no peer needs them.
    pub(super) fn retained_after(&self) -> Option<Round> {
        self.exporting_round.or(self.served.as_ref().map(|served| served.export.id.round))
    }

    /// Records how far a peer has applied the log.
    pub(super) fn on_applied(&mut self, peer: PeerId, applied: Round) {
        let Some(served) = &mut self.served else { return };
        let round = served.export.id.round;
        if let Some(user) = served.users.get_mut(&peer) {
            user.installed |= applied >= round;
        }
    }

    /// Answers a peer that catches up.
    pub(super) fn on_request(
        &mut self,
        now: Instant,
        context: &Arc<EpochContext>,
        peer: PeerId,
        request: SyncRequest,
        reply: Reply,
    ) {
        if let Some(user) = self.served.as_mut().and_then(|served| served.users.get_mut(&peer)) {
            user.last_request = now;
        }
        match request {
            SyncRequest::Rows { from, bytes_max } => {
                self.on_applied(peer, from.saturating_sub(1));
                let crossing = CROSSING_TIME + context.network.link(peer).round_trips(2);
                let under_way_from = context.deliveries().under_way_from(now, &peer, crossing);
                match under_way_from {
                    Some(end) if from < end => serve_rows(Arc::clone(context), peer, from..end, bytes_max, reply),
                    Some(_) if from <= context.decided() + 1 => answer_with(context, reply, SyncAnswer::UnderWay),
                    _ => serve_rows(Arc::clone(context), peer, from..Round::MAX, bytes_max, reply),
                }
            }
            SyncRequest::Snapshot { above } => answer_with(context, reply, self.offer(now, context, peer, above)),
            SyncRequest::Chunk { id, offset } => self.serve_chunk(context, id, offset, reply),
            SyncRequest::Release { id } => {
                if let Some(served) = self.served.as_mut().filter(|served| served.export.id == id) {
                    served.users.remove(&peer);
                }
                answer_with(context, reply, SyncAnswer::NoSnapshot);
            }
        }
    }

    /// Answers a request for a snapshot.
    fn offer(&mut self, now: Instant, context: &EpochContext, peer: PeerId, above: Round) -> SyncAnswer {
        match &mut self.served {
            Some(served) if served.export.id.round > above => {
                served.users.insert(peer, SnapshotUser::new(now));
                SyncAnswer::Snapshot(served.export.id)
            }
            // This peer needs a later snapshot. It is written once no other peer needs the current one.
            Some(served) => {
                served.users.remove(&peer);
                SyncAnswer::Preparing
            }
            None if self.failed_at.is_some_and(|failed_at| now < failed_at + FAILED_PAUSE) => SyncAnswer::NoSnapshot,
            None if self.exporting_round.is_some() || self.is_deleting => SyncAnswer::Preparing,
            None => self.export(context, peer, above),
        }
    }

    fn export(&mut self, context: &EpochContext, peer: PeerId, above: Round) -> SyncAnswer {
        let machine = context.replica.machine();
        // The sessions of a failed machine may be ahead of its rows.
        if machine.applied() <= above || machine.has_failed() {
            return SyncAnswer::NoSnapshot;
        }
        let state = machine.state();
        drop(machine);

        self.exporting_round = Some(state.applied());
        tracing::info!(round = state.applied(), "writing a snapshot for a peer that needs pruned log rows");
        let snapshot_files = Arc::clone(&self.snapshot_files);
        let export = async move {
            let source = tasks::spawn_blocking(move || state.into_archive_source()).await??;
            snapshot_files.limit_view(&source);
            tasks::spawn_in_background(move || snapshot_files.export(&source)).await?
        };
        self.reporter.spawn(async move { Report::Exported { peer, export: export.await } });
        SyncAnswer::Preparing
    }

    pub(super) fn on_exported(&mut self, now: Instant, peer: PeerId, export: Result<ExportedSnapshot>) {
        self.exporting_round = None;
        match export {
            Ok(export) => {
                self.failed_at = None;
                let users = HashMap::from_iter([(peer, SnapshotUser::new(now))]);
                self.served = Some(ServedSnapshot { export, exported_at: now, users });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot write a snapshot for a peer");
                self.failed_at = Some(now);
            }
        }
    }

    fn serve_chunk(&mut self, context: &Arc<EpochContext>, id: SnapshotId, offset: u64, reply: Reply) {
        let found = self.served.as_ref().filter(|served| served.export.id == id);
        let Some(served) = found else { return answer_with(context, reply, SyncAnswer::NoSnapshot) };
        let index = usize::try_from(offset / CHUNK_BYTES as u64).unwrap_or(usize::MAX);
        let Some(hash) = served.export.chunks.get(index).copied().filter(|_| offset.is_multiple_of(CHUNK_BYTES as u64))
        else {
            return answer_with(context, reply, SyncAnswer::NoSnapshot);
        };
        if self.chunk_reads >= READS_MAX {
            return reply.refuse("too many chunks are being read: retry later");
        }
        self.chunk_reads += 1;
        let length = usize::try_from(id.bytes - offset).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        let content = Arc::clone(&served.export.content);
        let context = Arc::clone(context);
        self.reporter.spawn(async move {
            let encoded = tasks::spawn_blocking(move || {
                context.config.memory.on_allocated(2 * length);
                let mut bytes = vec![0; length];
                content.read_at(offset, &mut bytes).map_err(|error| error.to_string())?;
                if *blake3::hash(&bytes).as_bytes() != hash {
                    return Err("a chunk of the snapshot has changed on disk: check the disk".to_owned());
                }
                let answer = context.envelope(SyncAnswer::Chunk { bytes: bytes.into(), hash });
                answer.encode().map_err(|error| error.to_string())
            });
            let bad = match encoded.await {
                Ok(Ok(bytes)) => {
                    reply.send(bytes);
                    None
                }
                Ok(Err(error)) => {
                    tracing::error!(error, "cannot serve the snapshot");
                    reply.refuse("cannot read this chunk");
                    Some(id)
                }
                Err(_) => Some(id),
            };
            Report::ChunkRead { bad }
        });
    }

    /// Handles the end of a read. If it failed, the snapshot is withdrawn, and a later request creates a new one.
    pub(super) fn on_chunk_read(&mut self, bad: Option<SnapshotId>) {
        self.chunk_reads = self.chunk_reads.saturating_sub(1);
        if bad.is_some() && self.served.as_ref().map(|served| served.export.id) == bad {
            self.failed_at = Some(Instant::now());
            self.withdraw();
        }
    }

    /// Withdraws the snapshot if no peer needs it any more, or if it exceeds its limits.
    pub(super) fn withdraw_if_unused(&mut self, now: Instant, context: &EpochContext, synced_by_all_round: Round) {
        let Some(served) = &mut self.served else { return };
        // A peer that caught up by other means does not report it. But then, every member's store has synced this
        // round.
        let is_synced_by_all = synced_by_all_round >= served.export.id.round;
        served.users.values_mut().for_each(|user| user.installed |= is_synced_by_all);
        served.users.retain(|_, user| !user.is_idle(now));
        let demand = Demand { recent_bytes: 0, needed_bytes: context.log.bytes_above(served.export.id.round) };
        let is_too_large = PIN_RULE.bytes_to_keep(demand, context.replica.free_bytes()) < demand.needed_bytes;
        if served.users.is_empty() || now > served.exported_at + PIN_TIME_MAX || is_too_large {
            tracing::info!(round = served.export.id.round, too_much = is_too_large, "deleting the snapshot for peers");
            self.withdraw();
        }
    }

    fn withdraw(&mut self) {
        let served = self.served.take();
        self.is_deleting = true;
        let snapshot_files = Arc::clone(&self.snapshot_files);
        self.reporter.spawn(async move {
            let withdrawn = tasks::spawn_blocking(move || {
                // Freeing the rows of a view takes milliseconds.
                drop(served);
                snapshot_files.withdraw()
            });
            let _ = withdrawn.await;
            Report::Withdrawn
        });
    }

    pub(super) fn on_withdrawn(&mut self) {
        self.is_deleting = false;
    }
}

/// Reads the rows on another thread: a page takes milliseconds, which would delay heartbeats.
fn serve_rows(context: Arc<EpochContext>, peer: PeerId, rounds: Range<Round>, bytes_max: u64, reply: Reply) {
    let from = rounds.start;
    let bytes_max = usize::try_from(bytes_max.min(FETCH_BYTES_MAX)).unwrap_or(0);
    drop(tasks::spawn_blocking(move || {
        let through = context.log.durable(Mirror::chosen);
        match context.log.read_chosen(from, bytes_max) {
            // The rows may include its removal, and later rounds.
            Ok(_) if !context.takes_part_in_log(&peer) => reply.refuse("this peer was removed during its request"),
            // The round is chosen, but its row was pruned or replaced by a snapshot.
            Ok(rows) if rows.is_empty() && (1..=through).contains(&from) => {
                answer_with(&context, reply, SyncAnswer::Compacted { through });
            }
            Ok(rows) => {
                context.config.memory.on_allocated(rows.iter().map(|row| row.entry.body.len()).sum());
                let rows = rows.into_iter().take_while(|row| row.round < rounds.end).collect();
                answer_with(&context, reply, SyncAnswer::Rows { rows, through });
            }
            Err(error) => tracing::warn!(%error, "cannot read chosen rows for a peer"),
        }
    }));
}
