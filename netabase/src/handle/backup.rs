//! Backups.

use std::io::Write;
use std::path::Path;

use super::Netabase;
use crate::backup::{
    self, BackupEncryption, BackupParts, BackupSource, NodeRecords as _, Restore, Restored, must_choose,
};
use crate::error::{Error, Result};
use crate::node::restore;
use crate::schema::{Catalog, Schema};
use crate::tasks;

/// A backup that was written. Returned by [`Netabase::backup`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Backup {
    /// The round of the backup: of the records on which the cluster agrees, it contains all writes up to this round, and
    /// no later ones. 0 in a private network, which has no rounds.
    pub round: u64,
    /// The size of the file or the stream in bytes.
    pub bytes: u64,
}

impl<S: Schema> Netabase<S> {
    /// Writes all records to a new file, while reads and writes continue.
    ///
    /// The backup contains every write of this handle that returned before the call. The records on which the cluster
    /// agrees are those of one round. The records with `consistency = "eventual"` are those that this node has: recent
    /// writes of other nodes may be missing. In a [private network](crate::Start::private_network), the backup contains
    /// only such records.
    ///
    /// The file is plain, unless the node has a [`backup_encryption`](crate::docs::encryption#backups). On Unix, only its owner can read it. It contains no keys, members or invites.
    ///
    /// The file gets its name only when it is complete and synced; until then, the name ends in `.unfinished`. The
    /// node's stores cannot reuse the space of replaced records during the backup, so they may grow. A backup needs
    /// no other space on the disk of the node, and works when that is full. It fails before its file takes the last
    /// 16 MiB of a disk, or the last eighth of the free space if that is less.
    ///
    /// ```
    /// use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, balance: i64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// let db = Netabase::<Account>::start().data_dir(directory.path().join("a")).await?;
    /// let receipt = db.put_record(Account { id: 1, balance: 10 }).await?;
    /// let backup = db.backup(directory.path().join("bank.backup")).await?;
    /// assert!(Some(backup.round) >= receipt.round());
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// Dropping the future stops the backup. A partial file never has this name.
    ///
    /// # Errors
    /// After an error, no file is left behind:
    /// - [`Error::InvalidCall`] if the file already exists, or if the node has an `encryption_key` and no `backup_encryption`.
    /// - [`Error::Storage`] if the file cannot be written, the records cannot be read, or the writes during the backup
    ///   would fill the disk of the node.
    /// - [`Error::Network`] if this node is new, and still fetches the eventually consistent records.
    /// - [`Error::InvalidCall`] on a client.
    /// - [`Error::ShutDown`], or the reason why the node has stopped.
    pub async fn backup(&self, path: impl AsRef<Path>) -> Result<Backup> {
        let path = path.as_ref().to_owned();
        let (round, bytes) = self
            .write_backup("backup", move |parts, encryption, should_continue| {
                backup::write(parts, &path, &encryption, should_continue)
            })
            .await?;
        Ok(Backup { round, bytes })
    }

    /// Streams a backup to a writer, such as the input of an uploader or a compressor, and needs no space on the disk. Flushes the
    /// writer and returns it. Otherwise the same as [`backup`](Self::backup).
    ///
    /// The writer is called on a thread that may block. While it blocks, a shutdown of the node waits.
    ///
    /// ```
    /// use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, balance: i64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// let db = Netabase::<Account>::start().data_dir(directory.path().join("a")).await?;
    /// let (backup, bytes) = db.backup_to(Vec::new()).await?;
    /// assert_eq!(backup.bytes, bytes.len() as u64);
    /// let backup = netabase::Restore::reader(std::io::Cursor::new(bytes));
    /// Netabase::<Account>::restore_with(backup, directory.path().join("b")).await?;
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// Dropping the future stops the backup. A restore refuses the part that was written.
    ///
    /// # Errors
    /// Those of [`backup`](Self::backup), and [`Error::Storage`] if the writer fails. Discard the part that was written.
    pub async fn backup_to<W: Write + Send + 'static>(&self, writer: W) -> Result<(Backup, W)> {
        let (round, (writer, bytes)) = self
            .write_backup("backup_to", |parts, encryption, should_continue| {
                backup::write_to(parts, writer, &encryption, should_continue, backup::stream_failed)
            })
            .await?;
        Ok((Backup { round, bytes }, writer))
    }

    /// Passes the records to `write`, on a thread that may block. Returns their round and its result.
    async fn write_backup<T: Send + 'static>(
        &self,
        call: &'static str,
        write: impl FnOnce(&BackupParts<BackupSource>, BackupEncryption, &dyn Fn() -> bool) -> Result<T> + Send + 'static,
    ) -> Result<(u64, T)> {
        self.origin.check_node(call)?;
        let encryption = self.backup_encryption.as_deref().cloned().ok_or_else(must_choose)?;
        let (origin, member) = (self.origin.clone(), self.origin.node("backup").ok());
        let parts = match &member {
            Some(member) => {
                member.first_sync().wait_briefly().await?;
                member.backup_parts()?
            }
            None => origin.as_private_node().ok_or(Error::ShutDown)?.backup_parts()?,
        };
        let round = parts.round();
        let (_caller, is_awaited) = tasks::caller();
        let written = tasks::spawn_blocking(move || {
            let is_open =
                || member.as_ref().map_or_else(|| origin.exchanged("backup").is_ok(), |member| member.is_open());
            write(&parts, encryption, &|| is_awaited() && is_open())
        });
        Ok((round, written.await??))
    }

    /// Creates a new data directory from a backup. [`Netabase::start`] then starts it as a new cluster of one.
    ///
    /// The new cluster has its own identity and id, so it can never be confused with the one in the backup. Other nodes
    /// join it with invites, and get all records from it.
    ///
    /// The backup of a node in a private network becomes a directory without a cluster. Start it with
    /// [`private_network`](crate::Start::private_network). If you use the key of the old network, the node exchanges its
    /// records with the other nodes there: records that were removed after the backup stay removed.
    ///
    /// It continues at the round of the backup. Calls with a [`request_id`](Self::request_id) before the backup are
    /// still known and are not done again. Records are stored with [`StoreKind::Redb`](crate::StoreKind::Redb).
    ///
    /// ```
    /// use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, balance: i64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let (data, backup) = (directory.path().join("a"), directory.path().join("bank.backup"));
    /// let db = Netabase::<Account>::start().data_dir(&data).await?;
    /// db.put_record(Account { id: 1, balance: 10 }).await?;
    /// db.backup(&backup).await?;
    /// db.shutdown().await?;
    ///
    /// let restored = directory.path().join("restored");
    /// Netabase::<Account>::restore(&backup, &restored).await?;
    /// let db = Netabase::<Account>::start().data_dir(&restored).await?;
    /// assert_eq!(db.get_record::<Account>(1).await?.map(|account| account.balance), Some(10));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// Generated keys and sequences [skip a million numbers](crate::docs::backups#lost-numbers), which the lost writes may have used.
    ///
    /// # From scheduled backups
    /// `backup` may also be their folder, or `s3://bucket/prefix`. The restore then [chooses the newest state](Restore::scheduled), and logs
    /// a warning if a part was missing or damaged.
    ///
    /// # From a `Store`
    /// `backup` may also be the path of a closed [`Store`](crate::store::Store) with any engine, or its backup. It stays unchanged.
    /// The node continues its generated numbers, expiry times, versions and migration steps. Its history begins empty.
    /// For records above 1 MiB, start all nodes with a higher [`Limits::record_bytes_max`](crate::Limits::record_bytes_max).
    ///
    /// # Cancel safety
    /// Dropping the future stops the restore and removes the directory, unless it is nearly complete. Until then, the
    /// directory stays locked.
    ///
    /// # Errors
    /// After an error, nothing is left of the new directory:
    /// - [`Error::Configuration`] if the directory exists and is not empty.
    /// - [`Error::InvalidCall`] if the file is not a backup, if a place has none or those of several databases, or if a `Store` has a record of 16 MiB or more, an unfinished upgrade, or
    ///   eventually consistent records of an earlier version.
    /// - [`Error::DataDirectory`] if a `Store` is open or damaged.
    /// - [`Error::SchemaMismatch`] if the backup was written with an incompatible schema.
    /// - [`Error::Storage`] if the backup is damaged, or a file cannot be read or written.
    pub async fn restore(backup: impl AsRef<Path>, data_dir: impl AsRef<Path>) -> Result<()> {
        Self::restore_with(Restore::file(backup), data_dir).await.map(drop)
    }

    /// Like [`restore`](Self::restore), with a [reader](Restore::reader), a [time](Restore::before), or the keys of an [encrypted](crate::docs::encryption#backups) backup or
    /// directory. Returns what it has restored.
    ///
    /// # Cancel safety
    /// As for [`restore`](Self::restore).
    ///
    /// # Errors
    /// Those of [`restore`](Self::restore), [`Error::Storage`] if a reader fails or ends early, and [`Error::EncryptionKey`] if the backup
    /// needs another identity or key.
    pub async fn restore_with(backup: Restore, data_dir: impl AsRef<Path>) -> Result<Restored> {
        let catalog = Catalog::of::<S>()?;
        restore(backup, data_dir.as_ref(), |_| Ok(catalog)).await
    }
}

#[cfg(test)]
mod tests;
