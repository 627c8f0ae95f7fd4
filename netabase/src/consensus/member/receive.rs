//! Fetches a snapshot from a peer, checks it, and builds a new store from it next to the one in use.
//!
//! ```text
//! ask ─▶ Preparing … ─▶ id ─▶ chunks, a few at a time ─▶ part file (synced regularly) ─▶ build ─▶ Report::BuiltSnapshot
//! ```
//!
//! Invariants:
//! - Memory is bounded by the number of chunks in flight.
//! - The chunks survive a broken connection and a restart, as long as a peer serves the same snapshot.
//! - The current store and the Paxos instance keep running until the new store is built.
//! - Only one snapshot is fetched at a time, and no log rows meanwhile (`fetch`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use libp2p::PeerId;

use crate::cluster::StallCause;
use crate::consensus::context::EpochContext;
use crate::consensus::id::Round;
use crate::consensus::message::{Envelope, SyncAnswer, SyncRequest};
use crate::consensus::snapshot_files::{CHUNK_BYTES, Incoming, SnapshotError, SnapshotFiles, is_next_chunk};
use crate::error::Error;
use crate::machine::SnapshotId;
use crate::network::Channel;
use crate::tasks;
use crate::tasks::time::Instant;

/// Chunks in flight.
const WINDOW: usize = 4;
/// Timeout of a request.
const ASK_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between requests to a peer that is still writing its snapshot file.
const PREPARING_PAUSE: Duration = Duration::from_millis(100);
/// Maximum time that a peer may take to write it.
const PREPARING_MAX: Duration = Duration::from_secs(30 * 60);
/// Retries with the same peer before the next one is asked: connections break and recover.
const TRIES: u32 = 5;
const TRY_PAUSE: Duration = Duration::from_millis(200);
/// Interval of requests during the build, which keep the peer from pruning the rows after the snapshot.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// A snapshot that was built into a store, which is not in use yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BuiltSnapshot {
    pub(crate) id: SnapshotId,
    /// The peer that keeps the log rows after the snapshot for this node.
    pub(super) from: PeerId,
}

/// A snapshot for which the disk of this node has no room.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shortage {
    id: SnapshotId,
    received_bytes: u64,
    needed_bytes: u64,
}

impl Shortage {
    pub(super) fn cause(self) -> StallCause {
        StallCause::NoRoom { needed_bytes: self.needed_bytes }
    }

    pub(super) fn persists(self, snapshot_files: &dyn SnapshotFiles) -> bool {
        snapshot_files.lacks_room(self.id, self.received_bytes).is_some()
    }
}

/// The reason why no snapshot could be fetched.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoSnapshotAvailable {
    #[error("no peer has a newer snapshot")]
    NoPeer,
    #[error("no peer has sent a whole, valid snapshot: check the logs and the free disk space of the other nodes")]
    Incomplete,
    #[error("this node {}: free some space", .0.cause())]
    NoRoom(Shortage),
    #[error("cannot store it: {0}")]
    Disk(Error),
}

/// The reason why a fetch from one peer failed.
enum FetchError {
    /// The peer has no snapshot, does not answer, or sent an invalid one.
    Peer(String),
    NoRoom(Shortage),
    Disk(Error),
    /// The snapshot is valid, but its rows have a version that this program no longer reads; contains the reason.
    TooEarly(String),
}

/// Fetches a snapshot of a round after `above` and builds a store from it. Asks the peers in this order.
pub(super) async fn receive(
    context: &EpochContext,
    snapshot_files: &Arc<dyn SnapshotFiles>,
    peers: &[PeerId],
    above: Round,
) -> Result<BuiltSnapshot, NoSnapshotAvailable> {
    let mut has_begun = false;
    let mut shortages = Vec::new();
    for &peer in peers {
        let mut source = SnapshotSource { context, snapshot_files, peer, above, has_begun: false };
        match source.fetch().await {
            Ok(received) => return Ok(received),
            Err(FetchError::NoRoom(shortage)) => {
                release(context, peer, shortage.id).await;
                // Another peer may have a shorter history, and so a smaller snapshot.
                shortages.push(shortage);
            }
            Err(FetchError::Disk(error)) => return Err(NoSnapshotAvailable::Disk(error)),
            Err(FetchError::Peer(reason) | FetchError::TooEarly(reason)) => {
                tracing::info!(%peer, reason, "no usable snapshot from this peer");
                has_begun |= source.has_begun;
            }
        }
    }

    if has_begun {
        return Err(NoSnapshotAvailable::Incomplete);
    }
    let least = shortages.into_iter().min_by_key(|shortage| shortage.needed_bytes);
    Err(least.map_or(NoSnapshotAvailable::NoPeer, NoSnapshotAvailable::NoRoom))
}

/// Tells the peer that this node no longer needs its snapshot. Otherwise the peer notices after a timeout.
pub(super) async fn release(context: &EpochContext, peer: PeerId, id: SnapshotId) {
    if let Ok(payload) = context.envelope(SyncRequest::Release { id }).encode() {
        let _ = context.network.request(peer, Channel::Sync, payload, ASK_TIMEOUT).await;
    }
}

/// One peer, and the snapshot that is wanted.
struct SnapshotSource<'a> {
    context: &'a EpochContext,
    snapshot_files: &'a Arc<dyn SnapshotFiles>,
    peer: PeerId,
    above: Round,
    /// Whether this node has asked the peer for chunks.
    has_begun: bool,
}

impl SnapshotSource<'_> {
    async fn fetch(&mut self) -> Result<BuiltSnapshot, FetchError> {
        let mut tries = 0;
        loop {
            let id = self.offered().await?;
            let snapshot_files = Arc::clone(self.snapshot_files);
            let incoming = blocking(move || snapshot_files.receive(id)).await?.map_err(FetchError::Disk)?;
            let before = incoming.received();
            if let Some(needed_bytes) = self.snapshot_files.lacks_room(id, before) {
                return Err(FetchError::NoRoom(Shortage { id, received_bytes: before, needed_bytes }));
            }

            tracing::info!(peer = %self.peer, round = id.round, bytes = id.bytes, received_bytes = before, "fetching a snapshot");
            self.has_begun = true;
            match self.fetch_chunks(id, incoming).await {
                Ok(()) => match self.build(id).await {
                    Err(FetchError::TooEarly(reason)) => {
                        tracing::info!(peer = %self.peer, round = id.round, reason, "waiting for a later snapshot");
                        self.above = id.round;
                    }
                    built => return built,
                },
                // The same peer may still have the rest of the file.
                Err((FetchError::Peer(reason), received_bytes)) => {
                    tries = if received_bytes > before { 1 } else { tries + 1 };
                    if tries > TRIES {
                        return Err(FetchError::Peer(reason));
                    }
                    tracing::debug!(peer = %self.peer, reason, received_bytes, "resuming the fetch of a snapshot");
                    tokio::time::sleep(TRY_PAUSE * tries).await;
                }
                Err((ended, _)) => return Err(ended),
            }
        }
    }

    /// Waits until the peer has a snapshot, and returns its id.
    async fn offered(&self) -> Result<SnapshotId, FetchError> {
        let deadline = Instant::now() + PREPARING_MAX;
        let mut tries = 0;
        while Instant::now() < deadline {
            match self.request(SyncRequest::Snapshot { above: self.above }).await {
                Ok(SyncAnswer::Snapshot(id)) if id.round > self.above => return Ok(id),
                Ok(SyncAnswer::Preparing) => tokio::time::sleep(PREPARING_PAUSE).await,
                Ok(_) => return Err(FetchError::Peer("it has no later snapshot".into())),
                Err(reason) => {
                    tries += 1;
                    if tries > TRIES {
                        return Err(FetchError::Peer(reason));
                    }
                    tokio::time::sleep(TRY_PAUSE * tries).await;
                }
            }
        }
        Err(FetchError::Peer("it did not prepare a snapshot in time".into()))
    }

    /// Fetches the missing chunks in order. An error includes the number of bytes received so far.
    async fn fetch_chunks(&self, id: SnapshotId, mut incoming: Box<dyn Incoming>) -> Result<(), (FetchError, u64)> {
        let mut next = incoming.received();
        let mut in_flight: VecDeque<BoxFuture<'_, Result<SyncAnswer, String>>> = VecDeque::new();
        while incoming.received() < id.bytes {
            while in_flight.len() < WINDOW && next < id.bytes {
                // `request` sends immediately, so these requests are in flight together.
                in_flight.push_back(self.request(SyncRequest::Chunk { id, offset: next }));
                next += CHUNK_BYTES as u64;
            }
            let received_bytes = incoming.received();
            let Some(answer) = in_flight.pop_front() else { break };
            let (bytes, hash) = match answer.await {
                Ok(SyncAnswer::Chunk { bytes, hash }) => (bytes, hash),
                Ok(_) => return Err((FetchError::Peer("it no longer has this snapshot".into()), received_bytes)),
                Err(reason) => return Err((FetchError::Peer(reason), received_bytes)),
            };
            let taken = blocking(move || {
                if !is_next_chunk(id, received_bytes, &bytes, &hash) {
                    return Err(FetchError::Peer("a chunk does not match its hash or length".into()));
                }
                incoming.append(&bytes).map_err(FetchError::Disk)?;
                Ok(incoming)
            });
            incoming = taken.await.and_then(|taken| taken).map_err(|ended| (ended, received_bytes))?;
        }
        Ok(())
    }

    async fn build(&self, id: SnapshotId) -> Result<BuiltSnapshot, FetchError> {
        let snapshot_files = Arc::clone(self.snapshot_files);
        let mut building = std::pin::pin!(tasks::spawn_in_background(move || snapshot_files.build(id)));
        let built = loop {
            tokio::select! {
                biased;
                built = &mut building => break built.map_err(FetchError::Disk)?,
                () = tokio::time::sleep(KEEP_ALIVE_INTERVAL) => drop(self.request(SyncRequest::Snapshot { above: self.above }).await),
            }
        };
        match built {
            Ok(()) => Ok(BuiltSnapshot { id, from: self.peer }),
            Err(SnapshotError::Disk(error)) => Err(FetchError::Disk(error)),
            Err(SnapshotError::Invalid(reason)) => {
                tracing::error!(peer = %self.peer, round = id.round, reason, "discarding an invalid snapshot");
                self.discard().await?;
                Err(FetchError::Peer(reason))
            }
            Err(SnapshotError::TooEarly(reason)) => {
                self.discard().await?;
                Err(FetchError::TooEarly(reason))
            }
        }
    }

    async fn discard(&self) -> Result<(), FetchError> {
        let snapshot_files = Arc::clone(self.snapshot_files);
        blocking(move || snapshot_files.discard()).await?.map_err(FetchError::Disk)
    }

    fn request(&self, request: SyncRequest) -> BoxFuture<'static, Result<SyncAnswer, String>> {
        let payload = match self.context.envelope(request).encode() {
            Ok(payload) => payload,
            Err(error) => return Box::pin(std::future::ready(Err(error.to_string()))),
        };
        let cluster = self.context.config.cluster;
        let answer = self.context.network.request_until_silent(self.peer, Channel::Sync, payload, ASK_TIMEOUT);
        Box::pin(async move {
            let answer = answer.await.map_err(|error| error.to_string())?;
            let decoded = blocking(move || Envelope::<SyncAnswer>::decode(&answer)).await;
            match decoded {
                Ok(Ok(envelope)) if envelope.cluster == cluster => Ok(envelope.body),
                _ => Err("its answer is invalid".into()),
            }
        })
    }
}

/// Runs a long operation on another thread.
async fn blocking<T: Send + 'static>(call: impl FnOnce() -> T + Send + 'static) -> Result<T, FetchError> {
    // This fails only if the call panicked or the node is stopping.
    tasks::spawn_blocking(call).await.map_err(FetchError::Disk)
}
