//! Encrypts backups for recipients of [age](https://age-encryption.org), which need not be able to read the files of any node.

#![cfg_attr(not(feature = "encryption"), allow(unreachable_pub, reason = "only that feature exports the type"))]

#[cfg(feature = "age")]
mod age_format;
#[cfg(not(feature = "age"))]
mod no_age;

use std::io::{self, BufWriter, Write};
use std::path::Path;

#[cfg(feature = "age")]
pub use self::age_format::BackupIdentity;
#[cfg(feature = "age")]
pub(crate) use self::age_format::{AgeWriter, Recipients};
#[cfg(not(feature = "age"))]
pub(crate) use self::no_age::{AgeWriter, BackupIdentity, Recipients};
use crate::error::{Error, KeyProblem, Result};
use crate::storage::archive::{CHUNK_BYTES, RandomAccessFile};
use crate::storage::{StoreError, read_start};

pub(crate) const AGE_MAGIC: &[u8] = b"age-encryption.org/";
const ARMOR_MAGIC: &[u8] = b"-----BEGIN AGE";
const SYNC_BYTES: u64 = 16 << 20;

/// Whether backups are encrypted, and for whom. Pass it to `backup_encryption` of a start, a `Store` or an `Inspector`.
#[derive(Clone, Debug, Default)]
pub struct BackupEncryption(pub(crate) Option<Recipients>);

impl BackupEncryption {
    /// Writes plain backups, also of encrypted files.
    #[must_use]
    pub fn none() -> Self {
        BackupEncryption(None)
    }

    /// Encrypts backups so that the identity of any of these recipients can read them, with a restore or with the program `age`. Each
    /// recipient is a public key, as `age-keygen` prints it. Needs the cargo feature `age`.
    ///
    /// ```
    /// use netabase::encryption::BackupEncryption;
    /// let encryption = BackupEncryption::recipients(["age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj"])?;
    /// # drop(encryption);
    /// # Ok::<(), netabase::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::Configuration`] if there is none, if one is invalid, or if they mix `age1pq…` with other keys. SSH keys, plugins and
    /// passphrases are not supported.
    #[cfg(feature = "age")]
    pub fn recipients(recipients: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self> {
        Recipients::parse(recipients).map(|recipients| BackupEncryption(Some(recipients)))
    }

    #[cfg(feature = "paxos")]
    pub(crate) fn encrypt(&self, plain: Vec<u8>) -> io::Result<Vec<u8>> {
        let Some(recipients) = &self.0 else { return Ok(plain) };
        let mut writer = recipients.encrypt(Vec::new())?;
        writer.write_all(&plain)?;
        Ok(writer.finish()?.0)
    }

    /// Returns a value that changes with the recipients.
    #[cfg(feature = "paxos")]
    pub(crate) fn fingerprint(&self) -> Option<[u8; 32]> {
        self.0.as_ref().map(Recipients::fingerprint)
    }
}

/// Returns the choice of the caller, or else plain backups for plain files. `None` if the caller must choose.
pub(crate) fn choose(chosen: Option<&BackupEncryption>, has_encrypted_files: bool) -> Option<BackupEncryption> {
    chosen.cloned().or_else(|| (!has_encrypted_files).then(BackupEncryption::none))
}

pub(crate) const MUST_CHOOSE: &str = "the files of the node are encrypted, but this backup would not be: set `backup_encryption` to \
    `BackupEncryption::recipients(..)` with the cargo feature `age`, or to `BackupEncryption::none()`. A command takes `--recipient` or `--plain`";

pub(crate) fn must_choose() -> Error {
    Error::InvalidCall { call: "backup", reason: MUST_CHOOSE.to_owned() }
}

/// Returns the contents of a backup, and decrypts them while they are read if age has encrypted it.
pub(crate) fn decrypted(
    file: RandomAccessFile,
    name: &Path,
    identity: Option<&BackupIdentity>,
) -> Result<RandomAccessFile> {
    let start = read_start(&*file).map_err(|error| StoreError::Io(error).into_error())?;
    if start.starts_with(ARMOR_MAGIC) {
        let reason = format!("`{}` has the text form of age: pass it through `age --decrypt` first", name.display());
        return Err(Error::InvalidCall { call: "backup", reason });
    }
    if !start.starts_with(AGE_MAGIC) {
        return Ok(file);
    }

    let missing = || {
        let remedy = "pass its identity with `backup_identity`, which needs the cargo feature `age`, or to a command with \
                      `--backup-identity-file`. `age --decrypt` also works";
        let reason = format!("the backup `{}` is encrypted: {remedy}", name.display());
        Error::EncryptionKey { problem: KeyProblem::Missing, reason }
    };
    identity.ok_or_else(missing)?.decrypt(file, name)
}

/// Writes a stream to an empty file.
pub(crate) struct FileWriter {
    file: RandomAccessFile,
    bytes: u64,
}

impl FileWriter {
    /// The file of a backup checks the free space only before large writes.
    pub(crate) fn buffered(file: RandomAccessFile) -> BufWriter<Self> {
        FileWriter::with_capacity(2 * CHUNK_BYTES, file)
    }

    pub(crate) fn with_capacity(buffer_bytes: usize, file: RandomAccessFile) -> BufWriter<Self> {
        BufWriter::with_capacity(buffer_bytes, FileWriter { file, bytes: 0 })
    }
}

impl Write for FileWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(self.bytes, bytes)?;
        self.bytes += bytes.len() as u64;
        // One sync at the end would keep the disk busy for seconds, and writes to the log would have to wait.
        if (self.bytes - bytes.len() as u64) / SYNC_BYTES < self.bytes / SYNC_BYTES {
            self.file.sync_data()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }
}
