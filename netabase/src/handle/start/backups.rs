//! The options of `start()` for scheduled backups.

use std::time::Duration;

use super::Start;
use crate::backup::{BackupPlace, Timetable};
use crate::schema::Schema;
#[cfg(doc)]
use crate::{Error, Netabase, Status, Tuning};

impl<S: Schema> Start<S> {
    /// Writes a [backup](Netabase::backup) to a folder or a [bucket](BackupPlace) at this interval, and keeps the newest `keep` ones. The
    /// first one is written at once. After a restart, the interval counts from the last backup there.
    ///
    /// A place that cannot be written does not stop the node: watch [`Status::backups`]. [`Netabase::restore`] takes the same place, and
    /// chooses the newest state. [The guide](crate::docs::backups) has the whole procedure.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use netabase::prelude::*;
    /// # #[derive(Clone, Debug, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// let hourly = Duration::from_secs(3_600);
    /// let db = Netabase::<Account>::start().backups("/backup/accounts", hourly, 48).await?;
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # The files
    /// In a folder, the node reads each file again and checks its hash and checksum. A bucket checks the hash of each request. Only then
    /// does the backup get its name, and the oldest one is deleted. So the place needs room for one more than you keep.
    ///
    /// ```text
    /// netabase-5c1f0e7a9b3d2c48-000017-2026-03-01T02-00-00Z.backup
    ///          series           number time in UTC
    /// ```
    ///
    /// Each node has its own *series* and touches no other file, so nodes can share a place. The folder `.series` says which
    /// series continues which, so copy it with the backups. A node begins a new series when it gets a new key, cluster or `eventual.redb`,
    /// as after a lost disk, or returns to an older version of an eventually consistent type. Delete an earlier series when you no longer
    /// need it.
    ///
    /// | Case | What the node does |
    /// | --- | --- |
    /// | it shuts down during a backup | waits up to 3 s, and then cancels the backup. The next start repeats it, and after a kill deletes the `.unfinished` file |
    /// | the folder is missing | creates it, also if its disk is not mounted. It creates no bucket |
    /// | the place is full, not writable or out of reach | keeps running, deletes no backup, and retries after 1 s, then less often, up to every 10 minutes |
    /// | the folder is on the disk of the data directory | logs a warning, and sets `is_on_data_disk`. A backup fails if it would leave less than 80 MiB |
    /// | it lags, or reaches no majority | writes and deletes no full backup, and reports a failure. `db.backup(path)` needs no majority |
    /// | the clock jumps | may write a backup early. It deletes by number, never by time |
    /// | a backup takes more than half the interval | pauses for as long as the backup took |
    ///
    /// The status, the metrics, the console, `netabase status` and the doctor show the age of the last backup, and a
    /// failure. In the status, a last backup that is older than two intervals and a minute counts as a failure. In a
    /// private network, the status has the age and a failure, and the console shows only a failure. A stopped node
    /// reports neither, so set an alert on that, too.
    ///
    /// # Errors
    /// Awaiting the start returns [`Error::Configuration`] if the interval is below a second, if `keep` is 0, if the path is empty, not
    /// UTF-8 or in the data directory, or if a URL is not that of a bucket.
    pub fn backups(mut self, place: impl Into<BackupPlace>, interval: Duration, keep: usize) -> Self {
        self.options.backups.timetable = Some(Timetable { place: place.into(), interval, keep });
        self
    }

    /// Also uploads what changes between the [`backups`](Self::backups), within 10 s or [`Tuning::backup_delay`]. So a lost machine loses
    /// only its last seconds, and a restore can choose [any time](crate::Restore::before) since the oldest kept backup.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use netabase::prelude::*;
    /// # #[derive(Clone, Debug, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// let daily = Duration::from_secs(86_400);
    /// let db = Netabase::<Account>::start().backups("s3://backups/accounts", daily, 30).continuous_backup().await?;
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// An *increment* has the agreed and the eventual rows that have changed. An idle node uploads none, and no write waits for one.
    /// [`Status::backups`] has the lag, which counts as a failure from two delays and a minute on.
    ///
    /// | Case | What the node does |
    /// | --- | --- |
    /// | the place is slow or out of reach | retries at least every 10 s. It keeps up to 256 MiB of increments, if its disk has 128 MiB more free |
    /// | they exceed that | drops the further changes, and writes an extra full backup when the place answers again |
    /// | it was killed, installs a snapshot, or gets a new schema or new recipients | writes an extra full backup. Until that is complete, a restore lacks the later writes |
    /// | the increments since the last full backup are as large as it, and have 8 MiB | writes an extra one, which keeps a restore short. A small increment counts as 16 KiB |
    /// | [`shutdown`](Netabase::shutdown) is called | waits up to 10 s for such a backup, and 10 s for the last increment. It logs an error if writes are missing then |
    /// | its latest objects were deleted, or a copy of its directory writes there, too | notices that within six delays of its next upload, and writes an extra full backup |
    /// | it is dropped without a shutdown | uploads nothing more |
    ///
    /// Extra backups do not count for `keep`. They and the increments are deleted when they are older than the oldest kept backup.
    ///
    /// # Errors
    /// Awaiting the start returns [`Error::Configuration`] without `backups`.
    pub fn continuous_backup(mut self) -> Self {
        self.options.backups.is_continuous = true;
        self
    }

    /// Restores the newest state from the place of the [`backups`](Self::backups) if the data directory is empty. So a single node in a
    /// container needs no volume. It needs [`continuous_backup`](Self::continuous_backup).
    ///
    /// If the place has no backup, the node starts without records. A directory with only an `identity.key` counts as empty. Each restore
    /// begins a new cluster, so clients need new invites.
    ///
    /// The node needs the place for itself, and **only one such node runs at a time**: stop the old container before you start the new
    /// one. For that, it reads a small object there twice per delay. After a kill, the next start waits one delay for an answer.
    ///
    /// If both run nevertheless, because the old one could not reach the place or both have their directories, each reports a failure in
    /// [`Status::backups`] within about a minute of the other's backup or its own next write. So does a node whose restore had
    /// [warnings](crate::Restored::warnings), until it restarts.
    ///
    /// The interval and `keep` also count the backups of its predecessors. It deletes such a series when all of it has expired and is two days
    /// old, unless that has writes from after it was replaced.
    ///
    /// Its [`shutdown`](Netabase::shutdown) returns [`Error::Storage`] if the last writes are not uploaded.
    ///
    /// # Errors
    /// Awaiting the start returns:
    /// - [`Error::Storage`] if the directory is empty, and the bucket cannot be reached or the folder does not exist.
    /// - [`Error::Configuration`] without `backups` and `continuous_backup`, with another store than redb, with other founders, `join`, `new_cluster` or the
    ///   `peers` of a cluster, or if it cannot read its own backups for lack of a `backup_identity`.
    /// - [`Error::Configuration`] if the directory is empty, and another such node runs.
    /// - The errors of [`Netabase::restore_with`].
    pub fn restore_if_empty(mut self) -> Self {
        self.options.backups.restores_itself = true;
        self
    }

    /// Lets [`restore_if_empty`](Self::restore_if_empty) read encrypted backups. Needs the cargo feature `age`.
    #[cfg(feature = "age")]
    pub fn backup_identity(mut self, identity: crate::backup::BackupIdentity) -> Self {
        self.options.backups.identity = Some(identity);
        self
    }
}
