//! What a caller can choose for a restore.

use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::backup_encryption::BackupIdentity;
use crate::network::Identity;
use crate::sealing::Encryption;
#[cfg(feature = "encryption")]
use crate::sealing::EncryptionKey;

/// A backup, and the keys for its restore. Pass it to [`Netabase::restore_with`](crate::Netabase::restore_with).
#[must_use = "pass this to `restore_with`"]
pub struct Restore {
    pub(super) source: RestoreSource,
    pub(super) identity: Option<Identity>,
    pub(super) encryption: Encryption,
    pub(super) backup_identity: Option<BackupIdentity>,
}

pub(super) enum RestoreSource {
    File(PathBuf),
    Reader(Box<dyn Read + Send>),
}

impl Restore {
    /// Reads this file, as [`Netabase::restore`](crate::Netabase::restore) does.
    pub fn file(backup: impl AsRef<Path>) -> Self {
        Restore::of(RestoreSource::File(backup.as_ref().to_owned()))
    }

    /// Reads this stream, as [`Netabase::restore_from`](crate::Netabase::restore_from) does.
    pub fn reader(backup: impl Read + Send + 'static) -> Self {
        Restore::of(RestoreSource::Reader(Box::new(backup)))
    }

    fn of(source: RestoreSource) -> Self {
        Restore { source, identity: None, encryption: Encryption::OFF, backup_identity: None }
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
