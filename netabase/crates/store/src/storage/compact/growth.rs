//! The disk space of a store's file compared with its live rows, with and without compaction. The store is filled in
//! parts; then rows are overwritten, inserted and removed at random; then most of them are removed.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use bytes::Bytes;
use tempfile::TempDir;

use super::*;
use crate::directory::Directory;
use crate::sealing::Encryption;
use crate::storage::{Store, WriteSet};
use crate::testing::Random;

/// The number of keys. About half of them have rows.
const KEYS: usize = 80_000;
/// The rows of a flush are in about a fifth of the pages.
const ROWS_A_FLUSH: usize = 1_000;

struct Bench {
    directory: TempDir,
    engine: Arc<CompactingEngine>,
    store: Store,
    rows: BTreeMap<u64, usize>,
    random: Random,
    file: u64,
    copies: usize,
    /// The maximum size of both files together, in percent of the live rows.
    most: u64,
}

impl Bench {
    fn new(limits: Limits) -> Self {
        let directory = TempDir::new().expect("a directory");
        let volume = Directory::open(directory.path(), crate::memory::Memory::default(), Encryption::OFF)
            .expect("a directory")
            .with_compact_limits(limits);
        let engine = volume.open_redb().expect("a store");
        let store = Store::open_with(Arc::clone(&engine) as _, 0).expect("a store");
        let (rows, random) = (BTreeMap::new(), Random::new(7));
        Bench { directory, engine, store, rows, random, file: 0, copies: 0, most: 0 }
    }

    /// The disk space of a file, in percent of the live rows.
    fn taken(&self, name: &str) -> u64 {
        let live: usize = self.rows.values().map(|bytes| 9 + bytes).sum();
        std::fs::metadata(self.directory.path().join(name)).map_or(0, |file| file.blocks() * 512) * 100 / live as u64
    }

    /// Removes the keys for which `removes` returns true, and writes the others.
    fn flush(&mut self, keys: impl IntoIterator<Item = u64>, removes: impl Fn(&Self, u64) -> bool) {
        let mut set = WriteSet::default();
        for row in keys {
            let key = Bytes::from([&[1][..], &row.to_be_bytes()].concat());
            if removes(self, row) {
                self.rows.remove(&row);
                set.remove(key);
            } else {
                let bytes = 200 + self.random.index(200);
                self.rows.insert(row, bytes);
                set.put(key, Bytes::from(vec![row as u8; bytes]));
            }
        }
        let round = self.store.applied() + 1;
        let mut draft = self.store.draft();
        draft.write(set);
        draft.install(round).expect("the rows can be read");
        self.write_flush();
    }

    fn write_flush(&mut self) {
        let Some(flush) = self.store.begin_flush() else { return };
        drop(self.store.end_flush(flush.run([]).expect("the disk has space")).expect("a flush is running"));
        let file = std::fs::metadata(self.directory.path().join("store.redb")).expect("the file exists").ino();
        self.copies += usize::from(std::mem::replace(&mut self.file, file) != file);
        self.most = self.most.max(self.taken("store.redb") + self.taken("store.redb.compact"));
    }

    fn some_keys(&mut self) -> Vec<u64> {
        (0..ROWS_A_FLUSH).map(|_| self.random.index(KEYS) as u64).collect()
    }

    /// Waits until nothing is copied any more. Returns the size of the file then.
    fn settled(&mut self) -> u64 {
        while self.engine.compact(Urgency::Quiet).expect("the disk has space") {}
        self.write_flush();
        self.taken("store.redb")
    }

    fn run(limits: Limits) -> [u64; 4] {
        let mut bench = Bench::new(limits);
        for piece in 0..40 {
            bench.flush((piece..KEYS as u64).step_by(40).filter(|key| key % 80 < 40), |_, _| false);
        }
        let filled = bench.settled();
        (bench.copies, bench.most) = (0, 0);
        for flush in 0..150_u64 {
            let keys = bench.some_keys();
            // Removes half of the existing rows among them, and inserts half of the missing ones.
            let keys: Vec<u64> =
                keys.into_iter().filter(|key| bench.rows.contains_key(key) || (key + flush) % 2 == 0).collect();
            bench.flush(keys, |bench, key| bench.rows.contains_key(&key) && (key + flush) % 2 == 0);
        }
        let (copies, most) = (bench.copies, bench.most);
        let steady = bench.settled();
        for part in 0..10 {
            let gone: Vec<u64> = bench.rows.keys().copied().filter(|key| key % 10 == part && key % 3 > 0).collect();
            bench.flush(gone, |_, _| true);
        }
        let mut emptied = u64::MAX;
        for part in 0..13 {
            let keys: Vec<u64> = bench.rows.keys().copied().filter(|key| key % 13 == part).collect();
            bench.flush(keys, |_, _| false);
            emptied = emptied.min(bench.settled());
        }
        println!(
            "filled in parts {filled}%, then overwritten at random {steady}% ({most}% at most, with {copies} copies), \
             then two thirds removed {emptied}%"
        );
        [filled, steady, most, emptied]
    }
}

#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn compaction_keeps_the_file_below_about_twice_its_live_rows() {
    let small = Limits { quiet_saving_min: 1 << 20, ..Limits::default() };
    let [filled, steady, _, emptied] = Bench::run(small);
    let without = Bench::run(Limits { quiet_saving_min: u64::MAX, ..small });
    assert!(filled <= 230 && steady <= 230 && emptied <= 200, "{filled} {steady} {emptied}");
    assert!(without[3] > 300, "without compaction the file must be longer: {without:?}");
}
