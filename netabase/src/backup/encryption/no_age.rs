//! Takes the place of `age_format.rs` without the feature `age`. No recipient and no identity can exist then.

use std::convert::Infallible;
use std::io::{self, Write};
use std::marker::PhantomData;
use std::path::Path;

use crate::error::Result;
use crate::sealing::Encryption;
use crate::storage::archive::RandomAccessFile;

#[derive(Clone, Debug)]
pub(crate) struct Recipients(Infallible);

impl Recipients {
    pub(crate) fn with_throwaway(&self) -> (Recipients, BackupIdentity) {
        match self.0 {}
    }

    #[cfg(feature = "paxos")]
    pub(super) fn fingerprint(&self) -> [u8; 32] {
        match self.0 {}
    }

    pub(crate) fn temporary_encryption(&self) -> io::Result<Encryption> {
        match self.0 {}
    }

    pub(crate) fn encrypt<W: Write>(&self, _: W) -> io::Result<AgeWriter<W>> {
        match self.0 {}
    }
}

pub(crate) struct AgeWriter<W>(Infallible, PhantomData<W>);

impl<W: Write> AgeWriter<W> {
    pub(crate) fn write_all(&mut self, _: &[u8]) -> io::Result<()> {
        match self.0 {}
    }

    pub(crate) fn finish(self) -> io::Result<(W, u64)> {
        match self.0 {}
    }
}

#[derive(Clone, Debug)]
pub(crate) struct BackupIdentity(Infallible);

impl BackupIdentity {
    pub(super) fn decrypt(&self, _: RandomAccessFile, _: &Path) -> Result<RandomAccessFile> {
        match self.0 {}
    }
}
