use bytes::Bytes;

use super::*;
use crate::backup::encryption::BackupEncryption;
use crate::backup::format::encode;
use crate::storage::{MemoryEngine, Store, WriteSet};
use crate::testing::ForgetfulDisk;

const ON: fn() -> bool = || true;

/// Returns the state of a store with this many records.
fn source(records: u8) -> BackupSource {
    let mut store = Store::open(Arc::new(MemoryEngine::default())).expect("a new store");
    let mut rows = WriteSet::default();
    (0..records).for_each(|id| rows.replace(Bytes::from(vec![1, id]), None, Some(Bytes::from(vec![id; 9]))));
    let mut draft = store.draft();
    draft.write(rows);
    draft.install(1).expect("the rows can be read");
    let done = store.begin_flush().expect("there is a new round").run([]).expect("in memory");
    drop(store.end_flush(done).expect("the flush was in progress"));
    (ClusterId([records; 16]), store.durable_state())
}

fn file_of(bytes: &[u8]) -> RandomAccessFile {
    let file = ForgetfulDisk::new();
    archive::write(&file, 0, bytes).expect("the disk has space");
    Arc::new(file)
}

fn written(parts: &BackupParts<BackupSource>) -> Vec<u8> {
    let mut bytes = Vec::new();
    parts.write(&mut bytes, &ON).expect("the rows can be read");
    bytes
}

/// Checks a backup completely. Returns the ids of its parts.
fn check(bytes: &[u8]) -> Result<[Option<u8>; 2], ArchiveError> {
    let BackupParts { replicated, eventual } = BackupParts::open(file_of(bytes))?;
    let id_of = |found| (0..=u8::MAX).find(|id| label(ClusterId([*id; 16])) == found).expect("a known label");
    let id = |part: Option<FilePart>| {
        part.map(|part| archive::check(&part, &ON).map(|header| id_of(header.cluster))).transpose()
    };
    Ok([id(replicated)?, id(eventual)?])
}

#[test]
fn a_backup_has_the_parts_that_were_written() {
    for (replicated, eventual) in [(Some(3), Some(5)), (Some(3), None), (None, Some(5))] {
        let parts = BackupParts { replicated: replicated.map(source), eventual: eventual.map(source) };
        assert_eq!(check(&written(&parts)).expect("the backup is valid"), [replicated, eventual]);
    }
}

#[test]
fn every_cut_and_every_flipped_bit_is_an_error() {
    let parts = BackupParts { replicated: Some(source(3)), eventual: Some(source(5)) };
    let (stream, length) = encode(&parts, Vec::new(), &BackupEncryption::none(), &ON).unwrap();
    // Backups that were stored must stay readable, also those with the header first.
    let (archives, header) = stream[28..].split_last_chunk::<28>().unwrap();
    assert!(stream.starts_with(b"netabase backup, header last") && header.starts_with(b"netaback"));
    let file = [&header[..], archives].concat();
    assert_eq!(check(&file).unwrap(), [Some(3), Some(5)]);
    assert_eq!((check(&stream).unwrap(), length), ([Some(3), Some(5)], stream.len() as u64));
    check_damage_is_found(file);
    check_damage_is_found(stream);
}

fn check_damage_is_found(bytes: Vec<u8>) {
    for length in 0..bytes.len() {
        assert!(check(&bytes[..length]).is_err(), "cut to {length}");
    }
    for bit in 0..bytes.len() * 8 {
        let mut bytes = bytes.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(check(&bytes).is_err(), "bit {bit}");
    }
    assert!(check(&[&bytes[..], &[0]].concat()).is_err(), "data after its end");
}

#[test]
fn a_backup_in_the_former_format_is_accepted() {
    let bytes = written(&BackupParts { replicated: Some(source(3)), eventual: None });
    assert_eq!(check(&bytes[28..bytes.len() - 28]).expect("the archive is valid"), [Some(3), None]);
}
