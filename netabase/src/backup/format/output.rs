//! The file that takes a backup. Its writer can read it again, even if it is encrypted for others.

use std::io::BufWriter;
use std::path::Path;
use std::sync::Arc;

use crate::backup::encryption::{BackupEncryption, BackupIdentity, FileWriter, Recipients, decrypted};
use crate::error::Result;
use crate::storage::archive::RandomAccessFile;

pub(crate) struct BackupOutput {
    stored: RandomAccessFile,
    /// That of the caller, with a recipient for `identity`.
    pub(crate) encryption: BackupEncryption,
    identity: Option<BackupIdentity>,
}

impl BackupOutput {
    /// `stored` must be empty.
    pub(crate) fn new(stored: RandomAccessFile, encryption: &BackupEncryption) -> Self {
        let (recipients, identity) = encryption.0.as_ref().map(Recipients::with_throwaway).unzip();
        BackupOutput { stored, encryption: BackupEncryption(recipients), identity }
    }

    pub(crate) fn writer(&self) -> BufWriter<FileWriter> {
        let file = Arc::clone(&self.stored);
        // A plain backup comes in whole chunks.
        if self.identity.is_some() { FileWriter::buffered(file) } else { FileWriter::with_capacity(0, file) }
    }

    /// Returns the plain backup, as the finished file has it.
    pub(crate) fn read_again(&self, path: &Path) -> Result<RandomAccessFile> {
        decrypted(Arc::clone(&self.stored), path, self.identity.as_ref())
    }
}
