//! Serves snapshots to peers that need rows which the log no longer contains. There is one snapshot file, shared by all
//! peers.
//!
//! ```text
//! Snapshot ─▶ no file yet: copy the synced state ─▶ Preparing … ─▶ its id        Chunk ─▶ read a chunk ─▶ answer
//! ```
//!
//! Invariants:
//! - The log keeps the rows after the snapshot's round while a peer needs them, up to a limit in time and bytes.
//! - A chunk is sent only if its hash is still the one from when it was written.
//! - Copying and reading run on other threads, with few reads at a time.

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;

use super::ConsensusTask;
use super::answer::answer_with;
use super::report::Report;
use crate::collections::HashMap;
use crate::consensus::id::Round;
use crate::consensus::message::SyncAnswer;
use crate::consensus::snapshot_files::{CHUNK_BYTES, ExportedSnapshot};
use crate::error::Result;
use crate::machine::SnapshotId;
use crate::network::Reply;
use crate::tasks;
use crate::tasks::time::Instant;

/// A peer stops counting as a user of the snapshot after this long without a request; below, if it has already
/// installed it.
const IDLE: Duration = Duration::from_secs(60);
const IDLE_INSTALLED: Duration = Duration::from_secs(5);
/// Maximum time and size for which the log keeps rows for a snapshot, however slowly it is fetched.
const PIN_TIME_MAX: Duration = Duration::from_secs(2 * 60 * 60);
const PIN_BYTES_MAX: u64 = 1 << 30;
/// Maximum number of chunks being read. Further requests are refused, and the peer retries.
const READS_MAX: usize = 8;
/// Pause after writing the snapshot file failed, for example because the disk is full.
const FAILED_PAUSE: Duration = Duration::from_secs(5);

/// The state of the snapshot server.
#[derive(Debug, Default)]
pub(super) struct SnapshotServer {
    copy: Option<Copy>,
    /// The round of the file that is being written. The log keeps the rows after it from the start.
    making: Option<Round>,
    /// Whether the old file is being deleted.
    removing: bool,
    reads: usize,
    failed: Option<Instant>,
}

#[derive(Debug)]
struct Copy {
    export: ExportedSnapshot,
    made: Instant,
    /// The peers that need this snapshot. At first, this is the one whose request created it.
    users: HashMap<PeerId, SnapshotUser>,
}

/// A peer that needs the snapshot, or the log rows after it.
#[derive(Clone, Copy, Debug)]
struct SnapshotUser {
    heard: Instant,
    /// Whether the peer has applied the round of the snapshot.
    installed: bool,
}

impl SnapshotUser {
    fn new(heard: Instant) -> Self {
        SnapshotUser { heard, installed: false }
    }

    fn is_idle(self, now: Instant) -> bool {
        now >= self.heard + if self.installed { IDLE_INSTALLED } else { IDLE }
    }
}

impl SnapshotServer {
    /// The log must keep all rows after this round; `None` if no peer needs them.
    pub(super) fn retained_after(&self) -> Option<Round> {
        self.making.or(self.copy.as_ref().map(|copy| copy.export.id.round))
    }

    /// Records that the peer is still catching up.
    pub(super) fn touch(&mut self, peer: PeerId, now: Instant) {
        if let Some(user) = self.copy.as_mut().and_then(|copy| copy.users.get_mut(&peer)) {
            user.heard = now;
        }
    }

    /// Records how far a peer has applied the log.
    pub(super) fn on_applied(&mut self, peer: PeerId, applied: Round) {
        let Some(copy) = &mut self.copy else { return };
        let round = copy.export.id.round;
        if let Some(user) = copy.users.get_mut(&peer) {
            user.installed |= applied >= round;
        }
    }

    /// Records that a peer no longer needs the snapshot.
    pub(super) fn release(&mut self, peer: PeerId, id: SnapshotId) {
        if let Some(copy) = self.copy.as_mut().filter(|copy| copy.export.id == id) {
            copy.users.remove(&peer);
        }
    }
}

impl Drop for ConsensusTask {
    fn drop(&mut self) {
        // Long reads and writes of snapshots hold the files open: abort them.
        self.snapshot_files.close();
    }
}

impl ConsensusTask {
    /// Answers a request for a snapshot.
    pub(super) fn on_snapshot_wanted(&mut self, peer: PeerId, above: Round, reply: Reply) {
        let now = Instant::now();
        let answer = match &mut self.snapshot_server.copy {
            Some(copy) if copy.export.id.round > above => {
                copy.users.insert(peer, SnapshotUser::new(now));
                SyncAnswer::Snapshot(copy.export.id)
            }
            // This peer needs a later snapshot. It is written once no other peer needs the current one.
            Some(copy) => {
                copy.users.remove(&peer);
                SyncAnswer::Preparing
            }
            None if self.snapshot_server.making.is_some() || self.snapshot_server.removing => SyncAnswer::Preparing,
            None if self.snapshot_server.failed.is_some_and(|failed| now < failed + FAILED_PAUSE) => {
                SyncAnswer::NoSnapshot
            }
            None => self.export(peer, above),
        };
        answer_with(&self.context, reply, answer);
    }

    fn export(&mut self, peer: PeerId, above: Round) -> SyncAnswer {
        let state = self.context.replica.machine().durable_state();
        if state.round() <= above {
            return SyncAnswer::NoSnapshot;
        }
        self.snapshot_server.making = Some(state.round());
        tracing::info!(round = state.round(), "writing a snapshot for a peer that needs pruned log rows");
        let (snapshot_files, reports) = (Arc::clone(&self.snapshot_files), self.reports.clone());
        tasks::spawn_local(async move {
            let export = tasks::spawn_in_background(move || snapshot_files.export(&state)).await.and_then(|it| it);
            let _ = reports.send(Report::Exported { peer, export }).await;
        });
        SyncAnswer::Preparing
    }

    pub(super) fn on_exported(&mut self, now: Instant, peer: PeerId, export: Result<ExportedSnapshot>) {
        self.snapshot_server.making = None;
        match export {
            Ok(export) => {
                self.snapshot_server.failed = None;
                self.snapshot_server.copy =
                    Some(Copy { export, made: now, users: HashMap::from_iter([(peer, SnapshotUser::new(now))]) });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot write a snapshot for a peer");
                self.snapshot_server.failed = Some(now);
            }
        }
    }

    /// Answers a request for a chunk.
    pub(super) fn on_chunk_wanted(&mut self, id: SnapshotId, offset: u64, reply: Reply) {
        let found = self.snapshot_server.copy.as_ref().filter(|copy| copy.export.id == id);
        let Some(copy) = found else { return answer_with(&self.context, reply, SyncAnswer::NoSnapshot) };
        let index = usize::try_from(offset / CHUNK_BYTES as u64).unwrap_or(usize::MAX);
        let Some(hash) = copy.export.chunks.get(index).copied().filter(|_| offset.is_multiple_of(CHUNK_BYTES as u64))
        else {
            return answer_with(&self.context, reply, SyncAnswer::NoSnapshot);
        };
        if self.snapshot_server.reads >= READS_MAX {
            return reply.refuse("too many chunks are being read: retry later");
        }
        self.snapshot_server.reads += 1;
        let length = usize::try_from(id.bytes - offset).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        let (file, context, reports) = (Arc::clone(&copy.export.file), Arc::clone(&self.context), self.reports.clone());
        tasks::spawn_local(async move {
            let encoded = tasks::spawn_blocking(move || {
                let mut bytes = vec![0; length];
                file.read(offset, &mut bytes).map_err(|error| error.to_string())?;
                if *blake3::hash(&bytes).as_bytes() != hash {
                    return Err("a chunk of the snapshot file has changed on disk: check the disk".to_owned());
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
            let _ = reports.send(Report::ChunkRead { bad }).await;
        });
    }

    /// Handles the end of a read. If it failed, the file is deleted, and the next request creates a new one.
    pub(super) fn on_chunk_read(&mut self, bad: Option<SnapshotId>) {
        self.snapshot_server.reads = self.snapshot_server.reads.saturating_sub(1);
        if bad.is_some() && self.snapshot_server.copy.as_ref().map(|copy| copy.export.id) == bad {
            self.withdraw();
        }
    }

    /// Deletes the snapshot file if no peer needs it any more, or if it exceeds its limits.
    pub(super) fn end_serving(&mut self, now: Instant) {
        let Some(copy) = &mut self.snapshot_server.copy else { return };
        // A peer that caught up by other means does not report it. But then, every member's store has synced this
        // round.
        let held = self.held >= copy.export.id.round;
        copy.users.values_mut().for_each(|user| user.installed |= held);
        copy.users.retain(|_, user| !user.is_idle(now));
        let too_much = self.context.log.bytes_above(copy.export.id.round) > PIN_BYTES_MAX;
        if copy.users.is_empty() || now > copy.made + PIN_TIME_MAX || too_much {
            tracing::info!(round = copy.export.id.round, too_much, "deleting the snapshot for peers");
            self.withdraw();
        }
    }

    fn withdraw(&mut self) {
        self.snapshot_server.copy = None;
        self.snapshot_server.removing = true;
        let (snapshot_files, reports) = (Arc::clone(&self.snapshot_files), self.reports.clone());
        tasks::spawn_local(async move {
            let _ = tasks::spawn_blocking(move || snapshot_files.withdraw()).await;
            let _ = reports.send(Report::Withdrawn).await;
        });
    }

    pub(super) fn on_withdrawn(&mut self) {
        self.snapshot_server.removing = false;
    }
}
