//! What a caller can choose for a restore.

use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::numbers::LaterWrites;
use super::store_file::StoreFile;
use crate::backup::encryption::BackupIdentity;
use crate::backup::place::{BackupPlace, Name, Wanted, is_url};
use crate::network::Identity;
use crate::sealing::Encryption;
#[cfg(feature = "encryption")]
use crate::sealing::EncryptionKey;

/// A backup, and the keys for its restore. Pass it to [`Netabase::restore_with`](crate::Netabase::restore_with).
#[must_use = "pass this to `restore_with`"]
pub struct Restore {
    pub(crate) source: RestoreSource,
    pub(crate) wanted: Wanted,
    pub(crate) later_writes: LaterWrites,
    pub(crate) identity: Option<Identity>,
    pub(crate) encryption: Encryption,
    pub(crate) backup_identity: Option<BackupIdentity>,
    /// Whether the directory may already have the key of its node.
    pub(crate) keeps_key: bool,
}

pub(crate) enum RestoreSource {
    File(PathBuf),
    Reader(Box<dyn Read + Send>),
    Scheduled(BackupPlace),
    /// One full backup in a bucket.
    Object(BackupPlace, Name),
}

impl RestoreSource {
    /// Finds out what a path is. May block.
    pub(super) fn resolve(self) -> Self {
        let RestoreSource::File(path) = self else { return self };
        if is_url(&path) {
            let object = path.to_str().and_then(|url| url.rsplit_once('/'));
            return match object.and_then(|(place, name)| Some((place, Name::parse(name).filter(Name::is_full)?))) {
                Some((place, name)) => RestoreSource::Object(place.into(), name),
                None => RestoreSource::Scheduled(path.into()),
            };
        }
        if path.is_dir() && !StoreFile::is_at(&path) {
            RestoreSource::Scheduled(path.into())
        } else {
            RestoreSource::File(path)
        }
    }
}

impl Restore {
    /// Reads this file, folder or URL, as [`Netabase::restore`](crate::Netabase::restore) does.
    pub fn file(backup: impl AsRef<Path>) -> Self {
        Restore::of(RestoreSource::File(backup.as_ref().to_owned()))
    }

    /// Reads this stream, on a thread that may block. It may come from [`backup`](crate::Netabase::backup) or from
    /// [`backup_to`](crate::Netabase::backup_to).
    ///
    /// The directory has a copy of the backup until the restore ends, so its disk needs that much more space. A reader that blocks delays
    /// the end of a cancelled restore.
    pub fn reader(backup: impl Read + Send + 'static) -> Self {
        Restore::of(RestoreSource::Reader(Box::new(backup)))
    }

    /// Reads the newest complete state in the folder or the bucket of [scheduled backups](crate::Start::backups).
    ///
    /// If a part is missing or damaged, it restores the last state before that, and says so in [`Restored::warnings`](crate::Restored::warnings).
    /// With increments, the [history](crate::docs::storage#the-history) begins empty, unless their node had `restore_if_empty`. The disk needs room for a copy of what is downloaded.
    ///
    /// ```no_run
    /// # use std::time::{Duration, SystemTime};
    /// # use netabase::prelude::*;
    /// # #[derive(Clone, Debug, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// let mistake = SystemTime::now() - Duration::from_secs(600);
    /// let backup = netabase::Restore::scheduled("s3://backups/accounts").before(mistake);
    /// let restored = Netabase::<Account>::restore_with(backup, "/var/lib/accounts").await?;
    /// println!("{:?} as of {:?}", restored.records, restored.time);
    /// # Ok(())
    /// # }
    /// ```
    pub fn scheduled(place: impl Into<BackupPlace>) -> Self {
        Restore::of(RestoreSource::Scheduled(place.into()))
    }

    fn of(source: RestoreSource) -> Self {
        Restore {
            source,
            wanted: Wanted::default(),
            later_writes: LaterWrites::Possible,
            identity: None,
            encryption: Encryption::OFF,
            backup_identity: None,
            keeps_key: false,
        }
    }

    /// Chooses the last state of scheduled backups that has no write from this time on, by the clock of their node. It may also lack the
    /// writes of up to one interval before, or with a continuous backup those of one delay.
    pub fn before(mut self, time: SystemTime) -> Self {
        self.wanted.before = Some(time);
        self
    }

    /// Chooses among the scheduled backups of one node only. The id is in the names of their files. A restore asks for it if the place
    /// has several databases, as after a node has lost its disk and started empty.
    pub fn series(mut self, id: impl Into<String>) -> Self {
        self.wanted.series = Some(id.into());
        self
    }

    /// States that the node has written nothing after this backup, as in a move to another machine. Generated keys and sequences then
    /// continue without a gap. By default, they [skip a million numbers](crate::docs::backups#lost-numbers), which lost writes may have used.
    pub fn continue_numbers(mut self) -> Self {
        self.later_writes = LaterWrites::None;
        self
    }

    /// Gives the directory to a node that keeps its key apart from it, and starts with this [`identity`](crate::Start::identity). By
    /// default, the directory gets a new key.
    pub fn identity(mut self, identity: impl Into<Identity>) -> Self {
        self.identity = Some(identity.into());
        self
    }

    /// Encrypts the new directory. If the source is an encrypted `Store`, it must have this key, or its previous one. Needs the cargo
    /// feature `encryption`.
    #[cfg(feature = "encryption")]
    pub fn encryption_key(mut self, key: impl Into<EncryptionKey>) -> Self {
        self.encryption = key.into().into();
        self
    }

    /// Reads a backup that is encrypted for this identity. A plain one is also accepted. The new directory is encrypted only with an
    /// [`encryption_key`](Self::encryption_key). Needs the cargo feature `age`.
    #[cfg(feature = "age")]
    pub fn backup_identity(mut self, identity: BackupIdentity) -> Self {
        self.backup_identity = Some(identity);
        self
    }
}

impl fmt::Debug for Restore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Restore").finish_non_exhaustive()
    }
}
