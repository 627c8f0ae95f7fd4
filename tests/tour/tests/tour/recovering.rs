//! After the permanent loss of a majority, a survivor continues with its records as a new cluster.

use netabase::testing::Cluster;
use netabase::{Error, Role};
use netabase_tests::{Note, test_in_simulation};

test_in_simulation!(
    a_recovery_is_refused_while_voters_answer_that_have_just_joined,
    the_old_and_the_recovered_cluster_stay_separate
);

fn note(id: u64) -> Note {
    Note { id, writer: "one".into(), text: format!("text {id}") }
}

async fn assert_records(cluster: &Cluster<Note>, node: usize, ids: std::ops::Range<u64>) -> netabase::Result<()> {
    for id in ids {
        assert_eq!(cluster.node(node).get_record::<Note>(id).await?, Some(note(id)), "record {id} at {node}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_recovers_alone_and_other_nodes_join_it() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    for id in 0..40 {
        cluster.node(0).put_record(note(id)).await?;
    }
    cluster.converged().await?;
    cluster.crash(1).await;
    // Now every majority contains the survivor, so it has at least accepted all further acknowledged writes.
    for id in 40..80 {
        cluster.node(0).put_record(note(id)).await?;
    }
    let old = cluster.node(2).status().await?;
    assert_eq!(old.recovery, None);
    cluster.crash(2).await;
    cluster.crash(0).await;
    cluster.lose_directory(0);
    cluster.lose_directory(1);

    cluster.recover_alone(2).await?;
    assert_records(&cluster, 2, 0..80).await?;
    let status = cluster.node(2).status().await?;
    assert_eq!((status.role, status.members.len(), status.epoch), (Role::Voter, 1, 0));
    let recovery = status.recovery.expect("the status contains the recovery");
    assert!(recovery.agreed + recovery.unconfirmed >= old.applied_round && !recovery.without_log, "{recovery:?}");
    cluster.node(2).put_record(note(80)).await?;

    let joined = cluster.join(2, Role::Voter).await?;
    cluster.node(joined).put_record(note(81)).await?;
    cluster.converged().await?;
    assert_records(&cluster, joined, 0..82).await?;
    assert_eq!(cluster.node(joined).status().await?.recovery, None);

    // The recovered node is a normal member now, and its status still contains the recovery.
    cluster.crash(2).await;
    cluster.crash(joined).await;
    let again = cluster.recover_alone(2).await;
    assert!(again.is_ok(), "one of two voters may be recovered once more: {again:?}");
    assert_records(&cluster, 2, 0..82).await?;
    cluster.crash(2).await;
    let again = cluster.recover_alone(2).await;
    assert!(matches!(again, Err(Error::Configuration { option: "recover_alone", .. })), "{again:?}");
    cluster.restart(2).await?;
    assert!(cluster.node(2).status().await?.recovery.is_some_and(|latest| latest.left != recovery.left));
    cluster.shutdown().await
}

async fn the_old_and_the_recovered_cluster_stay_separate() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    cluster.node(0).put_record(note(0)).await?;
    cluster.converged().await?;
    cluster.crash(2).await;
    let refused = cluster.recover_alone(2).await;
    assert!(matches!(refused, Err(Error::Configuration { option: "recover_alone", .. })), "{refused:?}");
    // The worst mistake: the other nodes were not lost, and start again after the recovery.
    cluster.crash(0).await;
    cluster.crash(1).await;
    cluster.recover_alone(2).await?;
    cluster.restart(0).await?;
    cluster.restart(1).await?;
    cluster.node(0).put_record(note(1)).await?;
    cluster.node(2).put_record(note(2)).await?;
    cluster.node(1).put_record(note(3)).await?;
    assert_records(&cluster, 1, 3..4).await?;
    for (node, absent) in [(0, 2), (1, 2), (2, 1), (2, 3)] {
        assert_eq!(cluster.node(node).get_record::<Note>(absent).await?, None, "record {absent} at {node}");
    }
    assert_eq!(cluster.node(2).status().await?.members.len(), 1);
    cluster.shutdown().await
}

/// Regression test: only the voters in the store were asked, and a crash leaves the latest ones in the log.
async fn a_recovery_is_refused_while_voters_answer_that_have_just_joined() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(1).await?;
    for _ in 0..2 {
        cluster.join(0, Role::Voter).await?;
    }
    cluster.node(0).put_record(note(0)).await?;
    cluster.crash(0).await;
    let refused = cluster.recover_alone(0).await;
    assert!(
        matches!(&refused, Err(Error::Configuration { reason, .. }) if reason.contains("2 of the 3 voters")),
        "{refused:?}"
    );
    cluster.restart(0).await?;
    cluster.converged().await?;
    assert_records(&cluster, 0, 0..1).await?;
    cluster.shutdown().await
}
