//! When a node is ready after its start, and what it reports while it cannot know whether it is up to date.

use std::time::Duration;

use netabase::{Error, Netabase, Record, Role, Tuning};
use netabase_tests::machine::{Machine, addresses_of, shut_down, start_all};
use netabase_tests::{Note, wait_until, write_until_accepted};

/// Regression test: a restart failed because the directory was still open after the old node had been dropped.
#[tokio::test(flavor = "multi_thread")]
async fn a_directory_is_free_after_its_node_was_dropped() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let taken = format!("/ip4/127.0.0.1/tcp/{}", taken.local_addr().expect("the port is bound").port());
    let _taken = Netabase::<Note>::start().data_dir(dir.path().join("other")).listen(&taken).await;
    for id in 0..10 {
        let db = Netabase::<Note>::start().data_dir(dir.path()).await?;
        assert_eq!(db.count(Note::all()).await?, id);
        db.put_record(Note::of(id)).await?;
        drop(db);
        let refused = Netabase::<Note>::start().data_dir(dir.path()).listen("/ip4/127.0.0.1").await;
        assert!(matches!(refused, Err(Error::Configuration { option: "listen", .. })), "{refused:?}");
    }
    Ok(())
}

/// Regression test: a node reported that it was up to date although it had missed all writes. With an empty disk, the
/// application saw an empty database.
#[tokio::test(flavor = "multi_thread")]
async fn a_start_returns_after_the_node_has_caught_up() -> netabase::Result<()> {
    const NOTES: u64 = 3_000;
    let mut machines = Machine::several(3);
    let line = addresses_of(&machines);
    let mut nodes = start_all(&machines, &line).await?;
    nodes.remove(2).shutdown().await?;
    write_until_accepted(&nodes[0], 0).await?;
    nodes[0].put_records((1..NOTES).map(Note::of)).await?;
    for _ in 0..2 {
        let db = machines[2].start().founders(line.clone()).await?;
        assert_eq!(db.count(Note::all()).await?, NOTES);
        assert!(db.status().await?.lag.is_some());
        db.shutdown().await?;
        machines[2].lose_disk();
    }
    shut_down(nodes).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_majority_serves_stale_reads_and_reports_no_lag() -> netabase::Result<()> {
    let machines = Machine::several(3);
    let line = addresses_of(&machines);
    let nodes = start_all(&machines, &line).await?;
    nodes[0].put_record(Note::of(1)).await?;
    shut_down(nodes).await?;
    let alone = machines[0].start().founders(line.clone()).await?;
    assert_eq!(alone.stale().get_record::<Note>(1).await?, Some(Note::of(1)));
    assert_eq!(alone.status().await?.lag, None);
    let current = tokio::spawn(alone.caught_up());
    let second = machines[1].start().founders(line.clone()).without_waiting().await?;
    current.await.expect("the task does not panic")?;
    assert!(alone.status().await?.lag.is_some());
    shut_down([alone, second]).await
}

/// Regression test: a client waited for two minutes because its only member had been restored to an older state than
/// the client had seen.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_detects_that_its_cluster_was_restored_to_an_old_copy() -> netabase::Result<()> {
    let mut machine = Machine::new();
    let db = machine.start().await?;
    let brief = Tuning::default().request_timeout(Duration::from_secs(2));
    let client = Netabase::<Note>::connect(db.invite(Role::Client).await?).tuning(brief).await?;
    assert_eq!(client.count(Note::all()).await?, 0);
    db.shutdown().await?;
    let copied = machine.copied();
    let db = machine.start().await?;
    wait_until(async || client.put_record(Note::of(1)).await.is_ok()).await;
    client.put_records((0..100).map(Note::of)).await?;
    assert_eq!(client.count(Note::all()).await?, 100);
    db.shutdown().await?;
    machine.replace_disk(copied);
    let db = machine.start().await?;
    let count = tokio::time::timeout(Duration::from_secs(60), client.count(Note::all())).await;
    let Ok(Err(Error::Network { reason })) = count else { panic!("{count:?}") };
    assert!(reason.contains("older copy"), "{reason}");
    client.shutdown().await?;
    db.shutdown().await
}
