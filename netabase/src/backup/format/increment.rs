//! The format of an increment: the rows that were put or removed between two states of a node.
//!
//! ```text
//! magic 8 | format BE4 | bincode(Increment) | blake3 32 of everything before it
//! ```
//! It has the last value of each changed row. So it also applies to each state between those two, such as that of a full backup.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use redb::backends::InMemoryBackend;
use serde::{Deserialize, Serialize};

use super::BackupParts;
use crate::backup::encryption::{BackupEncryption, BackupIdentity, decrypted};
use crate::error::{Error, ErrorInternal as _, Result};
use crate::schema::codec;
use crate::storage::archive::{self, ArchiveError};
use crate::storage::{Sum, layout};

const MAGIC: &[u8; 8] = b"netaincr";
/// Must be raised with every change of the format above.
const FORMAT: u32 = 1;

pub(crate) type Increment = BackupParts<ChangedRows>;

/// The changes of one store, without its sessions and roster.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ChangedRows {
    pub(crate) before: StoreState,
    pub(crate) after: StoreState,
    /// In the order of their keys. `None` removes the row.
    pub(crate) rows: Vec<(Bytes, Option<Bytes>)>,
}

impl ChangedRows {
    /// Returns whether the rows continue the history. They then include its floor, also if that has not changed.
    pub(crate) fn has_history(&self) -> bool {
        self.rows.binary_search_by(|(key, _)| key.cmp(&layout::change_floor_key())).is_ok()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoreState {
    pub(crate) round: u64,
    /// The checksum that a full backup of this state has.
    pub(crate) sum: Sum,
    /// That of the descriptor and the versions, which a start can change without a round.
    pub(crate) schema_sum: Sum,
}

impl Increment {
    pub(crate) fn encode(&self, encryption: &BackupEncryption) -> Result<Bytes> {
        let mut bytes = [&MAGIC[..], &FORMAT.to_be_bytes()].concat();
        codec::encode_into(self, &mut bytes)
            .map_err(|error| Error::storage("an increment cannot be encoded", error))?;
        let hash = blake3::hash(&bytes);
        bytes.extend_from_slice(hash.as_bytes());

        let encrypted = encryption.encrypt(bytes);
        Ok(encrypted.map_err(|error| Error::storage("an increment cannot be encrypted", error))?.into())
    }

    /// Returns the input of [`decode`](Self::decode).
    pub(crate) fn decrypt(
        stored: &[u8],
        name: &Path,
        identity: Option<&BackupIdentity>,
    ) -> Result<Vec<u8>, ArchiveError> {
        let file = InMemoryBackend::new();
        archive::write(&file, 0, stored)?;
        let file = decrypted(Arc::new(file), name, identity)?;

        let mut plain = vec![0; file.len()? as usize];
        file.read(0, &mut plain)?;
        Ok(plain)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ArchiveError> {
        let is_intact = |(hashed, hash): &(&[u8], &[u8; blake3::OUT_LEN])| blake3::hash(hashed) == **hash;
        let (hashed, _) =
            bytes.split_last_chunk().filter(is_intact).ok_or(ArchiveError::Damaged("its hash is wrong"))?;
        let Some((format, body)) = hashed.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk) else {
            return Err(ArchiveError::Damaged("it is no increment"));
        };

        let format = u32::from_be_bytes(*format);
        if format != FORMAT {
            return Err(ArchiveError::Foreign(format!("its format is {format}, this version reads {FORMAT}")));
        }
        codec::decode(body).map_err(|_| ArchiveError::Damaged("it cannot be decoded"))
    }
}
