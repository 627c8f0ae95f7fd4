//! The nodes of a running cluster are upgraded one after the other to a program with a later version of the record
//! type.

mod attributes;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use netabase::store::Store;
use netabase::{Error, Event, Netabase, Record as _, RecordStatus, Role, StoreKind};
use netabase_tests::{Note, NoteV2, Processes, TestError, record, wait_until};

use tempfile::TempDir;

const NODES: usize = 3;
const CALLERS: usize = 4;
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the first id for the writers of a node in one part of the test, so that no two writers use the same id.
fn first_id(node: usize, part: u64) -> u64 {
    (node as u64 + 1) << 40 | part << 32
}

fn write(cluster: &mut Processes, node: usize, part: u64) -> Result<(), TestError> {
    cluster.send(node, &format!("write {} {CALLERS}", first_id(node, part)))
}

fn missing(cluster: &mut Processes, node: usize, dir: &Path) -> Result<String, TestError> {
    let ids = dir.join("ids");
    let acknowledged: Vec<String> = cluster.acknowledged().iter().map(ToString::to_string).collect();
    std::fs::write(&ids, acknowledged.join("\n")).map_err(|error| TestError(error.to_string()))?;
    cluster.ask(node, &format!("check {}", ids.display()))
}

#[test]
#[expect(clippy::disallowed_methods, reason = "polls other processes, with a deadline")]
fn a_cluster_is_upgraded_node_by_node_during_writes() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let mut cluster = Processes::start(Path::new(env!("CARGO_BIN_EXE_netabase-test-node")), dir.path(), NODES)?;
    for node in 0..NODES {
        write(&mut cluster, node, 0)?;
    }
    cluster.wait_for_writes(200)?;

    for node in 0..NODES {
        if node > 0 {
            let told = cluster.ask(0, "records")?;
            assert!(told.contains("newest: 2, active: Some(1)"), "{told}");
            assert!(
                told.contains(cluster.peer(NODES - 1)),
                "it names the nodes that cannot read the new version: {told}"
            );
            // A query of an index that is not complete scans.
            let counted = cluster.ask(0, "counted 0")?;
            assert!(counted.parse::<u64>().is_ok(), "{counted}");
        }
        cluster.kill(node)?;
        cluster.set_version(node, 2);
        cluster.restart(node)?;
        write(&mut cluster, node, 1)?;
        cluster.wait_for_writes(200)?;
        if node == 0 {
            // No record is in the new version yet, so this node can still go back to the old program.
            cluster.kill(node)?;
            cluster.set_version(node, 1);
            cluster.restart(node)?;
            write(&mut cluster, node, 2)?;
            cluster.wait_for_writes(200)?;
            cluster.kill(node)?;
            cluster.set_version(node, 2);
            cluster.restart(node)?;
            write(&mut cluster, node, 3)?;
        }
    }
    let since = Instant::now();
    loop {
        let told = cluster.ask(0, "records")?;
        if told.contains("newest: 2, active: Some(2), oldest: Some(2), missing: [], stuck: None") {
            break;
        }
        assert!(since.elapsed() < PROGRESS_TIMEOUT, "the rows are not converted: {told}");
        std::thread::sleep(Duration::from_millis(20));
    }
    cluster.wait_for_writes(200)?;
    for node in 0..NODES {
        cluster.ask(node, "pause")?;
    }
    cluster.wait_for_same_hash()?;
    for node in 0..NODES {
        assert_eq!(missing(&mut cluster, node, dir.path())?, "0", "node {node}");
    }
    // The text is empty if the id is a multiple of 40. The new index must contain all of these notes, old and new.
    let empty = cluster.acknowledged().iter().filter(|id| **id % 40 == 0).count() as u64;
    let counted: u64 = cluster.ask(1, "counted 0")?.parse().map_err(|_| TestError("not a number".into()))?;
    assert!(counted >= empty && empty > 0, "{counted} of {empty}");

    let refused = cluster.join(0);
    let why = refused.err().map_or_else(String::new, |error| error.to_string());
    assert!(
        why.contains("`note` version 2") && why.contains("`note` version 1"),
        "a fourth node with the old program must be refused: {why}"
    );
    // An upgraded node can no longer go back to the old program.
    cluster.kill(2)?;
    cluster.set_version(2, 1);
    let why = cluster.restart(2).err().map_or_else(String::new, |error| error.to_string());
    assert!(why.contains("`note` version 2, which is in use"), "the old program must be refused: {why}");
    cluster.set_version(2, 2);
    cluster.restart(2)?;
    cluster.wait_for_same_hash()?;
    assert!(cluster.panics().is_empty(), "{:?}", cluster.panics());
    println!(
        "{} acknowledged, none missing; longest stall {:?}",
        cluster.acknowledged_count(),
        cluster.longest_stall()
    );
    Ok(())
}

/// Clients can be upgraded before the members. Clients with the old program are refused once they cannot read the new
/// version.
#[tokio::test(flavor = "multi_thread")]
async fn old_and_new_clients_are_served_while_both_can_read() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let start = || Netabase::<Note>::start().data_dir(dir.path()).listen("/ip4/127.0.0.1/tcp/0");
    let node = start().await?;
    let later = Netabase::<NoteV2>::connect(node.invite(Role::Client).await?).await?;
    later.put_record(NoteV2::from(Note::of(41))).await?;
    assert_eq!(
        node.get_record::<Note>(41).await?,
        Some(Note::of(41)),
        "the record is in the version that the member reads"
    );
    assert_eq!(later.get_record::<NoteV2>(41).await?, Some(NoteV2::from(Note::of(41))));
    let refused = later.query(NoteV2::by_bytes(3)).await.expect_err("the member has no such index");
    assert!(!refused.may_have_happened(), "{refused}");
    let records: Vec<RecordStatus> = later.status().await?.records;
    assert_eq!((records[0].newest, records[0].active), (2, Some(1)));
    let (invite, of_before) = (node.invite(Role::Client).await?, node.invite(Role::Client).await?);
    later.shutdown().await?;
    let port = node.status().await?.listen_addresses;
    node.shutdown().await?;

    let listen = port.first().expect("the node listened").to_string();
    let node = Netabase::<NoteV2>::start().data_dir(dir.path()).listen(listen).await?;
    let later = Netabase::<NoteV2>::connect(invite).await?;
    later.put_record(NoteV2::from(Note::of(80))).await?;
    wait_until(|| async { later.query(NoteV2::by_bytes(0)).await.is_ok_and(|found| found.len() == 1) }).await;
    let before = Netabase::<Note>::connect(of_before).await.map(drop);
    assert!(matches!(before, Err(Error::SchemaMismatch { .. })), "{before:?}");
    later.shutdown().await?;
    node.shutdown().await
}

/// Creates a cluster of a voter and a learner with the old program, and shuts it down. Returns their directories, and
/// the address of the voter.
async fn voter_and_learner() -> netabase::Result<(TempDir, TempDir, String)> {
    let (dir, other) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    let voter = Netabase::<Note>::start().data_dir(dir.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    let learner = Netabase::<Note>::start().data_dir(other.path()).join(voter.invite(Role::Learner).await?).await?;
    wait_until(|| async { voter.status().await.is_ok_and(|status| status.records[0].missing.is_empty()) }).await;
    let listen = voter.status().await?.listen_addresses.first().expect("the node listens").to_string();
    voter.shutdown().await?;
    learner.shutdown().await?;
    Ok((dir, other, listen))
}

/// A client that queries an unfinished index gets an error, and keeps its connection to the member.
#[tokio::test(flavor = "multi_thread")]
async fn a_query_of_an_unfinished_index_returns_an_error() -> netabase::Result<()> {
    let (dir, _learner, listen) = voter_and_learner().await?;
    let voter = Netabase::<NoteV2>::start().data_dir(dir.path()).listen(listen).await?;
    let client = Netabase::<NoteV2>::connect(voter.invite(Role::Client).await?).await?;
    client.put_record(NoteV2::from(Note::of(41))).await?;
    let mut events = client.events();
    for _ in 0..2 {
        let refused = client.count(NoteV2::by_bytes(0).limit(0)).await.expect_err("not every member reads version 2");
        assert!(matches!(&refused, Error::IndexNotReady { index, .. } if index == "bytes"), "{refused}");
        assert_eq!(client.count(NoteV2::by_bytes(..)).await?, client.count(NoteV2::all()).await?);
    }
    let moved = tokio::time::timeout(Duration::from_millis(50), events.next()).await;
    assert!(!matches!(moved, Ok(Some(Event::Disconnected { .. }))), "{moved:?}");
    client.shutdown().await?;
    voter.shutdown().await
}

/// Regression test: while a new version is activated, no write may be refused because the writer learns of it late.
/// This also holds if there are only few rows to convert.
#[tokio::test(flavor = "multi_thread")]
async fn no_write_is_refused_while_a_version_is_activated() -> netabase::Result<()> {
    let (dir, other, listen) = voter_and_learner().await?;
    let voter = Netabase::<NoteV2>::start().data_dir(dir.path()).listen(listen).await?;
    let client = Netabase::<NoteV2>::connect(voter.invite(Role::Client).await?).await?;

    let (is_over, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let writing: Vec<_> = (0..CALLERS as u64)
        .map(|caller| (client.clone(), Arc::clone(&is_over), Arc::clone(&written), caller << 32))
        .map(|(client, is_over, written, first)| {
            tokio::spawn(async move {
                let mut id = first;
                while !is_over.load(Ordering::Relaxed) {
                    client.put_record(NoteV2::from(Note::of(first + id % 10))).await?;
                    written.fetch_add(1, Ordering::Relaxed);
                    id += 1;
                }
                Ok::<_, Error>(id - first)
            })
        })
        .collect();
    let learner = Netabase::<NoteV2>::start().data_dir(other.path()).await?;
    wait_until(|| async { voter.status().await.is_ok_and(|status| status.records[0].oldest == Some(2)) }).await;
    let goal = written.load(Ordering::Relaxed) + 200;
    wait_until(|| async {
        written.load(Ordering::Relaxed) >= goal || writing.iter().any(|caller| caller.is_finished())
    })
    .await;
    is_over.store(true, Ordering::Relaxed);
    for written in writing {
        assert!(written.await.expect("a writer does not panic")? > 0);
    }
    client.shutdown().await?;
    learner.shutdown().await?;
    voter.shutdown().await
}

/// A later program may drop support for old versions that are no longer stored. A node with such a program cannot apply
/// the log from the beginning, so it joins with a snapshot.
#[tokio::test(flavor = "multi_thread")]
async fn a_program_without_the_first_version_can_join() -> netabase::Result<()> {
    record!(OnlyNoteV2(name = "note", version = 2, oldest) {
        #[netabase(index)] writer: String,
        text: String,
        #[netabase(index)] bytes: u64,
    });

    let (dir, other) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    let node = Netabase::<Note>::start().data_dir(dir.path()).await?;
    node.put_records((0..100).map(Note::of)).await?;
    node.shutdown().await?;
    let node = Netabase::<NoteV2>::start().data_dir(dir.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    wait_until(|| async { node.status().await.is_ok_and(|status| status.records[0].oldest == Some(2)) }).await;
    let invite = node.invite(Role::Voter).await?;
    let joined = Netabase::<OnlyNoteV2>::start().data_dir(other.path()).join(invite).await?;
    let texts = joined.query(OnlyNoteV2::by_bytes(0)).await?.into_iter().map(|note| note.id);
    assert_eq!(texts.collect::<Vec<_>>(), [0, 40, 80]);
    node.put_record(NoteV2::from(Note::of(120))).await?;
    wait_until(|| async { joined.count(OnlyNoteV2::by_bytes(0)).await.is_ok_and(|found| found == 4) }).await;
    joined.shutdown().await?;
    let joined = Netabase::<OnlyNoteV2>::start().data_dir(other.path()).await?;
    joined.linearizable().count(OnlyNoteV2::by_bytes(0)).await.map(|found| assert_eq!(found, 4))?;
    joined.shutdown().await?;
    node.shutdown().await
}

mod town {
    use netabase::prelude::*;
    use netabase_tests::impl_from;
    use serde::{Deserialize, Serialize};

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(name = "town")]
    pub(crate) struct Town {
        #[netabase(key)]
        pub(crate) id: u64,
        #[netabase(index)]
        pub(crate) code: String,
        #[netabase(index)]
        pub(crate) country: String,
    }

    /// Version 2: the index `code` has keys of another type, and `country` has no index.
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(name = "town", version = 2, from = Town, into = Town)]
    pub(crate) struct TownV2 {
        #[netabase(key)]
        pub(crate) id: u64,
        #[netabase(index)]
        pub(crate) code: u32,
        pub(crate) country: String,
    }

    impl_from!(Town => TownV2, |Town { id, code, country }| TownV2 { id, code: code.parse().unwrap_or(0), country });
    impl_from!(TownV2 => Town, |TownV2 { id, code, country }| Town { id, code: code.to_string(), country });
}

/// Two versions can have an index with the same name but different keys. A client must get the right records.
#[tokio::test(flavor = "multi_thread")]
async fn an_index_with_other_keys_in_another_version_is_not_confused() -> netabase::Result<()> {
    use town::{Town, TownV2};

    let (dir, other) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    let voter = Netabase::<Town>::start().data_dir(dir.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    let paris = Town { id: 1, code: "75000".into(), country: "France".into() };
    voter.put_record(paris.clone()).await?;
    let later = Netabase::<TownV2>::connect(voter.invite(Role::Client).await?).await?;
    let found = later.query(TownV2::by_code(75_000)).await?;
    assert_eq!(Vec::from_iter(found.iter().map(|town| town.id)), [1], "at a member with the old program");
    assert_eq!(later.count(TownV2::by_code(75_000)).await?, 1);
    later.shutdown().await?;

    let learner = Netabase::<Town>::start().data_dir(other.path()).join(voter.invite(Role::Learner).await?).await?;
    wait_until(|| async { voter.status().await.is_ok_and(|status| status.records[0].missing.is_empty()) }).await;
    let listen = voter.status().await?.listen_addresses.first().expect("the node listens").to_string();
    voter.shutdown().await?;
    learner.shutdown().await?;
    let voter = Netabase::<TownV2>::start().data_dir(dir.path()).listen(listen).await?;
    let before = Netabase::<Town>::connect(voter.invite(Role::Client).await?).await?;
    assert_eq!(before.query(Town::by_code("75000")).await?, std::slice::from_ref(&paris));
    assert_eq!(before.count(Town::by_country("France")).await?, 1);
    let (_, found) = before.transaction(async |tx| tx.query(Town::by_code("75000")).await).await?;
    assert_eq!(found, [paris]);
    let mut watch = before.watch(Town::by_country("Italy")).await?;
    before.put_record(Town { id: 2, code: "00100".into(), country: "Italy".into() }).await?;
    let change = tokio::time::timeout(PROGRESS_TIMEOUT, watch.next()).await;
    assert!(matches!(change, Ok(Some(Ok(_)))), "{change:?}");
    before.shutdown().await?;
    voter.shutdown().await
}

/// The only voter is upgraded while a learner still has the old program. The voter starts without waiting, and
/// activates the new version after the learner was upgraded.
#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_does_not_wait_for_its_learner() -> netabase::Result<()> {
    let (dir, other) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    let voter = Netabase::<Note>::start().data_dir(dir.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    let invite = voter.invite(Role::Learner).await?;
    let learner = Netabase::<Note>::start().data_dir(other.path()).join(invite).await?;
    wait_until(|| async { voter.status().await.is_ok_and(|status| status.records[0].missing.is_empty()) }).await;
    let listen = voter.status().await?.listen_addresses.first().expect("the node listens").to_string();
    voter.shutdown().await?;

    let voter = Netabase::<NoteV2>::start().data_dir(dir.path()).listen(listen).await?;
    voter.put_record(NoteV2::from(Note::of(41))).await?;
    let records = voter.status().await?.records;
    assert_eq!((records[0].newest, records[0].active, &records[0].missing[..]), (2, Some(1), &[learner.peer_id()][..]));
    wait_until(|| async { learner.get_record::<Note>(41).await.is_ok_and(|note| note == Some(Note::of(41))) }).await;
    learner.shutdown().await?;
    let learner = Netabase::<NoteV2>::start().data_dir(other.path()).await?;
    wait_until(|| async { learner.status().await.is_ok_and(|status| status.records[0].oldest == Some(2)) }).await;
    assert_eq!(learner.get_record::<NoteV2>(41).await?, Some(NoteV2::from(Note::of(41))));
    learner.shutdown().await?;
    voter.shutdown().await
}

#[test]
fn a_store_is_upgraded_when_it_is_opened() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let path = dir.path().join("notes.redb");
    let store = Store::<Note>::open(&path, StoreKind::Redb)?;
    store.put_records((0..1_000).map(Note::of))?;
    drop(store);
    for _ in 0..2 {
        let later = Store::<NoteV2>::open(&path, StoreKind::Redb)?;
        assert_eq!(later.query(NoteV2::by_bytes(0))?.len(), 25);
        assert_eq!(later.get_record::<NoteV2>(41)?, Some(NoteV2::from(Note::of(41))));
        assert_eq!(later.verify()?.records, 1_000);
        later.put_record(NoteV2::from(Note::of(7)))?;
    }
    let before = Store::<Note>::open(&path, StoreKind::Redb).map(drop);
    assert!(matches!(before, Err(Error::SchemaMismatch { .. })), "{before:?}");
    Ok(())
}

/// A backup can be restored by the program that created it and by a later one.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_backup_is_restored_by_a_new_program() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let (node, backup, restored) = (dir.path().join("node"), dir.path().join("backup"), dir.path().join("restored"));
    let db = Netabase::<Note>::start().data_dir(node).await?;
    db.put_records((0..300).map(Note::of)).await?;
    db.backup(&backup).await?;
    db.shutdown().await?;
    Netabase::<NoteV2>::restore(&backup, &restored).await?;
    let later = Netabase::<NoteV2>::start().data_dir(&restored).await?;
    wait_until(|| async { later.query(NoteV2::by_bytes(0)).await.is_ok_and(|found| found.len() == 8) }).await;
    assert_eq!(later.get_record::<NoteV2>(41).await?, Some(NoteV2::from(Note::of(41))));
    later.shutdown().await
}
