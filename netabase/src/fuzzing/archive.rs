//! Snapshot files and backups: any bytes, any rows with a valid hash (which a lying peer can compute), or a valid file
//! with changes.

use std::sync::Arc;

use redb::StorageBackend;

use super::input::Input;
use super::sample::{CLUSTER, exercise, machine};
use crate::machine::{Machine, SnapshotId};
use crate::schema::codec;
use crate::storage::archive::{self, ArchiveReader, Header};
use crate::storage::{Engine, MemoryEngine, Store, Sum};
use crate::testing::ForgetfulDisk;

/// The first bytes of a file. The length of the header follows.
const HEAD: &[u8] = b"netasnap\0\0\0\x02";
const HASH_BYTES: usize = 32;
const END_BYTES: usize = 4 + 8;
const ON: fn() -> bool = || true;

pub fn archive(data: &[u8]) {
    let mut input = Input::new(data);
    let _is_sound = match input.byte() % 4 {
        0 => unpack(input.rest()),
        1 => unpack(&with_hash(input.rest())),
        2 => unpack(&with_hash(&file_of_rows(&mut input))),
        _ => check_changed(&mut input),
    };
}

/// Appends the hash that a file must end with.
pub(super) fn with_hash(bytes: &[u8]) -> Vec<u8> {
    [bytes, blake3::hash(bytes).as_bytes()].concat()
}

/// Returns a file, without its hash, of the rows in the input.
fn file_of_rows(input: &mut Input<'_>) -> Vec<u8> {
    let (mut rows, mut count, mut sum) = (Vec::new(), 0_u64, Sum::default());
    while !input.is_empty() {
        let (key, value) = (input.block(), input.block());
        for part in [key, value] {
            rows.extend_from_slice(&u32::try_from(part.len()).unwrap_or(0).to_be_bytes());
        }
        rows.extend([key, value].concat());
        if Sum::covers(key) {
            sum.add(key, value);
        }
        count += 1;
    }
    let mut header = header();
    header.sum = sum;
    let header = codec::encode(&header).expect("a decoded value can be encoded");
    let length = u32::try_from(header.len()).unwrap_or(0).to_be_bytes();
    [HEAD, &length, &header, &rows, &[0xff; 4], &count.to_be_bytes()].concat()
}

/// Returns a valid file. It is made once per thread.
pub(super) fn valid_file() -> (SnapshotId, Vec<u8>) {
    thread_local! {
        static FILE: (SnapshotId, Vec<u8>) = pack(&machine());
    }
    FILE.with(Clone::clone)
}

/// Returns the file of the durable state.
pub(super) fn pack(machine: &Machine) -> (SnapshotId, Vec<u8>) {
    let file = ForgetfulDisk::new();
    let packed = machine.durable_state().pack(CLUSTER, &file, &ON).expect("writes cannot fail");
    (packed.id, bytes_of(&file))
}

fn header() -> Header {
    let file = file_of(&valid_file().1);
    ArchiveReader::begin(&file).expect("the file is valid").header().clone()
}

/// Returns the valid file without its end, for seeds.
pub(super) fn without_end() -> Vec<u8> {
    let bytes = valid_file().1;
    bytes[..bytes.len() - HASH_BYTES - END_BYTES].to_vec()
}

fn bytes_of(file: &dyn StorageBackend) -> Vec<u8> {
    let mut bytes = vec![0; usize::try_from(file.len().expect("reads cannot fail")).expect("the file fits in memory")];
    file.read(0, &mut bytes).expect("reads cannot fail");
    bytes
}

fn file_of(bytes: &[u8]) -> ForgetfulDisk {
    let file = ForgetfulDisk::new();
    archive::write(&file, 0, bytes).expect("writes cannot fail");
    file
}

/// Checks and unpacks a file. If it is valid, opens its rows as a store and packs them again, which must give the same
/// bytes.
fn unpack(bytes: &[u8]) -> bool {
    let file = file_of(bytes);
    let checked = archive::check(&file, &ON);
    let engine = Arc::new(MemoryEngine::default());
    let unpacked = ArchiveReader::begin(&file).and_then(|rows| rows.into_engine(&*engine, b"node", &ON));
    assert_eq!(checked.is_ok(), unpacked.is_ok(), "{checked:?} {unpacked:?}");
    let (Ok(header), Ok(again)) = (checked, unpacked) else { return false };
    assert_eq!(header, again);
    if let Ok(store) = Store::open(Arc::clone(&engine) as Arc<dyn Engine>) {
        assert_eq!(store.durable_round(), header.round);
        let packed = ForgetfulDisk::new();
        store.durable_state().pack(header.cluster, &packed, &ON).expect("writes cannot fail");
        let packed = bytes_of(&packed);
        // One header can have several encodings; only the canonical one is written.
        let theirs = u32::from_be_bytes(*bytes[12..].first_chunk().expect("the file has a header")) as usize;
        let canonical = codec::encode(&header).expect("a decoded value can be encoded");
        if bytes[16..16 + theirs] == canonical {
            assert!(packed == bytes, "the same rows are the same bytes");
        }
    }
    exercise(engine);
    true
}

/// Every change of a valid file must be detected.
fn check_changed(input: &mut Input<'_>) -> bool {
    let valid_file = valid_file().1;
    let mut bytes = valid_file.clone();
    while !input.is_empty() && !bytes.is_empty() {
        let at = input.below(bytes.len());
        match input.byte() % 6 {
            0 | 1 => bytes[at] ^= input.byte(),
            2 => bytes.truncate(at),
            3 => bytes.extend_from_slice(input.block()),
            4 => {
                let block = input.block();
                bytes.splice(at..at, block.iter().copied());
            }
            _ => {
                let end = (at + usize::from(input.byte())).min(bytes.len());
                bytes.drain(at..end);
            }
        }
    }
    let is_sound = unpack(&bytes);
    assert_eq!(is_sound, bytes == valid_file);
    is_sound
}
