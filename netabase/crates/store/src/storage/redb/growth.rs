//! The disk space of a store's file compared with its live rows, under steady random overwriting.
//!
//! redb copies each page that a flush changes before it frees the old page. So the overhead depends on the share of the
//! rows that one flush changes. The length of the file says little: redb doubles it, and parts that were never written
//! take no disk space.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use tempfile::TempDir;

use crate::sealing::Encryption;
use crate::storage::archive::ArchiveReader;
use crate::storage::{RedbEngine, Store, WriteSet};
use crate::testing::ForgetfulDisk;

const ROWS: u64 = 40_000;
const ROW_BYTES: usize = 300;
const LIVE: u64 = ROWS * (ROW_BYTES as u64 + 9);

fn overwrite(store: &mut Store, rows: impl Iterator<Item = u64>, fill: u8) {
    let mut set = WriteSet::default();
    for row in rows {
        let key = Bytes::from([&[1][..], &row.to_be_bytes()].concat());
        // `before` is always `None`, so the checksum is only correct until the first overwrite. That suffices: only the
        // filled store is copied.
        set.replace(key, None, Some(Bytes::from(vec![fill; ROW_BYTES])));
    }
    let round = store.applied() + 1;
    let mut draft = store.draft();
    draft.write(set);
    draft.install(round).expect("the rows can be read");
    let flush = store.begin_flush().expect("something to write");
    let done = flush.run([]).expect("the disk has space");
    drop(store.end_flush(done).expect("a flush is running"));
}

/// The disk space of the file, in percent of the live rows.
fn taken(path: &Path) -> u64 {
    std::fs::metadata(path).expect("the file exists").blocks() * 512 * 100 / LIVE
}

#[test]
fn steady_overwriting_keeps_the_file_below_twice_its_live_rows() {
    let directory = TempDir::new().expect("a directory");
    let filled = directory.path().join("filled.redb");
    let engine = Arc::new(
        RedbEngine::open_file(&filled, &crate::memory::Memory::default(), &Encryption::OFF).expect("a new file"),
    );
    let mut store = Store::open_with(engine, 0).expect("a new store");
    let mut state = 7_u64;
    let mut random = move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % ROWS
    };
    for chunk in 0..40 {
        overwrite(&mut store, (0..ROWS).skip(chunk).step_by(40), 1);
    }
    let after_fill = taken(&filled);
    // As a snapshot file brings it to another node: in key order, from start to end.
    let (file, copied) = (ForgetfulDisk::new(), directory.path().join("copied.redb"));
    store.durable_state().pack([0; 16], &file, &|| true).expect("the disk has space");
    let engine =
        RedbEngine::open_file(&copied, &crate::memory::Memory::default(), &Encryption::OFF).expect("a new file");
    ArchiveReader::begin(&file).expect("a header").into_engine(&engine, b"node", &|| true).expect("the file is valid");
    let after_copy = taken(&copied);
    let mut store = Store::open_with(Arc::new(engine), 0).expect("a new store");
    for pass in 0..200 {
        overwrite(&mut store, (0..ROWS / 200).map(|_| random()), pass);
    }
    let steady = taken(&copied);
    println!("filled in parts {after_fill}%, copied {after_copy}%, 0.5% overwritten per flush {steady}%");
    assert!(after_copy < 125, "{after_copy}");
    assert!(steady < 200, "{steady}");
}
