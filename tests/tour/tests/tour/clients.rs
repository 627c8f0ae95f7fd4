//! Handles of clients, which hold no data: how they survive the loss of nodes, and what the cluster refuses them.
//!
//! The tests with `test_with_node_and_client!` check in other files that the handles of clients and nodes behave alike.

mod copy;
mod devices;
mod eventual;
mod rights;
mod rules;
mod scopes;
mod teams;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use netabase::testing::{Cluster, limit_batches, spawn};
use netabase::{Change, Cursor, Error, Netabase, Record, Role, Tuning};
use netabase_tests::{Note, next_change, test_in_simulation, wait_until, write_until_accepted};

test_in_simulation!(
    a_client_survives_a_crash_of_each_member,
    a_member_that_lacks_the_admission_does_not_report_a_revoked_invite,
    a_reader_cannot_write,
    a_handle_never_reads_older_records_than_before,
    a_member_without_a_leader_reports_no_quorum,
    a_client_reports_no_quorum_and_continues_when_there_is_one,
    a_thousand_callers_share_one_client,
    a_page_token_works_on_other_handles_after_its_record_was_removed,
    results_of_several_answers_are_from_one_state
);

fn note(id: u64, text: impl Into<String>) -> Note {
    Note { id, writer: format!("writer {}", id % 3), text: text.into() }
}

/// The cursor of a change, its key, and the records before and after it.
type SeenChange = (Cursor, u64, Option<Note>, Option<Note>);

fn seen(change: Change<Note>) -> SeenChange {
    let (cursor, id) = (change.cursor(), change.key().0);
    match change {
        Change::Put { record, previous, .. } => (cursor, id, previous, Some(record)),
        Change::Remove { previous, .. } => (cursor, id, previous, None),
    }
}

/// Each write has a different effect, so that the test detects lost and repeated writes.
async fn a_client_survives_a_crash_of_each_member() -> netabase::Result<()> {
    const WRITERS: u64 = 4;
    const COUNTER: u64 = 1_000_000;
    const LAST: u64 = u64::MAX;
    let mut cluster = Cluster::<Note>::start(3).await?;
    let client = cluster.client().await?;
    client.put_record(note(COUNTER, "0")).await?;
    let mut changes = client.watch(Note::all()).from_round(1).await?;
    let watching = spawn(async move {
        let mut all = Vec::new();
        while all.last().is_none_or(|(_, id, ..): &SeenChange| *id != LAST) {
            all.push(seen(next_change(&mut changes).await?));
        }
        Ok::<_, Error>(all)
    });
    let (stop, added) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let (db, stop, added) = (client.clone(), Arc::clone(&stop), Arc::clone(&added));
            spawn(async move {
                let mut written = BTreeSet::new();
                for n in 0.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    let id = n * WRITERS + writer;
                    // Fails if the insert is applied twice.
                    db.insert_record(note(id, "inserted")).await?;
                    written.insert(id);
                    // A client must see its own write, no matter which member answers.
                    assert!(db.get_record::<Note>(id).await?.is_some(), "{id}");
                    if n % 8 == writer {
                        let add = |note: &mut Note| {
                            note.text = (note.text.parse::<u64>().expect("the text is a number") + 1).to_string();
                        };
                        db.update_record::<Note>(COUNTER, add).await?.expect("the counter exists");
                        added.fetch_add(1, Ordering::Relaxed);
                    }
                }
                Ok::<_, Error>(written)
            })
        })
        .collect();
    let progress = async || {
        let before = added.load(Ordering::Relaxed);
        wait_until(async || added.load(Ordering::Relaxed) >= before + WRITERS).await;
    };
    for index in [0, 1, 2, 0] {
        progress().await;
        cluster.crash(index).await;
        progress().await;
        cluster.restart(index).await?;
        cluster.leader().await?;
    }
    stop.store(true, Ordering::Relaxed);
    let mut written = BTreeSet::new();
    for writer in writers {
        written.extend(writer.await.expect("a writer does not panic")?);
    }
    client.put_record(note(LAST, "last")).await?;
    let counter = client.linearizable().get_record::<Note>(COUNTER).await?.expect("the counter exists");
    assert_eq!(counter.text, added.load(Ordering::Relaxed).to_string(), "each addition must be applied once");
    let there: BTreeSet<u64> = client.query(Note::range(..COUNTER)).await?.iter().map(|note| note.id).collect();
    assert_eq!(there, written);

    // The watch must return the same changes as one without interruptions, and they must lead to the current records.
    let watched = watching.await.expect("the watch does not panic")?;
    cluster.converged().await?;
    for index in 0..3 {
        let mut whole = cluster.node(index).watch(Note::all()).from_round(1).await?;
        let mut all = Vec::new();
        while all.last().is_none_or(|(_, id, ..): &SeenChange| *id != LAST) {
            all.push(seen(next_change(&mut whole).await?));
        }
        assert_eq!(watched, all, "node {index}");
    }
    let mut state = BTreeMap::new();
    for (cursor, id, previous, note) in watched {
        let before = match note {
            Some(note) => state.insert(id, note),
            None => state.remove(&id),
        };
        assert_eq!(before, previous, "at {cursor}");
    }
    assert_eq!(state.into_values().collect::<Vec<_>>(), client.query(Note::all()).await?);
    println!("{} inserts, {} additions", written.len(), added.load(Ordering::Relaxed));
    client.shutdown().await?;
    cluster.shutdown().await
}

async fn results_of_several_answers_are_from_one_state() -> netabase::Result<()> {
    limit_batches(20);
    let mut cluster = Cluster::<Note>::start(3).await?;
    // Without a delay, a read would take no time, and no write could commit between two of its answers.
    cluster.delay_messages(Duration::from_millis(1)..Duration::from_millis(3));
    let client = cluster.client().await?;
    let notes = 120;
    let all = |version: u64| (0..notes).map(move |id| note(id, format!("{version:>1000}"))).collect::<Vec<_>>();
    client.put_records(all(0)).await?;
    let writing = {
        let (db, stop) = (cluster.node(0), Arc::new(AtomicBool::new(false)));
        let stopped = Arc::clone(&stop);
        let writer = spawn(async move {
            let mut version = 0;
            while !stopped.load(Ordering::Relaxed) {
                version += 1;
                // Change the first and the last record together.
                db.transaction(async |tx| {
                    tx.put_record(note(0, format!("{version:>1000}")))?;
                    tx.put_record(note(notes - 1, format!("{version:>1000}")))
                })
                .await?;
            }
            Ok::<_, Error>(())
        });
        (stop, writer)
    };
    for round in 0..10 {
        let query = if round % 2 == 0 { Note::all() } else { Note::by_writer(..) };
        let mut read = client.query(query).await?;
        read.sort_by_key(|note| note.id);
        assert_eq!(read.len() as u64, notes);
        assert_eq!(read[0].text, read[read.len() - 1].text, "the records are from different states");
        let keys = (0..notes).chain([notes + 7]);
        let got = client.get_records::<Note>(keys).await?;
        assert_eq!((got.len() as u64, got.last()), (notes + 1, Some(&None)));
        let text = |index: u64| got[index as usize].as_ref().map(|note| note.text.clone());
        assert_eq!(text(0), text(notes - 1), "the records are from different states");
    }
    writing.0.store(true, Ordering::Relaxed);
    writing.1.await.expect("the writer does not panic")?;

    // If a member crashes during a long read, the client continues at another member.
    let reading = spawn({
        let client = client.clone();
        async move {
            let mut streamed = 0;
            let mut stream = client.stream(Note::all());
            while let Some(note) = stream.next().await {
                note?;
                streamed += 1;
            }
            Ok::<_, Error>((streamed, client.query(Note::all()).await?.len() as u64))
        }
    });
    for index in 0..3 {
        cluster.crash(index).await;
        cluster.restart(index).await?;
    }
    assert_eq!(reading.await.expect("the read does not panic")?, (notes, notes));
    assert_eq!(client.count(Note::by_writer("writer 0")).await?, notes / 3);
    let explain = client.explain(Note::by_writer("writer 0").limit(10)).await?;
    assert_eq!((explain.rows, explain.lookups), (10, 10));
    cluster.shutdown().await
}

async fn a_reader_cannot_write() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(3).await?;
    let (client, reader) = (cluster.client().await?, cluster.reader().await?);
    let round = client.put_record(note(1, "one")).await?.round().expect("a write has a round");
    let status = client.status().await?;
    assert_eq!((status.role, status.peer_id), (Role::Client, client.peer_id()));
    assert!(status.applied_round >= round && status.members.len() == 3 && status.leader.is_some(), "{status:?}");
    assert_eq!(reader.status().await?.role, Role::Reader);
    assert!(reader.linearizable().get_record::<Note>(1).await?.is_some());
    let mut changes = reader.watch(Note::all()).from_round(round).await?;
    assert_eq!(next_change(&mut changes).await?.key().0, 1);
    let refused = [
        reader.put_record(note(2, "two")).await.map(drop),
        reader.put_records([note(2, "two")]).await.map(drop),
        reader.request_id([1; 16]).remove_record::<Note>(1).await.map(drop),
        reader.transaction(async |tx| tx.put_record(note(2, "two"))).await.map(drop),
    ];
    for refused in refused {
        let refused = match refused.expect_err("a reader must not write") {
            Error::Batch { source, applied: 0, .. } => *source,
            error => error,
        };
        assert!(matches!(refused, Error::NotAuthorized { .. }), "{refused}");
        assert!(!refused.may_have_happened());
    }
    let (_, there) = reader.transaction(async |tx| tx.query(Note::all()).await).await?;
    assert_eq!(there.len(), 1);
    // The two clients may use different members. Repeat until both have applied the same round.
    let (theirs, ours) = loop {
        let (theirs, ours) = (reader.state_hash().await?, client.state_hash().await?);
        if theirs.round == ours.round {
            break (theirs, ours);
        }
    };
    assert_eq!(theirs, ours);
    cluster.shutdown().await
}

/// If a member has not applied what the handle has already seen, it waits, or the client asks another member.
async fn a_handle_never_reads_older_records_than_before() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(3).await?;
    let mut clients = Vec::new();
    for _ in 0..6 {
        clients.push(cluster.client().await?);
    }
    for n in 0..200_u64 {
        let writer = &clients[n as usize % clients.len()];
        writer.put_record(note(1, n.to_string())).await?;
        let read = writer.get_record::<Note>(1).await?.expect("the note exists");
        assert_eq!(read.text, n.to_string());
        // Another handle sees the write only with a linearizable read.
        let reader = &clients[(n as usize + 1) % clients.len()];
        let read = reader.linearizable().get_record::<Note>(1).await?.expect("the note exists");
        assert_eq!(read.text, n.to_string());
    }
    cluster.shutdown().await
}

/// The remaining member has no leader to which it could send a command, so the command did not happen.
async fn a_member_without_a_leader_reports_no_quorum() -> netabase::Result<()> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(4));
    let mut cluster = Cluster::<Note>::start(3).tuning(tuning).await?;
    let client = cluster.client().await?;
    client.put_record(note(1, "one")).await?;
    let leader = cluster.leader().await?;
    cluster.crash(leader).await;
    cluster.crash((leader + 1) % 3).await;
    // The first write may have been sent to the leader before its loss was detected, so its outcome may be unknown.
    let first = client.put_record(note(2, "two")).await.expect_err("no quorum");
    assert!(matches!(first, Error::Timeout | Error::NoQuorum), "{first}");
    let refused = client.put_record(note(3, "three")).await.expect_err("no quorum");
    assert!(matches!(refused, Error::NoQuorum), "{refused}");
    for index in 0..3 {
        cluster.restart(index).await?;
    }
    write_until_accepted(&client, 4).await?;
    assert!(client.get_record::<Note>(3).await?.is_none(), "a write that failed with `NoQuorum` happened");
    cluster.shutdown().await
}

/// Regression test: the client took the word of that member, and told its user to ask for a new invite.
async fn a_member_that_lacks_the_admission_does_not_report_a_revoked_invite() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    let leader = cluster.leader().await?;
    let (follower, lagging) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.crash(lagging).await;
    let client = cluster.client().await?;
    cluster.crash_all(netabase::testing::Unsynced::Kept).await;
    cluster.restart(lagging).await?;
    let refused = client.get_record::<Note>(1).await;
    assert!(matches!(refused, Err(Error::NoQuorum)), "{refused:?}");
    cluster.restart(follower).await?;
    write_until_accepted(&client, 1).await?;
    cluster.shutdown().await
}

async fn a_client_reports_no_quorum_and_continues_when_there_is_one() -> netabase::Result<()> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(2));
    let mut cluster = Cluster::<Note>::start(3).tuning(tuning).await?;
    let client = cluster.client().await?;
    client.put_record(note(1, "one")).await?;
    let leader = cluster.leader().await?;
    for index in (0..3).filter(|index| *index != leader) {
        cluster.crash(index).await;
    }
    assert!(client.get_record::<Note>(1).await?.is_some(), "local reads need no quorum");
    // The leader may have proposed the first write before it detected the loss, so its outcome may be unknown.
    let first = client.put_record(note(2, "two")).await.expect_err("no quorum");
    assert!(matches!(first, Error::Timeout | Error::NoQuorum), "{first}");
    let refused = client.put_record(note(3, "three")).await.expect_err("no quorum");
    assert!(matches!(refused, Error::NoQuorum), "{refused}");
    let unread = client.linearizable().get_record::<Note>(1).await.expect_err("no quorum");
    assert!(matches!(unread, Error::NoQuorum), "{unread}");
    for index in 0..3 {
        cluster.restart(index).await?;
    }
    write_until_accepted(&client, 4).await?;
    assert!(client.get_record::<Note>(3).await?.is_none(), "a write that failed with `NoQuorum` happened");

    cluster.crash_all(netabase::testing::Unsynced::Lost).await;
    let alone = client.get_record::<Note>(1).await.expect_err("no member is running");
    assert!(matches!(alone, Error::NoQuorum), "{alone}");
    let mut waiting = Box::pin(spawn({
        let client = client.clone();
        async move { client.watch(Note::all()).await.map(drop) }
    }));
    for index in 0..3 {
        cluster.restart(index).await?;
    }
    let _ = (&mut waiting).await.expect("the call does not panic");
    write_until_accepted(&client, 5).await?;

    // After a shutdown, every call returns `ShutDown`.
    let mut changes = client.watch(Note::all()).await?;
    client.clone().shutdown().await?;
    assert!(changes.next().await.is_none());
    assert!(matches!(client.get_record::<Note>(1).await, Err(Error::ShutDown)));
    assert!(matches!(client.put_record(note(1, "")).await, Err(Error::ShutDown)));
    assert!(matches!(client.transaction(async |_| Ok(())).await, Err(Error::ShutDown)));
    assert!(matches!(client.watch(Note::all()).await.map(drop), Err(Error::ShutDown)));
    cluster.shutdown().await
}

/// One client can serve many parallel callers despite its limits.
async fn a_thousand_callers_share_one_client() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(3).await?;
    let client: Netabase<Note> = cluster.client().await?;
    let calls: Vec<_> = (0..1_000_u64)
        .map(|n| {
            let db = client.clone();
            spawn(async move {
                db.insert_record(note(n, "")).await?;
                db.transaction(async |tx| {
                    let mut read = tx.get_record::<Note>(n).await?.expect("the note was inserted");
                    read.text = "read and written".into();
                    tx.put_record(read)
                })
                .await?;
                db.get_record::<Note>(n).await
            })
        })
        .collect();
    for (n, call) in (0..).zip(calls) {
        assert_eq!(call.await.expect("a call does not panic")?, Some(note(n, "read and written")));
    }
    let mut watches = Vec::new();
    let refused = loop {
        match client.watch(Note::all()).await {
            Ok(watch) => watches.push(watch),
            Err(error) => break error,
        }
    };
    assert!(matches!(refused, Error::Overloaded { limit, .. } if limit == watches.len()), "{refused}");
    client.put_record(note(7, "sent to all watchers")).await?;
    for watch in &mut watches {
        assert_eq!(next_change(watch).await?.key().0, 7);
    }
    cluster.shutdown().await
}

async fn a_page_token_works_on_other_handles_after_its_record_was_removed() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(3).await?;
    let handles = [cluster.node(0), cluster.client().await?, cluster.node(1)];
    let mut earlier = Some(serde_json::from_str(r#""damaged""#).expect("a string"));
    for query in [Note::all(), Note::all().reverse(), Note::by_writer(..), Note::by_writer(..).reverse()] {
        let refused = handles[0].page(query.clone(), earlier.take()).await;
        assert!(matches!(refused, Err(Error::InvalidCall { call: "page", .. })), "{refused:?}");
        handles[0].put_records((0..12).map(Note::of)).await?;
        let expected = handles[0].query(query.clone()).await?;
        let mut token = None;
        for (db, expected) in handles.iter().zip(expected.chunks(4)) {
            earlier.clone_from(&token);
            let page = db.linearizable().page(query.clone().limit(4), token).await?;
            assert_eq!(page.records, expected);
            db.remove_record::<Note>(expected[3].id).await?;
            token = page.next.map(|next| next.to_string().parse()).transpose()?;
        }
        assert_eq!(token, None);
    }
    cluster.shutdown().await
}
