//! The file that takes a backup. age cannot return to the beginning of a file, so an encrypted one has the format of a stream.

use std::io::{self, BufWriter};
use std::path::Path;
use std::sync::Arc;

use super::stream::BackupStream;
use crate::backup::encryption::{BackupEncryption, BackupIdentity, FileWriter, decrypted};
use crate::error::Result;
use crate::storage::archive::RandomAccessFile;

pub(crate) struct BackupOutput {
    stored: RandomAccessFile,
    encrypted: Option<Encrypted>,
}

struct Encrypted {
    stream: Arc<BackupStream<BufWriter<FileWriter>>>,
    identity: BackupIdentity,
}

impl BackupOutput {
    /// `stored` must be empty.
    pub(crate) fn new(stored: RandomAccessFile, encryption: &BackupEncryption) -> Self {
        let encrypted = encryption.0.as_ref().map(|recipients| {
            let (recipients, identity) = recipients.with_throwaway();
            let writer = FileWriter::buffered(Arc::clone(&stored));
            Encrypted { stream: Arc::new(BackupStream::new(writer, BackupEncryption(Some(recipients)))), identity }
        });
        BackupOutput { stored, encrypted }
    }

    /// Returns the file for the writes of the plain backup.
    pub(crate) fn file(&self) -> RandomAccessFile {
        self.encrypted.as_ref().map_or_else(|| Arc::clone(&self.stored), |encrypted| encrypted.stream.clone())
    }

    /// Must follow the last write. Returns the length of the stored file.
    pub(crate) fn finish(&self) -> io::Result<u64> {
        if let Some(encrypted) = &self.encrypted {
            encrypted.stream.finish()?;
        }
        self.stored.len()
    }

    /// Returns the plain backup, as the finished file has it.
    pub(crate) fn read_again(&self, path: &Path) -> Result<RandomAccessFile> {
        decrypted(Arc::clone(&self.stored), path, self.encrypted.as_ref().map(|encrypted| &encrypted.identity))
    }
}
