//! The folds of the contributions that earlier starts have left.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::merged::exchange;
use super::{Node, fetch};
use crate::command::Write;
use crate::error::Result;
use crate::eventual::committer::{Committer, Unsent};
use crate::eventual::layout;
use crate::eventual::local_copy::LocalCopy;
use crate::eventual::{Author, Basis};
use crate::schema::{Catalog, Key, Record, RecordId, Set, merge};
use crate::storage::{BoxedCursor, Engine, MemoryEngine, Snapshot, Store, StoreError, WriteSet, cursor_of};
use crate::testing::Random;
use crate::{Counter, NetabaseSchema, Text};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Diary {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    opened: Counter,
    #[netabase(merge)]
    tags: Set<u64>,
    #[netabase(merge)]
    body: Text,
}

/// Counts the rows that are read.
#[derive(Debug, Default)]
struct Disk(MemoryEngine, Arc<AtomicUsize>);

struct CountingSnapshot(Arc<dyn Snapshot>, Arc<AtomicUsize>);

impl Engine for Disk {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        Ok(Arc::new(CountingSnapshot(self.0.snapshot()?, Arc::clone(&self.1))))
    }

    fn write(&self, rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>, sync: bool) -> Result<(), StoreError> {
        self.0.write(rows, sync)
    }
}

impl Snapshot for CountingSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.get(key)
    }

    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        let rows = self.0.scan(lower, upper, reverse)?;
        Ok(cursor_of(Box::new(rows.inspect(|_| _ = self.1.fetch_add(1, Ordering::Relaxed)))))
    }
}

fn start(disk: &Arc<dyn Engine>) -> Result<Node> {
    let copy = LocalCopy::open(Arc::clone(disk), &Catalog::of::<Diary>()?, usize::MAX)?;
    Ok(Node { disk: Arc::clone(disk), copy, skew_s: 0 })
}

fn new_device(disk: Arc<dyn Engine>) -> Result<Node> {
    let mut node = start(&disk)?;
    node.store(&Diary::default())?;
    Ok(node)
}

fn restart(node: &mut Node) -> Result<()> {
    node.store_folds()?;
    *node = start(&node.disk)?;
    Ok(())
}

fn write_day(day: u64) -> impl Fn(&mut Diary) {
    move |diary| {
        diary.opened.add(1);
        diary.tags.remove(&day);
        diary.tags.insert(day + 1);
        diary.body.push_str(&"Dear diary. ".repeat(20));
    }
}

fn fold_key() -> Bytes {
    layout::fold_key(RecordId::named(Diary::NAME), &0_u64.to_bytes())
}

/// The first write after each start used to read the contributions of all earlier ones.
#[test]
fn a_write_after_many_starts_reads_as_many_rows_as_after_two() -> Result<()> {
    let disk = Arc::new(Disk::default());
    let (mut node, mut rows_read) = (new_device(disk.clone())?, Vec::new());
    for day in 0..200 {
        restart(&mut node)?;
        disk.1.store(0, Ordering::Relaxed);
        node.change(write_day(day))?;
        rows_read.push(disk.1.load(Ordering::Relaxed));
    }
    // A long text also reads the bases of its patches.
    assert!(rows_read[199] <= rows_read[1] + 5, "{rows_read:?}");
    let diary: Diary = node.get()?.expect("it was stored");
    assert_eq!((diary.opened.value(), diary.tags.iter().copied().collect()), (200, vec![200]));
    assert_eq!(diary.body.as_str(), "Dear diary. ".repeat(4_000));
    Ok(())
}

#[test]
fn a_device_with_folds_shows_what_a_new_device_joins() -> Result<()> {
    for seed in super::seeds(20) {
        let mut random = Random::new(seed);
        let mut nodes = [(); 3].map(|()| new_device(Arc::new(MemoryEngine::default())).expect("a copy"));
        exchange(&mut nodes)?;
        for step in 0..60 {
            let device = random.index(3);
            match random.index(5) {
                0 | 1 => drop(nodes[device].change(|diary| change_randomly(diary, &mut random))?),
                2 => fetch(&mut nodes, (device + 1) % 3, device, [1, 2, usize::MAX][random.index(3)])?,
                _ => restart(&mut nodes[device])?,
            }
            let mut new = start(&(Arc::new(MemoryEngine::default()) as Arc<dyn Engine>))?;
            new.fetch(&nodes[device], usize::MAX)?;
            assert_eq!(new.get::<Diary>()?, nodes[device].get()?, "seed {seed}, step {step}");
        }
    }
    Ok(())
}

fn change_randomly(diary: &mut Diary, random: &mut Random) {
    diary.opened.add(1);
    diary.tags.remove(&random.below(4));
    diary.tags.insert(random.below(4));
    let (at, length) = (random.index(diary.body.len() + 1), [1, 3, 100][random.index(3)]);
    if random.index(3) == 0 {
        diary.body.remove(at..diary.body.len().min(at + length));
    } else {
        diary.body.insert(at, &random.below(10).to_string().repeat(length));
    }
}

/// Returns a device whose counter is 1, with the fold from when it was 0.
fn with_outdated_fold(finish: impl FnOnce(Store, Bytes) -> Result<()>) -> Result<Node> {
    let mut node = new_device(Arc::new(MemoryEngine::default()))?;
    node.change(|diary: &mut Diary| _ = diary.tags.insert(1))?;
    restart(&mut node)?;
    let fold = node.disk.snapshot().and_then(|rows| rows.get(&fold_key())).expect("a row").expect("a fold");
    node.change(|diary: &mut Diary| diary.opened.add(1))?;
    finish(Store::open(Arc::clone(&node.disk))?, fold)?;
    start(&node.disk)
}

#[test]
fn a_fold_does_not_count_if_it_is_damaged_or_an_earlier_release_has_written() -> Result<()> {
    let damaged = with_outdated_fold(|mut store, fold| {
        let damaged = [&[!fold[0]][..], &fold[1..]].concat();
        store.write_rows_at_open(vec![(fold_key(), Some(damaged.into()))])
    })?;
    let kept = with_outdated_fold(|mut store, fold| {
        let (mut rows, round) = (WriteSet::default(), store.applied() + 1);
        rows.put(fold_key(), fold);
        let mut draft = store.draft();
        draft.write(rows);
        draft.install(round)?;
        store.begin_flush().expect("a round").run([]).map(drop)
    })?;
    for mut node in [damaged, kept] {
        node.change(|diary: &mut Diary| diary.opened.add(1))?;
        assert_eq!(node.get::<Diary>()?.map(|diary| diary.opened.value()), Some(2));
    }
    Ok(())
}

#[tokio::test]
async fn folds_are_stored_in_a_pause_and_at_the_end() -> Result<()> {
    let disk: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let has_fold = || disk.snapshot().and_then(|rows| rows.get(&fold_key())).expect("a row").is_some();
    let catalog = Catalog::of::<Diary>()?;
    let committer = Committer::open(
        LocalCopy::open(disk.clone(), &catalog, usize::MAX)?,
        Box::new(|_| None),
        Box::new(|| None),
        Unsent::channel(|| true).0,
        catalog,
    )?;
    let mut diary = Diary { opened: 1.into(), ..Diary::default() };
    let write = Write::Put { record: RecordId::named(Diary::NAME), value: diary.__encode()?.into() };
    committer.records().write(Author::default(), None, Basis::Nothing, write).await?.expect("it is allowed");
    let pause = async {
        while !has_fold() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), pause).await.expect("the committer stores the fold");
    merge::forget_changes(&mut diary);
    let stored = diary.__encode()?.into();
    diary.opened.add(1);
    let write = Write::Put { record: RecordId::named(Diary::NAME), value: diary.__encode()?.into() };
    committer.records().write(Author::default(), None, Basis::Stored(stored), write).await?.expect("it is allowed");
    assert!(!has_fold(), "a change removes it");
    committer.close().await;
    assert!(has_fold());
    Ok(())
}
