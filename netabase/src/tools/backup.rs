//! Backups and restores without the record types. The files are those of `Netabase::backup`.

mod store_types;

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use libp2p::PeerId;

use super::Inspector;
use super::survey::Survey;
use crate::backup::{
    self, BackupContents, BackupEncryption, BackupOutput, BackupParts, BackupSource, BackupStream, OpenBackup,
    PartialBackup, Restore, Restored, choose, must_choose,
};
use crate::client::Shared;
use crate::cluster::tool_message::{BackupChunk, BeginBackup};
use crate::error::{Error, Result};
use crate::handle::Backup;
use crate::network::Identity;
use crate::node::{self, StoppedNode};
use crate::schema::{Catalog, codec};
use crate::storage::archive::{self, ArchiveError, FilePart, RandomAccessFile};
use crate::tasks;

impl Inspector {
    /// Returns an inspector that also backs up a directory whose records may lack acknowledged writes, as `--stale` does. Open the
    /// directory with [`open_as`](Self::open_as), so that the backup has the valid rounds of the log.
    #[must_use]
    pub fn allow_incomplete_backup(self) -> Self {
        Inspector { allows_incomplete_backup: true, ..self }
    }

    /// Returns an inspector whose backups have this encryption. Without this call they are plain, and a node with encrypted files refuses
    /// them. Needs the cargo feature `encryption`.
    #[cfg(feature = "encryption")]
    #[must_use]
    pub fn backup_encryption(self, encryption: BackupEncryption) -> Self {
        Inspector { backup_encryption: Some(encryption), ..self }
    }

    /// Writes a backup to a new file on this machine, as [`Netabase::backup`](crate::Netabase::backup) does. The node with the newest
    /// records sends it. Calls `progress` with the number of bytes that have arrived.
    ///
    /// The backup of a directory has each acknowledged write that its files contain. After a crash, that needs
    /// [`open_as`](Self::open_as).
    ///
    /// # Cancel safety
    /// Dropping the future stops the backup. A partial file never has this name.
    ///
    /// # Errors
    /// Those of that call, [`Error::InvalidCall`] on a running node, and [`Error::NotAuthorized`] on a client that is no admin.
    /// [`Error::DataDirectory`] if the
    /// backup of a directory may lack writes, because they are only in its log or a file is damaged.
    pub async fn backup(&self, path: impl AsRef<Path>, progress: impl Fn(u64)) -> Result<Backup> {
        let path = path.as_ref().to_owned();
        if let Some(node) = self.stopped() {
            let round = node.applied();
            let bytes = self
                .write_stopped(node, move |parts, encryption, is_awaited| {
                    backup::write(parts, &path, &encryption, is_awaited)
                })
                .await?;
            return Ok(Backup { round, bytes });
        }
        let client = self.client("backup")?;
        let unfinished = PartialBackup::create(&path)?;
        let output =
            BackupOutput::new(Arc::new(unfinished.open(&path)?), &self.backup_encryption.clone().unwrap_or_default());
        let failed = |error| backup::failed(&path, error);
        let (round, stream) =
            self.receive(client, output.writer(), output.encryption.clone(), failed, progress).await?;
        let finished = tasks::spawn_blocking(move || {
            let (_, bytes) = stream.finish().map_err(|error| backup::failed(&path, error))?;
            check(output.read_again(&path)?, &path)?;
            unfinished.finish(&path).map(|()| bytes)
        });
        Ok(Backup { round, bytes: finished.await?? })
    }

    /// Streams a backup to a writer, as [`Netabase::backup_to`](crate::Netabase::backup_to) does. Otherwise the same as
    /// [`backup`](Self::backup). A member ends the backup if the writer blocks for 30 seconds.
    ///
    /// # Cancel safety
    /// Dropping the future stops the backup. A restore refuses the part that was written.
    ///
    /// # Errors
    /// Those of [`backup`](Self::backup) and of [`Netabase::backup_to`](crate::Netabase::backup_to).
    pub async fn backup_to<W: Write + Send + 'static>(&self, writer: W, progress: impl Fn(u64)) -> Result<(Backup, W)> {
        let (round, (writer, bytes)) = if let Some(node) = self.stopped() {
            let round = node.applied();
            let write = |parts: &_, encryption: BackupEncryption, is_awaited: &dyn Fn() -> bool| {
                backup::write_to(parts, writer, &encryption, is_awaited, backup::stream_failed)
            };
            (round, self.write_stopped(node, write).await?)
        } else {
            let client = self.client("backup_to")?;
            let encryption = self.backup_encryption.clone().unwrap_or_default();
            let (round, stream) = self.receive(client, writer, encryption, backup::stream_failed, progress).await?;
            (round, tasks::spawn_blocking(move || stream.finish()).await?.map_err(backup::stream_failed)?)
        };
        Ok((Backup { round, bytes }, writer))
    }

    /// Checks that the records of a directory are complete, and passes them to `write`, on a thread that may block.
    async fn write_stopped<T: Send + 'static>(
        &self,
        node: Arc<StoppedNode>,
        write: impl FnOnce(&BackupParts<BackupSource>, BackupEncryption, &dyn Fn() -> bool) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        if node.directory.store_file.is_some() {
            let reason = "a closed `Store` needs no archive: copy it, or call `Store::backup` in its program".into();
            return Err(Error::InvalidCall { call: "backup", reason });
        }

        let encryption =
            choose(self.backup_encryption.as_ref(), node.directory.encryption.is_on()).ok_or_else(must_choose)?;
        let must_be_complete = !self.allows_incomplete_backup;
        let (_caller, is_awaited) = tasks::caller();
        let written = tasks::spawn_blocking(move || {
            if must_be_complete {
                node.check_backup_is_complete()?;
            }
            write(&node.backup_parts(), encryption, &is_awaited)
        });
        written.await?
    }

    /// Lets the member with the newest records write a backup. Returns its round, and the stream, which is not finished yet.
    async fn receive<W: Write + Send + 'static>(
        &self,
        client: &Shared,
        writer: W,
        encryption: BackupEncryption,
        failed: impl Fn(io::Error) -> Error,
        progress: impl Fn(u64),
    ) -> Result<(u64, BackupStream<W>)> {
        let member = Survey::of_client(client, self.connect_by).await?.best_member(None)?;
        let _running = RunningBackup { client, member };
        let request = BeginBackup { has_chosen_encryption: self.backup_encryption.is_some() };
        let round = client.ask_as_admin(member, request).await?;

        let begun = tasks::spawn_blocking(move || BackupStream::begin(writer, &encryption));
        let mut stream = begun.await?.map_err(&failed)?;
        let mut bytes = 0;
        while let Some(chunk) = client.ask_as_admin(member, BackupChunk {}).await? {
            bytes += chunk.len() as u64;
            let written = tasks::spawn_blocking(move || stream.write_all(&chunk).map(|()| stream));
            stream = written.await?.map_err(&failed)?;
            progress(bytes);
        }
        Ok((round, stream))
    }
}

/// Ends the backup at the member when it is dropped. The member sends only one at a time.
struct RunningBackup<'c> {
    client: &'c Shared,
    member: PeerId,
}

impl Drop for RunningBackup<'_> {
    fn drop(&mut self) {
        self.client.end_backup(self.member);
    }
}

/// Creates a new data directory from a backup, as [`Netabase::restore`](crate::Netabase::restore) does. The program compares its schema
/// with the stored one when it starts. A `Store` with eventually consistent records needs that call, which has their types.
///
/// # Cancel safety
/// Dropping the future stops the restore and removes the directory, unless it is nearly complete. Until then, the directory
/// stays locked.
///
/// # Errors
/// Those of that call.
pub async fn restore(backup: impl AsRef<Path>, data_dir: impl AsRef<Path>) -> Result<()> {
    restore_with(Restore::file(backup), data_dir).await.map(drop)
}

/// Like [`restore`], for a node that keeps its key apart from its directory. Start it with this
/// [`identity`](crate::Start::identity). It then admits the other nodes in its list of [`founders`](crate::Start::founders), which
/// start with empty directories.
///
/// # Cancel safety
/// As for [`restore`].
///
/// # Errors
/// Those of [`restore`].
pub async fn restore_as(backup: impl AsRef<Path>, data_dir: impl AsRef<Path>, identity: Identity) -> Result<()> {
    restore_with(Restore::file(backup).identity(identity), data_dir).await.map(drop)
}

/// Like [`restore`], with a reader, a time, or the keys of an encrypted backup or directory. Returns what it has restored.
///
/// # Cancel safety
/// As for [`restore`].
///
/// # Errors
/// Those of [`Netabase::restore_with`](crate::Netabase::restore_with).
pub async fn restore_with(backup: Restore, data_dir: impl AsRef<Path>) -> Result<Restored> {
    node::restore(backup, data_dir.as_ref(), catalog_of).await
}

fn catalog_of(OpenBackup { path, contents, .. }: &OpenBackup) -> Result<Catalog> {
    match contents {
        BackupContents::Store(file) => store_types::catalog_of(file, path),
        BackupContents::Archives(file) => check(Arc::clone(file), path),
    }
}

/// Reads the whole backup, and returns its schema if it is valid.
fn check(file: RandomAccessFile, path: &Path) -> Result<Catalog> {
    let descriptor = |part: FilePart| {
        let header = archive::check(&part, &|| true)?;
        codec::decode(&header.descriptor).map_err(|_| ArchiveError::Damaged("its schema cannot be decoded"))
    };
    let catalog = BackupParts::open(file).and_then(|BackupParts { replicated, eventual }| {
        Ok(Catalog::of_stores(replicated.map(descriptor).transpose()?, eventual.map(descriptor).transpose()?))
    });
    catalog.map_err(|error| backup::unusable(path, error))
}
