//! Copies made step by step, between flushes and at the same time as flushes, compared with an ordered map.

mod disks;

use std::collections::BTreeMap;

use self::disks::Disks;
use super::*;
use crate::directory::Directory;
use crate::sealing::Encryption;
use crate::storage::view::{Rows as _, View};
use crate::storage::{RedbEngine, Store, WriteSet};
use crate::testing::{ForgetfulDisk, ForgetfulDiskInternal as _, Fuse, Random, Unsynced};

type Oracle = BTreeMap<Bytes, Bytes>;

/// Steps of a few rows. No compaction starts by itself.
const BY_HAND: Limits =
    Limits { busy_saving_min: u64::MAX, quiet_saving_min: u64::MAX, chunk_bytes: 2_000, sync_bytes: 10_000 };

/// A store with its expected rows.
struct Bench {
    disks: Disks,
    engine: Arc<CompactingEngine>,
    store: Store,
    rows: Oracle,
    random: Random,
}

impl Bench {
    fn new(seed: u64) -> Self {
        let disks = Disks::new(BY_HAND);
        Bench::on(disks, Oracle::new(), seed)
    }

    fn on(disks: Disks, rows: Oracle, seed: u64) -> Self {
        let engine = disks.open();
        let store = Store::open_with(Arc::clone(&engine) as _, 0).expect("a store");
        Bench { disks, engine, store, rows, random: Random::new(seed) }
    }

    /// Applies a round that overwrites, inserts and removes `count` rows. It is not durable yet.
    fn change(&mut self, count: usize) {
        let mut set = WriteSet::default();
        let round = self.store.applied() + 1;
        for _ in 0..count {
            let key = Bytes::from(vec![1, self.random.index(2) as u8, self.random.index(200) as u8]);
            if self.random.index(4) == 0 {
                self.rows.remove(&key);
                set.remove(key);
            } else {
                let value = Bytes::from(vec![round as u8; 20 + self.random.index(400)]);
                self.rows.insert(key.clone(), value.clone());
                set.put(key, value);
            }
        }
        let mut draft = self.store.draft();
        draft.write(set);
        draft.install(round).expect("the rows can be read");
    }

    fn flush(&mut self) -> Result<(), crate::Error> {
        let Some(flush) = self.store.begin_flush() else { return Ok(()) };
        drop(self.store.end_flush(flush.run([])?)?);
        Ok(())
    }

    fn fill(&mut self) {
        for _ in 0..4 {
            self.change(150);
            self.flush().expect("a sound disk");
        }
    }

    fn begin_copy(&self) -> Result<bool, StoreError> {
        self.engine.compact(Urgency::Erase)
    }

    fn step(&self) -> bool {
        self.engine.compact(Urgency::Quiet).unwrap_or(false)
    }

    fn copy_all(&self) {
        self.begin_copy().expect("a sound disk");
        while self.step() {}
        assert!(self.engine.awaits_write());
    }

    fn check(&self) {
        assert_eq!(rows_of(&self.store.view()), self.rows);
    }

    /// Reopens the store, as after a restart.
    fn reopened(self) -> Self {
        let Bench { disks, engine, store, rows, .. } = self;
        drop((store, engine));
        Bench::on(disks, rows, 1)
    }
}

fn rows_of(view: &View) -> Oracle {
    let mut rows = Oracle::new();
    for row in view.scan_prefix(&[1]).expect("a scan") {
        let (key, value) = row.expect("a row");
        rows.insert(key, value);
    }
    rows
}

#[test]
fn changes_during_a_copy_are_in_the_copy() {
    for seed in 0..20 {
        let mut bench = Bench::new(seed);
        bench.fill();
        let mut seen: Vec<(View, Oracle)> = Vec::new();
        let (mut copies, mut amid) = (0, 0);
        for _ in 0..60 {
            if bench.disks.copy().is_none() {
                bench.begin_copy().expect("a sound disk");
            }
            for _ in 0..bench.random.index(8) {
                bench.step();
            }
            let (count, complete) = (1 + bench.random.index(20), bench.engine.awaits_write());
            bench.change(count);
            bench.flush().expect("a sound disk");
            copies += usize::from(complete);
            amid += usize::from(!complete);
            assert_eq!(bench.disks.copy().is_none(), complete);
            bench.check();
            if bench.random.index(6) == 0 {
                seen.push((bench.store.view(), bench.rows.clone()));
            }
        }
        assert!(copies > 3 && amid > 3, "{copies} copies, {amid} flushes during a copy");
        for (view, rows) in &seen {
            assert_eq!(rows_of(view), *rows, "a view must not change when the file is replaced");
        }
        drop(seen);
        bench.reopened().check();
    }
}

/// Even without further writes, the copy replaces the file.
#[test]
fn a_complete_copy_replaces_the_file_without_new_rounds() {
    let mut bench = Bench::new(3);
    bench.fill();
    assert!(bench.store.begin_flush().is_none());
    bench.copy_all();
    bench.flush().expect("a sound disk");
    assert!(bench.disks.copy().is_none() && bench.store.begin_flush().is_none());
    bench.check();
    bench.reopened().check();
}

/// Applies rounds while a copy is made. Returns the durable state and those that may have become durable if the disk
/// failed.
fn rounds(bench: &mut Bench) -> (Vec<(u64, Oracle)>, bool) {
    let mut states = vec![(bench.store.durable_round(), bench.rows.clone())];
    for round in 0..14 {
        if round == 2 && bench.begin_copy().is_err() {
            return (states, false);
        }
        for _ in 0..3 {
            bench.step();
        }
        bench.change(12);
        states.push((bench.store.applied(), bench.rows.clone()));
        if bench.flush().is_err() {
            return (states, false);
        }
        states.remove(0);
    }
    (states, true)
}

#[test]
fn a_power_cut_at_any_disk_operation_loses_nothing() {
    let (mut cuts, mut copied) = (0, 0);
    loop {
        let unsynced = match cuts % 3 {
            0 => Unsynced::Lost,
            1 => Unsynced::Torn { seed: cuts },
            _ => Unsynced::Kept,
        };
        // Enough rows for a copy of several steps and syncs. Each cut needs a new store, so more would only take time.
        let mut bench = Bench::on(Disks::with_plain_rows(BY_HAND), Oracle::new(), 5);
        bench.change(150);
        bench.flush().expect("a sound disk");
        let (disks, first) = (bench.disks.clone(), bench.disks.store());
        let fuse = Fuse::of(cuts);
        disks.set_fuse(&fuse);
        let (states, done) = rounds(&mut bench);
        let ends = done && fuse.left() > 0;
        if ends {
            assert!(first.bytes_used() > 0 && bench.disks.copy().is_none(), "the copy must have replaced the file");
        }
        let disks = disks.power_cut(unsynced);
        drop(bench);
        let mut bench = Bench::on(disks, Oracle::new(), 1);
        assert!(bench.disks.copy().is_none(), "an unfinished copy must be removed");
        let round = bench.store.applied();
        let state = states.iter().find(|(of, _)| *of == round);
        let Some((_, rows)) = state else { panic!("cut {cuts}: round {round} of {:?}", states.last().map(|s| s.0)) };
        assert_eq!(rows_of(&bench.store.view()), *rows, "cut {cuts}");
        // The store is usable after the restart.
        bench.rows = rows.clone();
        bench.copy_all();
        bench.change(10);
        bench.flush().expect("a sound disk");
        copied += 1;
        let bench = bench.reopened();
        bench.check();
        if ends {
            break;
        }
        cuts += 1;
    }
    assert!(cuts > 200 && copied > cuts, "{cuts} changes");
}

#[test]
fn a_full_disk_ends_the_copy_and_no_flush() {
    // The disk becomes full in a step of the copy, and in a flush during the copy.
    for (steps, more) in [(2, 3), (2, 0)] {
        let mut bench = Bench::new(8);
        bench.fill();
        bench.begin_copy().expect("a sound disk");
        bench.engine.lock().must_erase = false;
        (0..steps).take_while(|_| bench.step()).count();
        let copy = bench.disks.copy().expect("a copy is being made");
        copy.limit_bytes(Some(copy.bytes_used()));
        for _ in 0..more {
            bench.step();
        }
        let mut flushes = 0;
        while bench.disks.copy().is_some() {
            bench.change(40);
            bench.flush().expect("the store's own disk has room");
            bench.step();
            flushes += 1;
            assert!(flushes < 10, "the copy is still there");
        }
        assert!(!bench.engine.awaits_write());
        bench.check();
        bench.change(40);
        bench.flush().expect("the store's own disk has room");
        bench.reopened().check();
    }
}

#[test]
fn an_installed_store_is_not_replaced_by_a_copy_of_the_old_one() {
    let mut bench = Bench::new(9);
    bench.fill();
    bench.begin_copy().expect("a sound disk");
    let (view, before) = (bench.store.view(), bench.rows.clone());
    let current = CurrentEngine::default();
    current.add(&bench.engine);

    let disk = ForgetfulDisk::new();
    let engine = RedbEngine::open_backend(disk.clone(), &Encryption::OFF).expect("a store");
    let key = Bytes::from_static(&[1, 9]);
    engine.write(&mut std::iter::once((key.clone(), Some(key.clone()))), true).expect("a sound disk");
    drop(engine);
    current.close();
    bench.disks.replace_store(disk);
    assert!(bench.disks.copy().is_none());
    // Later writes, and a later copy.
    bench.change(10);
    bench.flush().expect("the write goes to the old store");
    let installed = bench.disks.open();
    assert!(installed.snapshot().expect("a snapshot").get(&key).expect("the rows can be read").is_some());
    assert_eq!(rows_of(&view), before, "an existing view must stay readable");
    drop(bench);
    assert!(installed.snapshot().expect("a snapshot").get(&key).expect("the rows can be read").is_some());
}

/// If the directory cannot be synced, a power cut may bring back the old file. That file must not lack any row that was
/// reported as durable.
#[test]
fn writes_fail_once_it_is_unknown_which_file_has_the_name() {
    let mut unknown = 0;
    for changes in 0.. {
        let mut bench = Bench::new(10);
        bench.change(2);
        bench.flush().expect("a sound disk");
        let first = bench.disks.store();
        bench.disks.set_fuse(&Fuse::of(changes));
        if bench.begin_copy().is_ok() {
            break;
        }
        bench.disks.set_fuse(&Fuse::of(u64::MAX));
        first.set_fuse(None);
        unknown += usize::from(bench.engine.write(&mut std::iter::empty(), true).is_err());
    }
    assert_eq!(unknown, 1, "the directory is synced once");
}

/// As in the shutdown of a node: the file is released immediately, and no copy is left.
#[test]
fn closing_the_store_ends_the_compaction() {
    let directory = tempfile::TempDir::new().expect("a temporary directory");
    for _ in 0..5 {
        let limits = BY_HAND;
        let volume = Directory::open(directory.path(), crate::memory::Memory::default(), Encryption::OFF)
            .expect("a directory")
            .with_compact_limits(limits);
        let engine = volume.open_redb().expect("a store");
        let value = Bytes::from(vec![7; 1_000]);
        for chunk in 0..4_u8 {
            let rows = (0..=u8::MAX).map(|row| (Bytes::from(vec![1, row, chunk]), Some(value.clone())));
            engine.write(&mut rows.into_iter(), true).expect("a sound disk");
        }
        engine.compact(Urgency::Erase).expect("a sound disk");
        assert!(directory.path().join("store.redb.compact").exists());
        drop(engine);
        assert!(!directory.path().join("store.redb.compact").exists());
    }
}

#[test]
fn a_quiet_file_shrinks_after_a_removal_and_then_rests() {
    let bench = Bench::on(Disks::new(Limits::default()), Oracle::new(), 1);
    for value in [Some(Bytes::from(vec![7; 30_000])), None] {
        let mut rows = (0..=u8::MAX).map(|row| (Bytes::from(vec![1, row]), value.clone()));
        bench.engine.write(&mut rows, true).unwrap();
    }
    assert!(!bench.engine.compact(Urgency::Busy).unwrap() && bench.disks.store().bytes_used() > 7 << 20);
    assert!(!bench.step() && bench.disks.store().bytes_used() < 1 << 20);

    bench.engine.write(&mut std::iter::empty(), true).unwrap();
    assert!(!bench.step() && !bench.engine.awaits_write());
}

#[test]
fn a_file_with_plain_rows_is_converted_if_there_is_room() {
    let mut bench = Bench::on(Disks::with_plain_rows(BY_HAND), Oracle::new(), 1);
    bench.fill();
    bench.disks.set_room(false);
    assert!(!bench.step() && bench.engine.usage().unwrap().is_plain);

    bench.disks.set_room(true);
    while bench.step() {
        bench.change(5);
        bench.flush().unwrap();
    }
    let bench = bench.reopened();
    assert!(!bench.engine.usage().unwrap().is_plain);
    bench.check();
}
