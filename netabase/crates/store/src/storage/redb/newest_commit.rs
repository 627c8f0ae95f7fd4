//! Keeps one changed bit from undoing the last commit of a redb file.
//!
//! The header has two commits, and a byte of flags that selects one of them. No checksum covers that byte. The offsets are those
//! of redb's file format 3.

use crate::sealing::Encryption;
use crate::storage::archive::RandomAccessFile;
use crate::storage::read_only::CHECKED_BYTES_MAX;
use crate::storage::{Contents, StoreError};

const HEADER_BYTES: usize = 320;
const MAGIC: &[u8] = b"redb";
const FLAGS_AT: usize = 9;
const SELECTS_SECOND: u8 = 1;
const NEEDS_RECOVERY: u8 = 2;
const IS_TWO_PHASE: u8 = 4;
const VERSION_OF_REDB: u8 = 3;
const VERSIONS_AT: [usize; 2] = [64, 192];
const TRANSACTION_IDS_AT: [usize; 2] = [168, 296];

/// If the flags select the older commit, makes redb check the newer one and use it if it is complete. A crash between the two
/// phases of a commit looks the same, and then either commit is right. No database may have the file open.
pub fn prefer_newest_commit(stored: RandomAccessFile, encryption: &Encryption) -> Result<(), StoreError> {
    let file = Contents::open(stored, encryption)?.file;
    // redb then reads the whole file.
    if !(HEADER_BYTES as u64..=CHECKED_BYTES_MAX).contains(&file.len()?) {
        return Ok(());
    }
    let mut header = [0; HEADER_BYTES];
    file.read(0, &mut header)?;

    let flags = header[FLAGS_AT];
    let ids = TRANSACTION_IDS_AT.map(|at| header[at..].first_chunk().copied().map(u64::from_le_bytes));
    let selected = usize::from(flags & SELECTS_SECOND);
    let is_known = header.starts_with(MAGIC) && VERSIONS_AT.iter().all(|at| header[*at] == VERSION_OF_REDB);
    if is_known && ids[selected] < ids[1 - selected] {
        file.write(FLAGS_AT as u64, &[(flags | NEEDS_RECOVERY) & !IS_TWO_PHASE])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use redb::StorageBackend;

    use super::*;
    use crate::storage::{Engine, RedbEngine};
    use crate::testing::{ForgetfulDisk, Unsynced};

    #[test]
    fn no_bit_of_the_flags_undoes_a_commit() {
        for bit in 0..8 {
            let disk = ForgetfulDisk::new();
            let crashed = RedbEngine::open_backend(disk.clone(), &crate::sealing::Encryption::OFF).unwrap();
            crashed.write(&mut std::iter::once(("key".into(), Some("value".into()))), true).unwrap();
            let disk = disk.power_cut(Unsynced::Lost);
            let mut flags = [0];
            disk.read(FLAGS_AT as u64, &mut flags).unwrap();
            disk.write(FLAGS_AT as u64, &[flags[0] ^ (1 << bit)]).unwrap();

            prefer_newest_commit(std::sync::Arc::new(disk.clone()), &Encryption::OFF).unwrap();
            let engine = RedbEngine::open_backend(disk, &crate::sealing::Encryption::OFF).unwrap();
            assert_eq!(engine.snapshot().unwrap().get(b"key").unwrap(), Some("value".into()), "bit {bit}");
        }
    }
}
