//! Compares the table with a list of all changes: random rounds, flushes, restarts and pruning.

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::schema::RecordId;
use crate::storage::{Engine, MemoryEngine, Store, WriteSet};

/// Small, so that most runs prune.
const BYTES_MAX: u64 = 1_000;

fn open(engine: &Arc<dyn Engine>, bytes_max: u64) -> Store {
    Store::open_with(Arc::clone(engine), bytes_max).expect("memory opens")
}

fn put(key: u8, bytes: usize) -> Change {
    let after = Some(Bytes::from(vec![key; bytes]));
    Change { record: RecordId(7), key: Bytes::copy_from_slice(&[key]), before: None, after }
}

fn apply(store: &mut Store, changes: &[Change]) {
    let round = store.applied() + 1;
    let mut draft = store.draft();
    for change in changes {
        draft.write(WriteSet { change: Some(change.clone()), ..WriteSet::default() });
    }
    draft.install(round).expect("memory reads");
}

fn flush(store: &mut Store) {
    if let Some(flush) = store.begin_flush() {
        drop(store.end_flush(flush.run([]).expect("a flush")).expect("a flush is running"));
    }
}

/// Reads everything from a position on, in pages of this size.
fn read(view: &View, from: ChangePosition, page_bytes: usize) -> Result<Vec<(ChangePosition, Change)>, u64> {
    let (mut all, mut from) = (Vec::new(), from);
    while from.round <= view.applied() {
        match view.changes(from, page_bytes).expect("memory reads") {
            Changes::Page { changes, next } => {
                assert!(next > from, "a page must make progress");
                all.extend(changes);
                from = next;
            }
            Changes::Pruned { oldest } => return Err(oldest),
        }
    }
    Ok(all)
}

fn from_round(view: &View, round: u64) -> Result<Vec<(ChangePosition, Change)>, u64> {
    read(view, ChangePosition::start_of(round), usize::MAX)
}

/// The size of the table's rows.
fn table_bytes(view: &View) -> u64 {
    let (lower, upper) = layout::change_bounds();
    let rows = view.scan(Bound::Included(&lower), Bound::Excluded(&upper), false).expect("a scan");
    rows.map(|row| row.map(|(key, value)| (key.len() + value.len()) as u64).expect("a row")).sum()
}

#[test]
fn a_large_round_is_several_rows_and_read_from_anywhere() {
    let mut store = open(&(Arc::new(MemoryEngine::default()) as Arc<dyn Engine>), PruningRule::HISTORY.bytes_max);
    let changes: Vec<Change> = (0..200).map(|key| put(key, 1_000)).collect();
    apply(&mut store, &[]);
    apply(&mut store, &changes);
    apply(&mut store, &[put(1, 3 * ROW_BYTES), put(2, 1)]);
    apply(&mut store, &[]);
    let view = store.view();
    let (lower, upper) = layout::change_bounds();
    let rows = view.scan(Bound::Included(&lower), Bound::Excluded(&upper), false).expect("a scan").count();
    assert_eq!(rows, 4 + 2, "200 KB in rows of 64 KiB, and a change that is larger than a row");
    let all = from_round(&view, 1).expect("nothing is pruned");
    assert_eq!(all.len(), 202);
    for page_bytes in [0, 1_000, 100_000] {
        for (at, (place, _)) in all.iter().enumerate() {
            assert_eq!(read(&view, *place, page_bytes).as_deref(), Ok(&all[at..]), "from {place:?}");
        }
    }
    assert_eq!(view.changes(ChangePosition::start_of(9), 1).expect("the table can be read"), {
        Changes::Page { changes: Vec::new(), next: ChangePosition::start_of(9) }
    });
}

#[test]
fn a_round_larger_than_the_table_is_not_kept() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let mut store = open(&engine, BYTES_MAX);
    apply(&mut store, &[put(1, 100)]);
    apply(&mut store, &[put(2, 600), put(3, 600)]);
    assert_eq!((store.view().oldest_change().expect("the table can be read"), table_bytes(&store.view())), (3, 0));
    flush(&mut store);
    let mut store = open(&engine, BYTES_MAX);
    assert_eq!(store.view().oldest_change().expect("the table can be read"), 3);
    apply(&mut store, &[put(4, 900)]);
    assert_eq!(from_round(&store.view(), 2), Err(3));
    assert_eq!(from_round(&store.view(), 3), Ok(vec![(ChangePosition::start_of(3), put(4, 900))]));
}

#[test]
fn damaged_rows_are_errors() {
    let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
    let mut store = open(&engine, BYTES_MAX);
    let key = layout::change_key(ChangePosition::start_of(1));
    for row in [&b"short"[..], b"12345678?"] {
        let mut rows = WriteSet::default();
        rows.put(key.clone(), Bytes::copy_from_slice(row));
        let round = store.applied() + 1;
        let mut draft = store.draft();
        draft.write(rows);
        draft.install(round).expect("an append does not read this row");
        let read = store.view().changes(ChangePosition::start_of(1), 1);
        assert!(matches!(read, Err(Error::DataDirectory { .. })), "{read:?}");
    }
}

/// Found by fuzzing: counting on from such rows overflowed.
#[test]
fn inconsistent_byte_counters_are_damage() {
    let row = |round: u64, written: u64| {
        let mut row = BytesMut::new();
        row.put_u64(written);
        put(1, 3).encode_into(&mut row);
        (layout::change_key(ChangePosition::start_of(round)), Some(row.freeze()))
    };
    let with = |rows: Vec<(Bytes, Option<Bytes>)>| {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let mut store = open(&engine, BYTES_MAX);
        apply(&mut store, &[put(1, 3)]);
        apply(&mut store, &[put(2, 3)]);
        flush(&mut store);
        engine.write(&mut rows.into_iter(), true).expect("memory takes it");
        Store::open_with(engine, BYTES_MAX)
    };
    assert!(with(Vec::new()).is_ok());
    for rows in [
        vec![row(2, u64::MAX)],
        vec![row(2, 50), Floor { round: 2, dropped: 51 }.row()],
        vec![Floor { round: 4, dropped: 0 }.row()],
        vec![Floor { round: u64::MAX, dropped: 0 }.row()],
        vec![row(3, 500)],
        vec![row(u64::MAX, 500)],
        vec![crate::storage::layout::applied_row(u64::MAX)],
    ] {
        let opened = with(rows.clone());
        assert!(matches!(opened, Err(Error::DataDirectory { .. })), "{rows:?}: {opened:?}");
    }
    // Damage in the middle of the table is found when the table is pruned.
    let mut store = with(vec![row(1, u64::MAX - 9)]).expect("its last row is sound");
    let mut draft = store.draft();
    draft.write(WriteSet { change: Some(put(3, 990 - 21 - 13)), ..WriteSet::default() });
    assert!(matches!(draft.install(3), Err(Error::DataDirectory { .. })));
}

#[derive(Clone, Debug)]
enum Step {
    Round(Vec<Change>),
    Flush,
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let change = (0..4_u8, 0..120_usize).prop_map(|(key, bytes)| put(key, bytes));
    let step = prop_oneof![
        8 => prop::collection::vec(change.clone(), 0..4).prop_map(Step::Round),
        1 => prop::collection::vec(change, 8..14).prop_map(Step::Round),
        2 => Just(Step::Flush),
        1 => Just(Step::Restart),
    ];
    prop::collection::vec(step, 1..60)
}

proptest! {
    // A failing case prints its input and seed, and saves the seed in a file next to this one.
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    /// The table has whole rounds from the floor on and stays within its limit. Flushes and restarts make no
    /// difference.
    #[test]
    fn the_log_alone_determines_what_is_kept(steps in steps()) {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let mut store = open(&engine, BYTES_MAX);
        let mut reference = open(&(Arc::new(MemoryEngine::default()) as Arc<dyn Engine>), BYTES_MAX);
        let mut log: Vec<Vec<Change>> = Vec::new();
        let mut floor = 1;
        for step in steps {
            match step {
                Step::Flush => flush(&mut store),
                Step::Restart => {
                    store = open(&engine, BYTES_MAX);
                    for changes in &log[store.applied() as usize..] {
                        apply(&mut store, changes);
                    }
                }
                Step::Round(changes) => {
                    let before = table_bytes(&reference.view());
                    apply(&mut reference, &changes);
                    apply(&mut store, &changes);
                    log.push(changes);
                    let view = reference.view();
                    let oldest = view.oldest_change().expect("memory reads");
                    prop_assert!(oldest >= floor);
                    let bytes: usize = log[log.len() - 1].iter().map(Change::encoded_bytes).sum();
                    if bytes as u64 > BYTES_MAX {
                        prop_assert_eq!(oldest, view.applied() + 1);
                    } else {
                        prop_assert!(oldest == floor || before + bytes as u64 + 21 > BYTES_MAX, "pruned too early");
                        prop_assert!(table_bytes(&view) <= BYTES_MAX + 21);
                    }
                    floor = oldest;
                }
            }
            for view in [store.view(), reference.view()] {
                prop_assert_eq!(view.oldest_change().expect("memory reads"), floor);
                prop_assert_eq!(from_round(&view, floor - 1), if floor > view.applied() + 1 { Ok(vec![]) } else { Err(floor) });
                let expected: Vec<(ChangePosition, Change)> = (1..)
                    .zip(&log)
                    .filter(|(round, _)| *round >= floor)
                    .flat_map(|(round, changes)| {
                        (0..).zip(changes).map(move |(position, change)| (ChangePosition { round, position }, change.clone()))
                    })
                    .collect();
                prop_assert_eq!(from_round(&view, floor), Ok(expected));
            }
        }
    }
}
