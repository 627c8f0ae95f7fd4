//! Linearizable reads through the handle see all acknowledged writes, on every node, or they fail.

use std::time::Duration;

use netabase::testing::{Cluster, spawn};
use netabase::{Error, Netabase, Record as _, Tuning};
use netabase_tests::{Note, test_in_simulation, write_until_accepted};

test_in_simulation!(
    every_node_and_client_reads_all_acknowledged_writes,
    a_disconnected_leader_returns_no_old_value,
    a_single_node_serves_reads_until_it_is_shut_down
);

fn assert_no_quorum<T: std::fmt::Debug>(answer: netabase::Result<T>) {
    match answer {
        Err(error @ (Error::NoQuorum | Error::Timeout)) => {
            assert!(matches!(error, Error::NoQuorum), "a read has no unknown outcome: {error}");
        }
        other => panic!("a read without a quorum: {other:?}"),
    }
}

async fn every_node_and_client_reads_all_acknowledged_writes() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(3).await?;
    let mut readers: Vec<Netabase<Note>> = (0..3).map(|node| cluster.node(node)).collect();
    for _ in 0..3 {
        readers.push(cluster.client().await?);
    }
    for id in 0..90_u64 {
        let writer = cluster.node((id % 3) as usize);
        writer.put_record(Note::of(id)).await?;
        for (number, reader) in readers.iter().enumerate() {
            let record = reader.linearizable().get_record::<Note>(id).await?;
            assert_eq!(record, Some(Note::of(id)), "reader {number}");
        }
    }
    for (id, reader) in (90..).zip(&readers) {
        cluster.node(0).put_record(Note::of(id)).await?;
        let reads = reader.linearizable();
        assert_eq!(reads.count(Note::all()).await?, id + 1);
        assert_eq!(reads.get_records::<Note>([id, id + 1]).await?, [Some(Note::of(id)), None]);
        assert_eq!(reads.query(Note::range(id - 1..)).await?, [Note::of(id - 1), Note::of(id)]);
        let mut stream = reads.stream(Note::range(id..)).await?;
        assert_eq!(stream.next().await.transpose()?, Some(Note::of(id)));
        assert!(stream.next().await.is_none());
    }
    cluster.shutdown().await
}

async fn a_disconnected_leader_returns_no_old_value() -> netabase::Result<()> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(2));
    let mut cluster = Cluster::<Note>::start(3).tuning(tuning).await?;
    let old = cluster.leader().await?;
    let others = [(old + 1) % 3, (old + 2) % 3];
    cluster.node(old).put_record(Note::of(1)).await?;
    cluster.partition([&[old], &others]);
    // Reads continuously while the old leader detects that it is alone. The last read must return an error, not hang.
    let asking = spawn(read_until_error(cluster.node(old)));
    write_until_accepted(&cluster.node(others[0]), 2).await?;
    cluster.node(others[1]).remove_record::<Note>(1).await?;
    let alone = cluster.node(old);
    assert_eq!(alone.get_record::<Note>(1).await?, Some(Note::of(1)), "a local read may return an old value");
    assert_no_quorum(alone.linearizable().get_record::<Note>(1).await);
    assert_no_quorum(asking.await.expect("the task does not panic"));
    cluster.heal();
    loop {
        match cluster.node(old).linearizable().get_record::<Note>(1).await {
            Err(Error::NoQuorum) => {}
            found => {
                assert_eq!(found?, None);
                break;
            }
        }
    }
    cluster.shutdown().await
}

/// Reads repeatedly until a read fails.
async fn read_until_error(db: Netabase<Note>) -> netabase::Result<()> {
    loop {
        let found = db.linearizable().get_records::<Note>([1, 2]).await?;
        assert_eq!(found, [Some(Note::of(1)), None]);
        tokio::task::yield_now().await;
    }
}

async fn a_single_node_serves_reads_until_it_is_shut_down() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = cluster.node(0);
    db.put_record(Note::of(1)).await?;
    assert_eq!(db.linearizable().get_record::<Note>(1).await?, Some(Note::of(1)));
    db.clone().shutdown().await?;
    assert!(matches!(db.linearizable().get_record::<Note>(1).await, Err(Error::ShutDown)));
    Ok(())
}
