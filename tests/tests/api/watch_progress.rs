//! A watch tells how far it has come, also if it has no change to report.

use std::time::Duration;

use netabase::testing::Cluster;
use netabase::{Changes, Error, Record as _};
use netabase_tests::{HandleKind, Note, test_in_simulation};
use tokio::time::timeout;

test_in_simulation!(
    node and client:
    the_cursor_of_a_quiet_watch_advances,
    the_cursor_of_a_watch_never_passes_an_unread_change,
    the_current_records_have_an_end,
    a_json_watch_tells_its_progress
);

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
