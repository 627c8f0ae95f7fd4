//! Watches through the handle: resumed by cursor on any node and after crashes, with current records, with discarded
//! changes, and with invalid queries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use netabase::testing::{Cluster, spawn};
use netabase::{Change, Changes, Cursor, Error, JsonQuery, Netabase, Record, Tuning};
use netabase_tests::{HandleKind, Note, Random, next_change, test_in_simulation};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::sleep;

test_in_simulation!(
    node and client:
    a_watch_returns_current_records_and_then_changes,
    a_watch_returns_each_write_of_a_transaction,
    a_record_enters_like_a_new_one_and_leaves_like_a_removed_one
);

test_in_simulation!(
    discarded_changes_are_reported,
    recent_changes_stay_up_to_the_cap,
    changes_older_than_a_day_stay_only_within_the_minimum,
    invalid_watches_are_refused_and_future_rounds_are_allowed
);

/// Returns a note of this writer. `version` distinguishes writes with the same id.
fn note(id: u64, writer: u64, version: u64) -> Note {
    Note { id, writer: format!("writer {writer}"), text: version.to_string() }
}

/// The cursor of a change, its key, and the texts before and after it.
type SeenChange = (Cursor, u64, Option<String>, Option<String>);

fn seen(change: Change<Note>) -> SeenChange {
    let (cursor, id) = (change.cursor(), change.key().0);
    match change {
        Change::Put { record, previous, .. } => (cursor, id, previous.map(|note| note.text), Some(record.text)),
        Change::Remove { previous, .. } => (cursor, id, previous.map(|note| note.text), None),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_watch_returns_every_change_once_and_in_order() -> netabase::Result<()> {
    const RESTARTS: u64 = 100;
    let (seed, mut random) = Random::from_environment();
    let cluster = Arc::new(Mutex::new(Cluster::<Note>::start(3).await?));
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> =
        (0..3_u64).map(|writer| spawn(write(Arc::clone(&cluster), writer, seed, Arc::clone(&stop)))).collect();
    let (mut restarts, mut watched) = (0, Vec::new());
    let mut cursor = None;
    while restarts < RESTARTS {
        let place = random.below(3) as usize;
        if restarts % 20 == 10 {
            let mut cluster = cluster.lock().await;
            let leader = cluster.leader().await?;
            cluster.crash(leader).await;
            sleep(Duration::from_millis(random.below(300))).await;
            cluster.restart(leader).await?;
        }
        let db = cluster.lock().await.node(place);
        let watch = db.watch(Note::all());
        let mut changes = match cursor {
            None => watch.from_round(1).await?,
            Some(cursor) => watch.after(cursor).await?,
        };
        restarts += 1;
        for _ in 0..random.below(40) {
            let change = tokio::time::timeout(Duration::from_millis(100), changes.next()).await;
            // Ends if there are no more writes at the moment, or if the node crashed.
            let Ok(Some(change)) = change else { break };
            let change = seen(change?);
            cursor = Some(change.0);
            watched.push(change);
        }
    }
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.expect("a writer does not panic")?;
    }
    // A watch without interruptions returns the same changes on each node.
    let cluster = Arc::into_inner(cluster).expect("the writers have dropped their references").into_inner();
    let last = cluster.node(0).put_record(note(u64::MAX, 0, 0)).await?.round();
    cluster.converged().await?;
    for place in 0..3 {
        let mut rest =
            cluster.node(place).watch(Note::all()).after(cursor.expect("the watch returned a change")).await?;
        let mut resumed = watched.clone();
        while resumed.last().is_none_or(|(_, id, _, _)| *id != u64::MAX) {
            resumed.push(seen(next_change(&mut rest).await?));
        }
        let mut whole = cluster.node(place).watch(Note::all()).from_round(1).await?;
        let mut all = Vec::new();
        while all.last().is_none_or(|(_, id, _, _): &SeenChange| *id != u64::MAX) {
            all.push(seen(next_change(&mut whole).await?));
        }
        assert_eq!(resumed, all, "seed {seed}, node {place}");
        assert!(all.windows(2).all(|pair| pair[0].0 < pair[1].0), "the changes are not in order");
        assert_eq!(all.last().map(|(cursor, ..)| cursor.round()), last);
        assert_consecutive(&all);
    }
    println!("{RESTARTS} lives, {} changes", watched.len());
    cluster.shutdown().await
}

/// Checks that the previous value of each change is the value that the last change of this key left.
fn assert_consecutive(all: &[SeenChange]) {
    let mut state: BTreeMap<u64, String> = BTreeMap::new();
    for (cursor, id, previous, text) in all {
        let before = match text {
            Some(text) => state.insert(*id, text.clone()),
            None => state.remove(id),
        };
        assert_eq!(before, *previous, "at {cursor}");
    }
}

/// Writes and removes notes until `stop` is set. Tries another node after an error.
async fn write(
    cluster: Arc<Mutex<Cluster<Note>>>,
    writer: u64,
    seed: u64,
    stop: Arc<AtomicBool>,
) -> netabase::Result<()> {
    let mut random = Random::new(seed ^ writer);
    let mut version = 0;
    while !stop.load(Ordering::Relaxed) {
        let db = cluster.lock().await.node(random.below(3) as usize);
        for _ in 0..20 {
            version += 1;
            let id = random.below(16);
            let written = match random.below(4) {
                0 => db.remove_record::<Note>(id).await,
                _ => db.put_record(note(id, writer, writer << 32 | version)).await,
            };
            match written {
                Ok(_) => {}
                Err(Error::NoQuorum | Error::Timeout | Error::ConnectionLost | Error::ShutDown) => break,
                // A crash cuts the power of the disk just before it stops the node.
                Err(Error::Storage { reason, .. }) if reason.contains("power of this disk was cut") => break,
                Err(other) => return Err(other),
            }
        }
    }
    Ok(())
}

async fn a_watch_returns_current_records_and_then_changes(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_records((0..3_000).map(|id| note(id, id % 7, 0))).await?;
    let stop = Arc::new(AtomicBool::new(false));
    let writing = {
        let (db, stop) = (db.clone(), Arc::clone(&stop));
        spawn(async move {
            let mut random = Random::new(1);
            let mut version = 0;
            while !stop.load(Ordering::Relaxed) {
                version += 1;
                let id = random.below(3_000);
                if random.below(3) == 0 {
                    db.remove_record::<Note>(id).await?;
                } else {
                    db.put_record(note(id, random.below(7), version)).await?;
                }
            }
            Ok::<_, Error>(())
        })
    };
    // Each watcher starts at a different time. At the end, all of them have the records of the database.
    let mut watchers = Vec::new();
    for watcher in 0..8 {
        sleep(Duration::from_millis(5)).await;
        let by_index = watcher % 2 == 0;
        let query = move || if by_index { Note::by_writer("writer 3") } else { Note::range(500..2_000) };
        let mut changes = db.watch(query()).with_current().await?;
        watchers.push((
            query(),
            by_index,
            spawn(async move {
                let mut state: BTreeMap<u64, Note> = BTreeMap::new();
                let mut received = 0;
                loop {
                    // Reads take no virtual time, so the writer needs a pause to commit between two pages.
                    received += 1;
                    if received % 100 == 0 {
                        sleep(Duration::from_millis(10)).await;
                    }
                    match next_change(&mut changes).await? {
                        Change::Put { record, previous, .. } => {
                            // The text of the last write, which every watcher receives.
                            let over = record.text == "over";
                            assert!(!by_index || record.writer == "writer 3", "the query selects {record:?}");
                            let known = state.insert(record.id, record);
                            assert_eq!(known, previous, "the previous record is the last known one");
                            if over {
                                return Ok::<_, Error>(state);
                            }
                        }
                        Change::Remove { key, previous, .. } => {
                            assert_eq!(state.remove(&key.0), previous);
                        }
                    }
                }
            }),
        ));
    }
    sleep(Duration::from_millis(500)).await;
    stop.store(true, Ordering::Relaxed);
    writing.await.expect("the writer does not panic")?;
    let over = Note { text: "over".into(), ..note(1_000, 3, 0) };
    db.put_record(over).await?;
    for (query, by_index, watcher) in watchers {
        let state = watcher.await.expect("a watcher does not panic")?;
        let mut expected = db.query(query).await?;
        expected.sort_by_key(|note| note.id);
        assert_eq!(state.into_values().collect::<Vec<_>>(), expected, "by index: {by_index}");
    }
    cluster.shutdown().await
}

/// A record that left once arrived as a put, so a cache kept it.
async fn a_record_enters_like_a_new_one_and_leaves_like_a_removed_one(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let mut changes = db.watch(Note::by_writer("writer 1")).await?;
    let mut in_json = db.json()?.watch_from_now("note", &JsonQuery::index("writer").equals("writer 1")).await?;
    for (writer, version) in [(2, 0), (1, 1), (1, 2), (2, 3), (3, 4), (1, 5)] {
        db.put_record(note(7, writer, version)).await?;
    }
    db.remove_record::<Note>(7).await?;

    let text = |version: Option<u64>| version.map(|version| version.to_string());
    let text_in_json = |note: Option<Value>| note.and_then(|note| note["text"].as_str().map(str::to_owned));
    for (before, after, has_left) in [
        (None, Some(1), false),
        (Some(1), Some(2), false),
        (Some(2), None, true),
        (None, Some(5), false),
        (Some(5), None, false),
    ] {
        let change = next_change(&mut changes).await?;
        assert_eq!(matches!(change, Change::Remove { has_left: true, .. }), has_left, "{change:?}");
        let (_, id, previous, record) = seen(change);
        assert_eq!((id, previous, record), (7, text(before), text(after)));

        let change = in_json.next().await.expect("the node runs")?;
        let shown = (text_in_json(change.previous), text_in_json(change.record), change.has_left);
        assert_eq!(shown, (text(before), text(after), has_left));
    }
    cluster.shutdown().await
}

async fn discarded_changes_are_reported() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(1).await?;
    let db = cluster.node(0);
    let first = db.put_record(note(1, 1, 1)).await?.round().expect("a write has a round");
    let mut slow = db.watch(Note::all()).from_round(first).await?;
    // 80 MB of changes, but only 64 MiB of them are kept.
    for id in 0..80 {
        db.put_record(Note { text: "x".repeat(1_000_000), ..note(id, 1, 0) }).await?;
    }
    let Err(Error::Compacted { oldest }) = db.watch(Note::all()).from_round(first).await.map(drop) else {
        panic!("the oldest changes were discarded");
    };
    assert!(oldest > first);
    let lagged = slow.next().await.expect("the watch continues");
    assert!(matches!(lagged, Err(Error::Lagged { missed }) if missed == oldest - first), "{lagged:?}");
    let again = seen(next_change(&mut slow).await?);
    let mut from_oldest = db.watch(Note::all()).from_round(oldest).await?;
    assert_eq!(seen(next_change(&mut from_oldest).await?), again);
    // The oldest available round is the same after a crash.
    drop((slow, from_oldest, db));
    cluster.crash(0).await;
    cluster.restart(0).await?;
    let refused = cluster.node(0).watch(Note::all()).from_round(first).await.map(drop);
    assert!(matches!(refused, Err(Error::Compacted { oldest: now }) if now == oldest), "{refused:?}");
    let mut resumed = cluster.node(0).watch(Note::all()).from_round(oldest).await?;
    assert_eq!(seen(next_change(&mut resumed).await?), again);
    cluster.shutdown().await
}

async fn recent_changes_stay_up_to_the_cap() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).tuning(Tuning::default().history_bytes_max(8 << 20)).await?;
    let db = cluster.node(0);
    let first = db.put_record(note(1, 1, 1)).await?.round().expect("a write has a round");
    // Each turn makes about 6 MB of changes.
    for is_kept in [true, false] {
        for writer in 0..6 {
            db.put_record(Note { text: "x".repeat(500_000), ..note(1, writer, 0) }).await?;
        }
        sleep(Duration::from_secs(15)).await;
        assert_eq!(db.watch(Note::all()).from_round(first).await.is_ok(), is_kept);
    }
    cluster.shutdown().await
}

async fn changes_older_than_a_day_stay_only_within_the_minimum() -> netabase::Result<()> {
    for (bytes_min, is_kept) in [(0, false), (16 << 20, true)] {
        let cluster = Cluster::<Note>::start(1).tuning(Tuning::default().history_bytes_min(bytes_min)).await?;
        let db = cluster.node(0);
        let first = db.put_record(note(1, 1, 1)).await?.round().expect("a write has a round");
        for writer in 0..6 {
            db.put_record(Note { text: "x".repeat(500_000), ..note(1, writer, 0) }).await?;
        }
        sleep(Duration::from_secs(15)).await;

        cluster.skew_clock_of(0, 25 * 3_600);
        sleep(Duration::from_secs(15)).await;
        assert_eq!(db.watch(Note::all()).from_round(first).await.is_ok(), is_kept);
        assert_eq!(db.json()?.history_start("note").await? > first, !is_kept);
        cluster.shutdown().await?;
    }
    Ok(())
}

async fn invalid_watches_are_refused_and_future_rounds_are_allowed() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(3).await?;
    let db = cluster.node(0);
    let refused =
        |watched: netabase::Result<Changes<Note>>| matches!(watched, Err(Error::InvalidCall { call: "watch", .. }));
    assert!(refused(db.watch(Note::all().limit(3)).await));
    assert!(refused(db.watch(Note::all().reverse()).await));
    assert!(refused(db.watch(Note::all().after(3)).await));
    assert!(refused(db.watch(Note::all()).with_current().from_round(3).await));
    #[expect(clippy::reversed_empty_ranges, reason = "the test needs a reversed range")]
    let mut turned = db.watch(Note::range(20..10)).await?;
    let round = db.put_record(note(15, 1, 1)).await?.round().expect("a write has a round");

    // A watch can start at a future round, on a node that may not have applied the last write yet.
    let mut later = cluster.node(1).watch(Note::all()).from_round(round + 1).await?;
    let second = db.put_record(note(15, 1, 2)).await?.round();
    let change = next_change(&mut later).await?;
    assert_eq!((Some(change.cursor().round()), change.key().0), (second, 15));
    let Change::Put { round, record, previous, .. } = change else { panic!("the change is a put") };
    assert_eq!((round, record, previous), (second, note(15, 1, 2), Some(note(15, 1, 1))));

    // A watch ends with its node, and does not keep the node running.
    drop(db);
    cluster.shutdown().await?;
    assert!(turned.next().await.is_none(), "a reversed range selects no records");
    assert!(later.next().await.is_none() && later.next().await.is_none());
    Ok(())
}

/// The changes of a transaction arrive in the order of its writes. An aborted transaction has no changes.
async fn a_watch_returns_each_write_of_a_transaction(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let db: Netabase<Note> = handle_kind.of(&cluster).await?;
    db.put_record(note(2, 1, 0)).await?;
    let mut changes = db.watch(Note::all()).await?;
    let aborted = db
        .transaction(async |tx| {
            tx.put_record(note(9, 9, 9))?;
            Err::<(), _>(Error::abort("aborted on purpose"))
        })
        .await;
    assert!(aborted.is_err());
    db.transaction(async |tx| {
        tx.put_record(note(3, 1, 1))?;
        tx.remove_record::<Note>(2)?;
        tx.put_record(note(1, 1, 1))
    })
    .await?;
    let mut cursors = Vec::new();
    for expected in [3, 2, 1] {
        let change = next_change(&mut changes).await?;
        assert_eq!(change.key().0, expected);
        cursors.push(change.cursor());
    }
    assert!(cursors.iter().all(|place| place.round() == cursors[0].round()) && cursors.is_sorted());
    // A watch can resume between two writes of one transaction.
    let mut resumed = db.watch(Note::all()).after(cursors[0]).await?;
    assert_eq!(next_change(&mut resumed).await?.key().0, 2);
    cluster.shutdown().await
}

/// Prints how long 2,000 writes need to reach 1,000 watchers, each of which matches two of them.
#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_watchers_each_receive_their_changes() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = cluster.node(0);
    let mut watchers = Vec::new();
    for writer in 0..1_000_u64 {
        let mut changes = db.watch(Note::by_writer(format!("writer {writer}"))).await?;
        watchers.push(spawn(async move {
            let first = next_change(&mut changes).await?.key().0;
            let second = next_change(&mut changes).await?.key().0;
            Ok::<_, Error>((first, second))
        }));
    }
    let started = Instant::now();
    db.put_records((0..2_000).map(|id| note(id, id % 1_000, 0))).await?;
    for (writer, watcher) in (0..).zip(watchers) {
        assert_eq!(watcher.await.expect("a watcher does not panic")?, (writer, writer + 1_000));
    }
    println!("2,000 writes reached 1,000 watchers within {:?}", started.elapsed());
    cluster.shutdown().await
}
