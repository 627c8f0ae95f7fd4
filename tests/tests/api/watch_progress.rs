//! A watch tells how far it has come, also if it has no change to report.

use std::time::Duration;

use netabase::testing::Cluster;
use netabase::{Change, Changes, Error, JsonQuery, Record as _, Tuning};
use netabase_tests::{HandleKind, Note, next_change, test_in_simulation};
use tokio::time::timeout;

test_in_simulation!(
    node and client:
    the_cursor_of_a_quiet_watch_advances,
    the_cursor_of_a_watch_never_passes_an_unread_change,
    the_current_records_have_an_end,
    a_watch_continues_after_each_current_record,
    a_cursor_among_other_records_is_refused,
    a_json_watch_tells_its_progress
);

test_in_simulation!(a_node_that_lags_continues_among_the_current_records, a_cursor_among_discarded_records_is_refused);

const DEADLINE: Duration = Duration::from_secs(20);

async fn next_id(changes: &mut Changes<Note>) -> netabase::Result<u64> {
    let change = timeout(DEADLINE, changes.next()).await.expect("a change arrives in time");
    Ok(change.ok_or(Error::ShutDown)??.key().0)
}

/// A cursor once came only with a change, so it expired while other records were written.
async fn the_cursor_of_a_quiet_watch_advances(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let mut changes = db.watch(Note::range(..10)).await?;
    let round = db.put_records((10..50).map(Note::of)).await?.round().expect("a write has a round");
    let advanced = async {
        while changes.cursor().is_none_or(|cursor| cursor.round() < round) {
            assert!(timeout(Duration::from_millis(5), changes.next()).await.is_err(), "nothing matches");
        }
    };
    timeout(DEADLINE, advanced).await.expect("the cursor advances in time");
    db.put_record(Note::of(1)).await?;
    let mut resumed = db.watch(Note::all()).after(changes.cursor().expect("it has advanced")).await?;
    assert_eq!(next_id(&mut resumed).await?, 1);
    cluster.shutdown().await
}

async fn a_json_watch_tells_its_progress(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let (records, all) = (db.json()?, netabase::JsonQuery::all());
    db.put_record(Note::of(1)).await?;
    let mut changes = records.watch("note", &all, None).await?;
    db.put_record(Note::of(2)).await?;
    assert_eq!(changes.next_current().await?.map(|note| note["id"].clone()), Some(1.into()));
    assert_eq!(changes.next_current().await?, None);
    let mut resumed = records.watch("note", &all, changes.cursor()).await?;
    for changes in [&mut changes, &mut resumed] {
        assert_eq!(changes.next().await.ok_or(Error::ShutDown)??.key, 2);
    }
    cluster.shutdown().await
}

async fn the_cursor_of_a_watch_never_passes_an_unread_change(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let mut changes = db.watch(Note::all()).await?;
    // On a node, the first changes come from the table, and the later ones from the queue.
    for ids in [0..4, 4..8, 8..12] {
        db.transaction(async |tx| ids.clone().try_for_each(|id| tx.put_record(Note::of(id)))).await?;
        for id in ids {
            let mut resumed = db.watch(Note::all()).after(changes.cursor().expect("it has no current records")).await?;
            assert_eq!((next_id(&mut resumed).await?, next_id(&mut changes).await?), (id, id));
        }
    }
    let before = changes.cursor();
    db.shutdown().await?;
    assert!(changes.next().await.is_none());
    assert!(changes.cursor() >= before, "an ended watch keeps its cursor");
    Ok(())
}

async fn the_current_records_have_an_end(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    // The last number takes several pages on a node, and several answers on a client.
    for (count, is_quiet) in [(0, true), (1, true), (1, false), (12, true), (12, false)] {
        db.put_records((0..count).map(|id| Note { text: "x".repeat(90_000), ..Note::of(id) })).await?;
        let mut changes = db.watch(Note::all()).with_current().await?;
        if !is_quiet {
            db.remove_record::<Note>(0).await?;
        }
        let mut ids = Vec::new();
        assert!(count == 0 || changes.cursor().is_none());
        while let Some(note) = timeout(DEADLINE, changes.next_current()).await.expect("the records end in time")? {
            ids.push(note.id);
        }
        assert_eq!(ids, Vec::from_iter(0..count));
        assert!(changes.cursor().is_some() && changes.next_current().await?.is_none());
        if !is_quiet {
            assert_eq!(next_id(&mut changes).await?, 0);
        }
    }
    cluster.shutdown().await
}

/// The cursor of each current record once continued after all of them.
async fn a_watch_continues_after_each_current_record(handle_kind: HandleKind) -> netabase::Result<()> {
    const COUNT: u64 = 12;
    let cluster = Cluster::<Note>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    // They take several pages on a node, and several answers on a client. The index reverses their order.
    let note = |id: u64| Note { id, writer: (99 - id).to_string(), text: "x".repeat(90_000) };
    db.put_records((0..COUNT).map(note)).await?;

    let mut changes = db.watch(Note::by_writer(..)).with_current().await?;
    let mut in_json = db.json()?.watch("note", &JsonQuery::all(), None).await?;
    db.remove_record::<Note>(5).await?;
    db.put_record(note(COUNT)).await?;
    for position in 0..COUNT {
        let change = next_change(&mut changes).await?;
        assert!(matches!(&change, Change::Put { record, .. } if *record == note(COUNT - 1 - position)), "{position}");
        changes = db.watch(Note::by_writer(..)).after(change.cursor().to_string().parse()?).await?;

        let change = in_json.next().await.expect("the node runs")?;
        assert!(change.key == position && change.record.is_some(), "{position}");
        in_json = db.json()?.watch("note", &JsonQuery::all(), Some(change.cursor)).await?;
    }

    for id in [5, COUNT] {
        assert_eq!(next_id(&mut changes).await?, id);
        assert_eq!(in_json.next().await.expect("the node runs")?.key, id);
    }
    cluster.shutdown().await
}

async fn a_cursor_among_other_records_is_refused(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_records((0..3).map(Note::of)).await?;
    let cursor = next_change(&mut db.watch(Note::all()).with_current().await?).await?.cursor();

    // The second query has the record of the cursor, but other ones may follow it there.
    for other in [Note::range(1..), Note::by_writer(..)] {
        let refused = db.watch(other).after(cursor).await;
        assert!(matches!(refused, Err(Error::InvalidCall { call: "after", .. })), "{refused:?}");
    }
    cluster.shutdown().await
}

async fn a_cursor_among_discarded_records_is_refused() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).tuning(Tuning::default().history_bytes_max(8 << 20)).await?;
    let db = cluster.node(0);
    db.put_records((0..3).map(Note::of)).await?;
    let cursor = next_change(&mut db.watch(Note::all()).with_current().await?).await?.cursor();

    let pruned = async {
        while db.watch(Note::all()).from_round(cursor.round() + 1).await.is_ok() {
            db.put_record(Note { text: "x".repeat(500_000), ..Note::of(1) }).await?;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Ok::<_, Error>(())
    };
    timeout(Duration::from_secs(300), pruned).await.expect("the history is pruned in time")?;
    let refused = db.watch(Note::all()).after(cursor).await;
    assert!(matches!(refused, Err(Error::Compacted { .. })), "{refused:?}");
    cluster.shutdown().await
}

/// From its own older records, the node would skip the changes up to the round of the cursor.
async fn a_node_that_lags_continues_among_the_current_records() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    let leader = cluster.leader().await?;
    let [other, lagging] = [1, 2].map(|step| (leader + step) % 3);
    let db = cluster.node(leader);
    db.put_record(Note::of(0)).await?;
    cluster.converged().await?;

    cluster.partition([&[leader, other], &[lagging]]);
    db.put_records((1..3).map(Note::of)).await?;
    let cursor = next_change(&mut db.watch(Note::all()).with_current().await?).await?.cursor();
    let mut resuming = cluster.node(lagging).watch(Note::all()).after(cursor).into_future();
    assert!(timeout(Duration::from_millis(100), &mut resuming).await.is_err(), "the node lacks these records");

    cluster.heal();
    let mut changes = timeout(DEADLINE, resuming).await.expect("the node catches up in time")?;
    for id in 1..3 {
        assert_eq!(next_id(&mut changes).await?, id);
    }
    cluster.shutdown().await
}
