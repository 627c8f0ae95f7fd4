//! Sends a backup to an admin while it is being written.
//!
//! Until all of it is written, the store cannot reuse any space. So the chunks for a slow client wait in a file, while the disk has room.
//!
//! Invariant: at most one backup runs, and it ends if its client releases it or stops reading.

use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc};

use super::managed_node::{Spool, WriteBackup};
use crate::cluster::client_message::ServerError;
use crate::tasks;
use crate::tasks::time::Instant;

/// How many chunks of 1 MiB wait in memory.
const CHUNKS_MAX: usize = 2;
/// How many wait in all. If a client is further behind, its backup fails.
const WAITING_MAX: usize = 1 << 20;
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The next bytes, `None` at the end, or why the backup has failed.
type Chunk = Result<Option<Waiting>, String>;

enum Waiting {
    InMemory { bytes: Bytes, _permit: OwnedSemaphorePermit },
    InFile { spool: Arc<dyn Spool>, at: u64, bytes: usize },
}

impl Waiting {
    fn in_file(spool: &Arc<dyn Spool>, bytes: &[u8]) -> io::Result<Waiting> {
        let at = spool.file().len()?;
        spool.file().write(at, bytes)?;
        Ok(Waiting::InFile { spool: Arc::clone(spool), at, bytes: bytes.len() })
    }

    fn read(self) -> io::Result<Bytes> {
        match self {
            Waiting::InMemory { bytes, .. } => Ok(bytes),
            Waiting::InFile { spool, at, bytes } => {
                let mut read = vec![0; bytes];
                spool.file().read(at, &mut read).map(|()| read.into())
            }
        }
    }
}

#[derive(Default)]
pub(super) struct BackupSender(Mutex<Option<RunningBackup>>);

struct RunningBackup {
    client: PeerId,
    chunks: mpsc::Receiver<Chunk>,
    last_read: Instant,
}

impl BackupSender {
    pub(super) fn begin(
        &self,
        client: PeerId,
        write: WriteBackup,
        spool: Option<Arc<dyn Spool>>,
    ) -> Result<(), ServerError> {
        let free = self.0.try_lock().ok().filter(|running| running.is_none());
        let mut running =
            free.ok_or_else(|| failed("the member is sending another backup: retry when that has ended"))?;
        let (sender, chunks) = mpsc::channel(WAITING_MAX);
        let memory = Arc::new(Semaphore::new(CHUNKS_MAX));
        drop(tasks::spawn_blocking(move || {
            let written = write(&mut ChunkSender { sender: sender.clone(), memory, spool });
            let _ = sender.try_send(written.map(|()| None));
        }));
        *running = Some(RunningBackup { client, chunks, last_read: Instant::now() });
        Ok(())
    }

    pub(super) async fn next_chunk(&self, client: PeerId) -> Result<Option<Bytes>, ServerError> {
        let interrupted = || failed("the backup was interrupted: start it again");
        let mut slot = self.0.lock().await;
        let mut running = slot.take_if(|running| running.client == client).ok_or_else(interrupted)?;
        let chunk = running.chunks.recv().await.ok_or_else(interrupted)?.map_err(failed)?;
        let Some(waiting) = chunk else { return Ok(None) };

        let bytes = tasks::spawn_blocking(|| waiting.read()).await?.map_err(|error| failed(error.to_string()))?;
        *slot = Some(RunningBackup { last_read: Instant::now(), ..running });
        Ok(Some(bytes))
    }

    /// Ends the backup of this client. If a request holds it, cancelling that request ends it.
    pub(super) fn end(&self, client: PeerId) {
        if let Ok(mut slot) = self.0.try_lock() {
            slot.take_if(|running| running.client == client);
        }
    }

    pub(super) fn expire(&self, now: Instant) {
        if let Ok(mut slot) = self.0.try_lock() {
            slot.take_if(|running| now >= running.last_read + IDLE_TIMEOUT);
        }
    }
}

fn failed(reason: impl Into<String>) -> ServerError {
    ServerError::Failed { reason: reason.into() }
}

/// Sends each write to the client as one chunk.
struct ChunkSender {
    sender: mpsc::Sender<Chunk>,
    memory: Arc<Semaphore>,
    spool: Option<Arc<dyn Spool>>,
}

impl Write for ChunkSender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let spool = self.spool.as_ref().filter(|spool| self.memory.available_permits() == 0 && spool.has_room());
        // The backup does not depend on the file: another program may have filled the disk just now.
        let waiting = match spool.and_then(|spool| Waiting::in_file(spool, bytes).ok()) {
            Some(waiting) => waiting,
            None => {
                let permit = futures::executor::block_on(Arc::clone(&self.memory).acquire_owned());
                Waiting::InMemory { bytes: Bytes::copy_from_slice(bytes), _permit: permit.map_err(io::Error::other)? }
            }
        };
        self.sender.try_send(Ok(Some(waiting))).map_err(|_| ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endless() -> WriteBackup {
        Box::new(|writer| (0_u64..).try_for_each(|_| writer.write_all(b"x")).map_err(|error| error.to_string()))
    }

    #[tokio::test]
    async fn a_backup_belongs_to_one_client_and_ends_when_that_stops_reading() {
        let (sender, one, other) = (BackupSender::default(), PeerId::random(), PeerId::random());
        sender.begin(one, endless(), None).unwrap();
        assert!(sender.begin(other, endless(), None).is_err() && sender.next_chunk(other).await.is_err());
        sender.expire(Instant::now());
        assert_eq!(sender.next_chunk(one).await, Ok(Some(Bytes::from_static(b"x"))));
        sender.expire(Instant::now() + IDLE_TIMEOUT);
        assert!(sender.next_chunk(one).await.is_err());
        sender.begin(other, endless(), None).unwrap();
    }
}
