//! Compares a store that spills its changes with one that does not.

use std::ops::Bound;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::{SpillFile, SpillingEngine};
use crate::schema::RecordId;
use crate::sealing::Encryption;
use crate::storage::{
    Change, ChangePosition, Changes, Engine, MemoryEngine, RedbEngine, Rows, Store, StoreError, View, WriteSet, layout,
};
use crate::testing::{ForgetfulDisk, ForgetfulDiskInternal as _, Fuse, Random, Unsynced};

/// Room for about four chunks.
const TABLE_BYTES: u64 = 1 << 20;
const RECORD: RecordId = RecordId(1);

#[derive(Clone, Debug, Default)]
struct File(Arc<Mutex<ForgetfulDisk>>);

impl SpillFile for File {
    fn open(&self) -> Result<Arc<dyn Engine>, StoreError> {
        Ok(Arc::new(RedbEngine::open_backend(self.0.lock().unwrap().clone(), &Encryption::OFF)?))
    }

    fn remove(&self) -> Result<(), StoreError> {
        *self.0.lock().unwrap() = ForgetfulDisk::new();
        Ok(())
    }
}

#[derive(Default)]
struct Disks {
    store: ForgetfulDisk,
    file: File,
}

impl Disks {
    fn open(&self) -> Store {
        let engine = Arc::new(RedbEngine::open_backend(self.store.clone(), &Encryption::OFF).unwrap());
        Store::open_with(SpillingEngine::open(engine, Box::new(self.file.clone())).unwrap(), TABLE_BYTES).unwrap()
    }

    fn set_fuse(&self, fuse: Option<Fuse>) {
        self.store.set_fuse(fuse.clone());
        self.file.0.lock().unwrap().set_fuse(fuse);
    }

    fn power_cut(&mut self, unsynced: Unsynced) {
        self.store = self.store.power_cut(unsynced);
        let file = self.file.0.lock().unwrap().power_cut(unsynced);
        *self.file.0.lock().unwrap() = file;
        self.set_fuse(None);
    }
}

/// Applies the next round, whose changes depend only on its number.
fn apply(store: &mut Store) {
    let round = store.applied() + 1;
    let mut draft = store.draft();
    for record in 0..round % 5 {
        let (key, value) = (Bytes::from(vec![record as u8]), Bytes::from(vec![round as u8; 30_000]));
        let mut rows = WriteSet::default();
        rows.put(layout::record_key(RECORD, &key), value.slice(..1));
        rows.change = Some(Change { record: RECORD, key, before: None, after: Some(value) });
        draft.write(rows);
    }
    draft.install(round).unwrap();
}

fn flush(store: &mut Store) -> Option<()> {
    let done = store.begin_flush()?.run([]).ok()?;
    store.end_flush(done).ok().map(drop)
}

/// Also applies rounds while the spill runs.
fn spill(store: &mut Store, rounds_meanwhile: usize) -> Option<()> {
    let spill = store.begin_spill()?;
    (0..rounds_meanwhile).for_each(|_| apply(store));
    store.end_spill(spill.run().ok()?);
    Some(())
}

/// Returns the views of a store without spills after each round.
fn plain_views(rounds: u64) -> Vec<View> {
    let mut store = Store::open_with(Arc::new(MemoryEngine::default()), TABLE_BYTES).unwrap();
    let mut views = vec![store.view()];
    for _ in 0..rounds {
        apply(&mut store);
        views.push(store.view());
    }
    views
}

#[track_caller]
fn assert_equal(view: &View, plain: &[View], random: &mut Random, seed: u64) {
    let mut bound = || {
        let round = view.applied().saturating_sub(random.index(25) as u64);
        let key = layout::change_key(ChangePosition { round, position: 2 * random.index(2) as u32 });
        [Bound::Unbounded, Bound::Included(key.clone()), Bound::Excluded(key)][random.index(3)].clone()
    };
    for (lower, upper) in [(Bound::Unbounded, Bound::Unbounded), (bound(), bound()), (bound(), bound())] {
        let (lower, upper) = (lower.as_ref().map(|key| &key[..]), upper.as_ref().map(|key| &key[..]));
        for reverse in [false, true] {
            let rows = |view: &View| -> Vec<_> {
                let rows = view.scan(lower, upper, reverse).unwrap().map(Result::unwrap);
                rows.filter(|(key, _)| !layout::is_meta(key)).collect()
            };
            assert!(rows(view) == rows(&plain[view.applied() as usize]), "seed {seed}: {lower:?}, {upper:?}");
        }
    }
}

#[test]
fn spills_flushes_and_power_cuts_change_no_row() {
    let plain = plain_views(200);
    for seed in 0..8 {
        let (mut random, mut disks) = (Random::new(seed), Disks::default());
        let mut store = disks.open();
        // Creating a file is atomic on a real disk.
        apply(&mut store);
        spill(&mut store, 0).unwrap();
        for step in 0..100 {
            if store.applied() > 150 {
                break;
            }
            (0..=random.index(10)).for_each(|_| apply(&mut store));
            let (durable, is_cut) = (store.durable_round(), random.happens(200));
            let has_file = disks.file.0.lock().unwrap().bytes_used() > 0;
            disks.set_fuse((is_cut && has_file).then(|| Fuse::of(random.index(30) as u64)));
            let written = if random.happens(300) { flush(&mut store) } else { spill(&mut store, random.index(25)) };
            if is_cut {
                disks.power_cut(Unsynced::Torn { seed: seed + step });
                store = disks.open();
                assert!(store.applied() >= durable, "seed {seed}");
            } else {
                written.unwrap();
            }
            assert_equal(&store.view(), &plain, &mut random, seed);
            assert_equal(&store.durable_view(), &plain, &mut random, seed);
        }
    }
}

#[test]
fn spilled_rows_leave_the_memory_and_pruned_chunks_the_file() {
    let disks = Disks::default();
    let mut store = disks.open();
    (0..10).for_each(|_| apply(&mut store));
    spill(&mut store, 0).unwrap();
    assert_eq!(store.unflushed().changes, 0);
    assert!(store.overlay_bytes() < 1_000, "{}", store.overlay_bytes());
    (0..30).for_each(|_| apply(&mut store));
    flush(&mut store).unwrap();
    drop(store);
    let chunks = disks.file.open().unwrap();
    assert_eq!(chunks.snapshot().unwrap().scan(Bound::Unbounded, Bound::Unbounded, false).unwrap().count(), 0);
}

#[test]
fn without_the_file_only_the_oldest_changes_are_lost() {
    let disks = partly_spilled();
    disks.file.remove().unwrap();
    let (mut store, plain) = (disks.open(), plain_views(12).pop().unwrap());
    let changes = |view: &View, round| view.changes(ChangePosition::start_of(round), usize::MAX).unwrap();
    assert_eq!(changes(&store.view(), 8), Changes::Pruned { oldest: 9 });
    assert_eq!(changes(&store.view(), 9), changes(&plain, 9));
    assert!(
        crate::storage::history(&store.view(), RECORD, None, None, usize::MAX)
            .unwrap()
            .iter()
            .all(|(place, _)| place.round >= 9)
    );
    (0..40).for_each(|_| apply(&mut store));
    assert!(store.view().oldest_change().unwrap() > 30, "pruning continues");
}

/// Returns disks with 12 rounds, of which 5 to 8 were spilled.
fn partly_spilled() -> Disks {
    let disks = Disks::default();
    let mut store = disks.open();
    for is_spilled in [false, true, false] {
        (0..4).for_each(|_| apply(&mut store));
        if is_spilled { spill(&mut store, 0) } else { flush(&mut store) }.unwrap();
    }
    disks
}

#[test]
fn the_file_stays_closed_until_its_changes_are_needed() {
    let disks = partly_spilled();
    let mut store = disks.open();
    let early = store.view();
    apply(&mut store);
    assert_eq!(early.scan_prefix(&layout::record_key(RECORD, &[])).unwrap().count(), 4);

    let opening = store.begin_opening_spill().expect("the file is not open yet");
    store.end_spill(opening.run().unwrap());
    assert!(store.begin_opening_spill().is_none());

    // The early view keeps the changes that the file loses now.
    store.trim_history(0, 13).unwrap();
    flush(&mut store).unwrap();
    assert_equal(&early, &plain_views(12), &mut Random::new(0), 0);
}

#[test]
fn pruning_never_lowers_the_floor_after_a_late_loss() {
    let disks = partly_spilled();
    disks.file.remove().unwrap();
    let mut store = disks.open();

    store.trim_history(0, 3).unwrap();
    flush(&mut store).unwrap();
    assert_eq!(store.view().oldest_change().unwrap(), 9);
}
