//! The files that a node needs to serve and to install snapshots.
//!
//! ```text
//! snapshot.out     a copy of the state, which peers fetch; without room for it, they are served from a view
//! snapshot.part    a snapshot that is being received; snapshot.mark notes how much of it is synced
//! store.*.new      the store that is built from it
//! install          the marker: exists from the start of the installation until the log has recorded it (D8, D10)
//! ```
//!
//! Invariants:
//! - Every file except the marker can be removed at any time.
//! - The marker is durable before the store in use is changed, and is removed only after the log's transaction is
//!   durable.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::format_5;
use super::volume::{ReplacedStore, SnapshotFile, Volume};
use crate::backup::{has_room_for_copy, limit_view};
use crate::consensus::{ExportedSnapshot, Incoming, Installation, Outgoing, SnapshotError, SnapshotFiles};
use crate::directory::{Disk, LOW_WATER_BYTES};
use crate::error::{Error, ErrorInternal as _, Result, damaged_directory};
use crate::machine::{ArchiveSource, CHUNK_BYTES, Machine, Roster, RoundSource, SnapshotId, Versions};
use crate::network::ClusterId;
use crate::schema::{Catalog, Descriptor, codec};
use crate::storage::archive::{self, ArchiveError, ArchiveReader, IndexedArchive, RandomAccessFile, WrittenArchive};
use crate::storage::{Store, StoreError, StoreKind};

/// How often received data is synced. After a crash, this much may have to be fetched again.
const SYNC_BYTES: u64 = 16 << 20;
const PROGRESS_BYTES: usize = 8 + 32 + 8 + 8 + 32;

/// The snapshot files of one node.
#[derive(Debug)]
pub(super) struct NodeSnapshotFiles {
    volume: Arc<dyn Volume>,
    kind: StoreKind,
    catalog: Catalog,
    cluster: ClusterId,
    founders: Roster,
    closed: AtomicBool,
}

impl NodeSnapshotFiles {
    pub(super) fn new(
        volume: Arc<dyn Volume>,
        kind: StoreKind,
        catalog: Catalog,
        cluster: ClusterId,
        founders: Roster,
    ) -> Self {
        NodeSnapshotFiles { volume, kind, catalog, cluster, founders, closed: AtomicBool::new(false) }
    }

    fn is_open(&self) -> bool {
        !self.closed.load(Ordering::Relaxed)
    }

    fn open(&self, file: SnapshotFile) -> Result<RandomAccessFile> {
        self.volume.open_snapshot_file(file).map_err(StoreError::into_error)
    }

    /// Returns an empty file for a copy of the state, if the disk is likely to have room for one.
    fn begin_copy(&self) -> Option<RandomAccessFile> {
        let (store_bytes, _) = self.volume.file_bytes();
        if !has_room_for_copy(&*self.volume, store_bytes) {
            return None;
        }
        self.withdraw().and_then(|()| self.open(SnapshotFile::Outgoing)).ok()
    }

    /// Reads the whole file, and checks that it is the requested snapshot, of this cluster and with a schema that this
    /// node can read.
    fn check(&self, id: SnapshotId, file: &RandomAccessFile) -> Result<(), ArchiveError> {
        let mut hash = [0; 32];
        let length = file.len()?;
        if length != id.bytes || length < hash.len() as u64 {
            return Err(ArchiveError::Damaged("its length is wrong"));
        }
        file.read(length - hash.len() as u64, &mut hash)?;
        let header = archive::check(&**file, &|| self.is_open())?;
        if hash != id.hash || header.round != id.round {
            return Err(ArchiveError::Damaged("it is not the requested snapshot"));
        }
        if header.cluster != self.cluster.0 {
            return Err(ArchiveError::Foreign("it belongs to another cluster".into()));
        }
        let theirs: Descriptor = codec::decode(&header.descriptor)
            .map_err(|error| ArchiveError::Foreign(format!("its schema cannot be decoded: {error}")))?;
        self.catalog.descriptor().check(&theirs).map_err(|error| ArchiveError::Foreign(error.to_string()))
    }
}

impl SnapshotFiles for NodeSnapshotFiles {
    fn limit_view(&self, state: &ArchiveSource) {
        let disk: Arc<dyn Disk> = self.volume.clone();
        limit_view(&disk, state);
    }

    fn export(&self, state: &ArchiveSource) -> Result<ExportedSnapshot> {
        let mut copy = self.begin_copy();
        let mut copy_chunk = |at: u64, chunk: &[u8]| -> std::io::Result<()> {
            let Some(file) = &copy else { return Ok(()) };
            if !has_room_for_copy(&*self.volume, at) || archive::write_chunk(&**file, at, chunk).is_err() {
                copy = None;
                let _ = self.withdraw();
            }
            Ok(())
        };
        let archive = state.encode(&[], self.cluster.0, &mut copy_chunk, &|| self.is_open()).map_err(|error| {
            let _ = self.withdraw();
            error_of(error)
        })?;

        let WrittenArchive { id, chunks } = archive.written.clone();
        let content: Arc<dyn Outgoing> = match copy {
            Some(file) => Arc::new(file),
            None => Arc::new(archive),
        };
        Ok(ExportedSnapshot { id, chunks: chunks.into(), content })
    }

    fn withdraw(&self) -> Result<()> {
        self.volume.remove_snapshot_file(SnapshotFile::Outgoing)
    }

    fn receive(&self, id: SnapshotId) -> Result<Box<dyn Incoming>> {
        let progress = self.open(SnapshotFile::IncomingProgress)?;
        let received = read_progress(&progress).filter(|(of, _)| *of == id).map(|(_, received)| received);
        let received = received.filter(|_| self.volume.has_snapshot_file(SnapshotFile::Incoming));
        let (file, progress, received) = match received {
            Some(received) => {
                let file = self.open(SnapshotFile::Incoming)?;
                let here = file.len().map_err(disk_error)?.min(received);
                let whole = if here == id.bytes { here } else { here - here % CHUNK_BYTES as u64 };
                (file, progress, whole)
            }
            None => {
                // Windows may keep the name of a removed file until it is closed.
                drop(progress);
                // Remove the old notes first: they do not describe the data that is written next.
                self.volume.remove_snapshot_file(SnapshotFile::IncomingProgress)?;
                let progress = self.open(SnapshotFile::IncomingProgress)?;
                self.volume.remove_snapshot_file(SnapshotFile::Incoming)?;
                (self.open(SnapshotFile::Incoming)?, progress, 0)
            }
        };
        file.set_len(received).map_err(disk_error)?;
        Ok(Box::new(IncomingFile { id, file, progress, received, synced: received }))
    }

    fn lacks_room(&self, id: SnapshotId, received_bytes: u64) -> Option<u64> {
        // The store that is built from the snapshot needs the same space again.
        let needed = id.bytes.saturating_sub(received_bytes).saturating_add(id.bytes).saturating_add(LOW_WATER_BYTES);
        (self.volume.free_bytes()? < needed).then_some(needed)
    }

    fn discard(&self) -> Result<()> {
        self.volume.remove_snapshot_file(SnapshotFile::IncomingProgress)?;
        self.volume.remove_snapshot_file(SnapshotFile::Incoming)?;
        self.volume.remove_new_store()
    }

    fn build(&self, id: SnapshotId) -> Result<(), SnapshotError> {
        let file = self.open(SnapshotFile::Incoming).map_err(SnapshotError::Disk)?;
        // Check the file first: the peer may be malicious, or the disk may have returned wrong data.
        self.check(id, &file).map_err(unusable)?;
        let Some(engine) = self.volume.create_new_store(self.kind).map_err(SnapshotError::Disk)? else { return Ok(()) };
        let rows = ArchiveReader::begin(&*file).map_err(unusable)?;
        rows.into_engine(&*engine, RoundSource::Node.name().as_bytes(), &|| self.is_open()).map_err(unusable)?;
        let store = Store::open(engine).map_err(SnapshotError::Disk)?;
        let versions = Versions::load(&store.view()).map_err(SnapshotError::Disk)?;
        if versions.are_too_old_for(&self.catalog) {
            // The other nodes may convert these rows later, so a later snapshot may work. Nothing is installed yet, so
            // this node can wait.
            return Err(SnapshotError::TooEarly(
                "it contains records in a version that this program no longer reads".into(),
            ));
        }
        Ok(())
    }

    fn install(&self, installation: Installation) -> Result<Machine> {
        let marker = InstallationMarker { installation, kind: format!("{:?}", self.kind) };
        self.volume.write_marker(&marker.encode()?)?;
        self.volume.install_new_store(self.kind, installation.round, replaced_by(installation))?;
        let store = Store::open(self.volume.open_store(self.kind)?)?;
        let machine = Machine::open(store, self.catalog.clone(), self.founders.clone())?;
        if machine.applied() == installation.round {
            return Ok(machine);
        }
        Err(Error::Storage {
            reason: format!(
                "the installed store holds round {} instead of {}: check the disk",
                machine.applied(),
                installation.round
            ),
            source: None,
        })
    }

    fn finish(&self) -> Result<()> {
        finish(&*self.volume)
    }

    fn set_waits_for_space(&self, waits: bool) {
        self.volume.disk_full_policy().set_waits_for_space(waits);
    }

    fn close(&self) {
        self.volume.disk_full_policy().set_waits_for_space(false);
        self.closed.store(true, Ordering::Relaxed);
    }
}

impl Outgoing for RandomAccessFile {
    fn read_at(&self, offset: u64, out: &mut [u8]) -> Result<()> {
        self.read(offset, out).map_err(disk_error)
    }
}

impl Outgoing for IndexedArchive {
    fn read_at(&self, offset: u64, out: &mut [u8]) -> Result<()> {
        self.read(offset, out).map_err(error_of)
    }
}

/// A snapshot that is being received.
#[derive(Debug)]
struct IncomingFile {
    id: SnapshotId,
    file: RandomAccessFile,
    progress: RandomAccessFile,
    received: u64,
    synced: u64,
}

impl Incoming for IncomingFile {
    fn received(&self) -> u64 {
        self.received
    }

    fn append(&mut self, piece: &[u8]) -> Result<()> {
        archive::write(&*self.file, self.received, piece).map_err(disk_error)?;
        self.received += piece.len() as u64;
        if self.received - self.synced >= SYNC_BYTES || self.received >= self.id.bytes {
            self.file.sync_data().map_err(disk_error)?;
            // The data is synced, so this note is true whether or not it survives a crash.
            archive::write(&*self.progress, 0, &progress(self.id, self.received)).map_err(disk_error)?;
            self.progress.sync_data().map_err(disk_error)?;
            self.synced = self.received;
        }
        Ok(())
    }
}

fn progress(id: SnapshotId, received: u64) -> Vec<u8> {
    let mut progress = Vec::with_capacity(PROGRESS_BYTES);
    progress.extend_from_slice(&id.round.to_be_bytes());
    progress.extend_from_slice(&id.hash);
    progress.extend_from_slice(&id.bytes.to_be_bytes());
    progress.extend_from_slice(&received.to_be_bytes());
    let hash = blake3::hash(&progress);
    progress.extend_from_slice(hash.as_bytes());
    progress
}

fn read_progress(file: &RandomAccessFile) -> Option<(SnapshotId, u64)> {
    let mut bytes = [0; PROGRESS_BYTES];
    file.read(0, &mut bytes).ok()?;
    let number = |at: usize| bytes[at..].first_chunk().map(|bytes| u64::from_be_bytes(*bytes));
    let (round, length, received) = (number(0)?, number(40)?, number(48)?);
    let id = SnapshotId { round, hash: *bytes[8..].first_chunk()?, bytes: length };
    (progress(id, received) == bytes).then_some((id, received))
}

/// An installation that must be completed.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
struct InstallationMarker {
    installation: Installation,
    /// The name of the store's kind.
    kind: String,
}

impl InstallationMarker {
    /// Returns a checksum of the rest, and the rest.
    fn encode(&self) -> Result<Vec<u8>> {
        let body = codec::encode(self)
            .map_err(|error| Error::storage("the marker of a snapshot installation cannot be encoded", error))?;
        Ok([blake3::hash(&body).as_bytes().as_slice(), &body].concat())
    }

    fn decode(bytes: &[u8]) -> Result<Self> {
        let body = bytes.split_first_chunk::<32>().filter(|(hash, body)| blake3::hash(body).as_bytes() == *hash);
        let of_format_5 = |body| {
            format_5::decode_installation(body).map(|(installation, kind)| InstallationMarker { installation, kind })
        };
        body.and_then(|(_, body)| codec::decode(body).ok().or_else(|| of_format_5(body)))
            .ok_or_else(|| damaged_directory("its file `install` is damaged"))
    }
}

/// Runs at the start, before the store is opened. Completes an interrupted installation except for the log, and removes
/// files that are no longer needed. If this returns an installation, the log must first be brought to its round, and
/// then [`finish`] must be called.
pub(super) fn resume(volume: &dyn Volume, kind: StoreKind) -> Result<Option<Installation>> {
    volume.remove_snapshot_file(SnapshotFile::Outgoing)?;
    volume.remove_snapshot_file(SnapshotFile::Backup)?;
    let Some(marker) = volume.read_marker()? else {
        volume.remove_new_store()?;
        return Ok(None);
    };
    let InstallationMarker { installation, kind: of } = InstallationMarker::decode(&marker)?;
    if of != format!("{kind:?}") {
        return Err(Error::DataDirectory {
            reason: format!(
                "a snapshot is being installed in its store, of `StoreKind::{of}`, but it was opened with \
                 `StoreKind::{kind:?}`: start it with `StoreKind::{of}`"
            )
            .into(),
        });
    }
    volume.install_new_store(kind, installation.round, replaced_by(installation))?;
    Ok(Some(installation))
}

/// A snapshot contains everything that the replaced store held. Only a store with wrong records is kept, so that an
/// operator can examine it.
fn replaced_by(installation: Installation) -> ReplacedStore {
    if installation.rebuilds { ReplacedStore::Kept } else { ReplacedStore::Gone }
}

/// Ends an installation that the log has recorded.
pub(super) fn finish(volume: &dyn Volume) -> Result<()> {
    volume.remove_marker()?;
    volume.remove_snapshot_file(SnapshotFile::IncomingProgress)?;
    volume.remove_snapshot_file(SnapshotFile::Incoming)
}

fn unusable(error: ArchiveError) -> SnapshotError {
    match error {
        ArchiveError::Damaged(reason) => SnapshotError::Invalid(reason.into()),
        ArchiveError::Foreign(reason) => SnapshotError::Invalid(reason),
        other => SnapshotError::Disk(error_of(other)),
    }
}

fn error_of(error: ArchiveError) -> Error {
    match error {
        ArchiveError::Stopped => Error::ShutDown,
        ArchiveError::Disk(error) => disk_error(error),
        ArchiveError::Store(error) => error.into_error(),
        ArchiveError::Source(error) => error,
        ArchiveError::Damaged(_) | ArchiveError::Foreign(_) => {
            Error::Storage { reason: format!("a snapshot cannot be used: {error}"), source: None }
        }
    }
}

fn disk_error(error: std::io::Error) -> Error {
    crate::storage::StoreError::Io(error).into_error()
}

#[cfg(test)]
mod tests;
