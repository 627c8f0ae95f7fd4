//! The file of a journal. An encrypted one has a head, and seals the payload of each group.
//!
//! The checksums of the sectors cover the sealed bytes. So a torn group still differs from a damaged one.

use std::borrow::Cow;
use std::io;
use std::ops::Deref;
use std::sync::Arc;

use redb::StorageBackend;

use super::RING_BYTES;
use super::sector::Label;
use crate::sealing::{Cipher, Encryption};
use crate::storage::StoreError;
use crate::storage::archive::RandomAccessFile;
use crate::storage::sealed::HeadedFile;

/// Dereferences to the sectors. Cheap to clone.
#[derive(Clone, Debug)]
pub struct JournalFile {
    sectors: RandomAccessFile,
    cipher: Option<Cipher>,
}

impl JournalFile {
    /// With a damaged head, the file is empty. That is damage only if its database needs it.
    pub fn open(stored: RandomAccessFile, encryption: &Encryption) -> Result<Self, StoreError> {
        Ok(match HeadedFile::open(&stored, encryption)? {
            Some(headed) => JournalFile { cipher: Some(headed.cipher().clone()), sectors: Arc::new(headed) },
            None => JournalFile { sectors: stored, cipher: None },
        })
    }

    /// Returns all sectors.
    pub fn read_ring(&self) -> io::Result<Vec<u8>> {
        let file_bytes = self.len()?.min(RING_BYTES as u64);
        let mut bytes = vec![0; file_bytes as usize];
        self.read(0, &mut bytes)?;
        Ok(bytes)
    }

    /// Returns the payload as it is stored in the group with this label.
    pub(super) fn seal<'p>(&self, label: Label, payload: &'p [u8]) -> io::Result<Cow<'p, [u8]>> {
        let Some(cipher) = &self.cipher else { return Ok(Cow::Borrowed(payload)) };
        let mut sealed = Vec::new();
        cipher.seal(&associated(label), payload, &mut sealed)?;
        Ok(Cow::Owned(sealed))
    }

    pub(super) fn unseal<'p>(&self, label: Label, stored: &'p mut [u8]) -> Option<&'p [u8]> {
        match &self.cipher {
            Some(cipher) => cipher.open(&associated(label), stored),
            None => Some(stored),
        }
    }
}

/// Binds a group to its journal, its generation and its place.
fn associated(label: Label) -> Vec<u8> {
    [label.id, label.generation, label.start as u64].map(u64::to_be_bytes).concat()
}

impl Deref for JournalFile {
    type Target = dyn StorageBackend;

    fn deref(&self) -> &Self::Target {
        &*self.sectors
    }
}

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use redb::backends::InMemoryBackend;

    use super::*;
    use crate::sealing::EncryptionKey;

    #[test]
    fn a_group_opens_only_in_its_journal_its_generation_and_its_place() {
        let file = JournalFile::open(Arc::new(InMemoryBackend::new()), &EncryptionKey::from([1; 32]).into()).unwrap();
        let label = Label { id: 1, generation: 2, start: 512, payload_bytes: 4 };
        let sealed = file.seal(label, b"rows").unwrap();

        assert_eq!(file.unseal(label, &mut sealed.to_vec()), Some(&b"rows"[..]));
        for other in [Label { id: 2, ..label }, Label { generation: 3, ..label }, Label { start: 0, ..label }] {
            assert_eq!(file.unseal(other, &mut sealed.to_vec()), None);
        }
    }
}
