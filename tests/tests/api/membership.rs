//! Nodes join and leave a cluster. All acknowledged writes are kept, and all nodes have the same state.

use std::time::Duration;

use netabase::testing::Cluster;
use netabase::{Error, Role};
use netabase_tests::{Note, test_in_simulation, wait_until};

test_in_simulation!(
    a_cluster_grows_to_five_nodes_and_shrinks_to_three,
    a_learner_has_all_records_but_no_vote,
    a_node_that_was_removed_in_its_absence_stops_without_later_records,
    a_voter_that_is_needed_for_a_majority_cannot_be_removed
);

fn note(id: u64) -> Note {
    Note { id, writer: "one".into(), text: format!("text {id}") }
}

async fn role(cluster: &Cluster<Note>, node: usize) -> Option<Role> {
    cluster.node(node).status().await.ok().map(|status| status.role)
}

async fn a_cluster_grows_to_five_nodes_and_shrinks_to_three() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(1).await?;
    for id in 0..50 {
        cluster.node(0).put_record(note(id)).await?;
    }
    for (node, id) in [(1, 100), (2, 101), (3, 102), (4, 103)] {
        assert_eq!(cluster.join(node - 1, Role::Voter).await?, node);
        assert_eq!(role(&cluster, node).await, Some(Role::Voter));
        cluster.node(node).put_record(note(id)).await?;
        assert_eq!(cluster.node(node).get_record::<Note>(id).await?, Some(note(id)));
    }
    cluster.converged().await?;
    assert_eq!(cluster.node(0).status().await?.voters().count(), 5);

    // The cluster accepts writes without a minority of its nodes.
    cluster.crash(1).await;
    cluster.crash(0).await;
    cluster.node(4).put_record(note(200)).await?;
    cluster.restart(0).await?;
    cluster.restart(1).await?;
    cluster.converged().await?;

    let leader = cluster.leader().await?;
    let other = (leader + 1) % 5;
    for gone in [leader, other] {
        let by = (0..5).find(|by| *by != gone && cluster.is_running(*by) && *by != other).unwrap_or(leader);
        cluster.node(by).remove_member(cluster.peer_id(gone)).await?;
        let handle = cluster.node(gone);
        wait_until(|| async { matches!(handle.failure(), Some(Error::Removed)) }).await;
        cluster.crash(gone).await;
        assert!(
            matches!(cluster.restart(gone).await, Err(Error::Removed)),
            "the directory of a removed node must not start again"
        );
    }
    let left = (0..5).find(|node| cluster.is_running(*node)).expect("three nodes are running");
    assert_eq!(cluster.node(left).status().await?.voters().count(), 3);
    cluster.node(left).put_record(note(300)).await?;
    cluster.converged().await?;
    for id in (0..50).chain(100..104).chain([200, 300]) {
        assert_eq!(cluster.node(left).get_record::<Note>(id).await?, Some(note(id)));
    }
    cluster.shutdown().await
}

async fn a_learner_has_all_records_but_no_vote() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(1).await?;
    cluster.node(0).put_record(note(1)).await?;
    let learner = cluster.join(0, Role::Learner).await?;
    assert_eq!(role(&cluster, learner).await, Some(Role::Learner));
    cluster.node(learner).put_record(note(2)).await?;
    cluster.crash(learner).await;
    // The only voter does not need the learner.
    cluster.node(0).put_record(note(3)).await?;
    cluster.restart(learner).await?;
    cluster.converged().await?;
    assert_eq!(cluster.node(learner).linearizable().get_record::<Note>(3).await?, Some(note(3)));
    cluster.node(learner).remove_member(cluster.peer_id(learner)).await?;
    cluster.crash(learner).await;
    cluster.shutdown().await
}

async fn a_node_that_was_removed_in_its_absence_stops_without_later_records() -> netabase::Result<()> {
    for role in [Role::Learner, Role::Voter] {
        let mut cluster = Cluster::<Note>::start(3).await?;
        let gone = cluster.join(0, role).await?;
        cluster.node(0).put_record(note(1)).await?;
        cluster.converged().await?;

        cluster.partition([&[0, 1, 2], &[gone]]);
        cluster.node(0).put_record(note(2)).await?;
        cluster.node(0).remove_member(cluster.peer_id(gone)).await?;
        cluster.node(0).put_record(note(3)).await?;
        let removed = cluster.node(gone);
        let applied = removed.status().await?.applied_round;

        cluster.heal();
        wait_until(|| async { matches!(removed.failure(), Some(Error::Removed)) }).await;
        assert_eq!(removed.status().await?.applied_round, applied);
        cluster.crash(gone).await;
        assert!(matches!(cluster.restart(gone).await, Err(Error::Removed)));
        cluster.shutdown().await?;
    }
    Ok(())
}

async fn a_voter_that_is_needed_for_a_majority_cannot_be_removed() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    let leader = cluster.leader().await?;
    let (away, here) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.crash(away).await;
    tokio::time::timeout(Duration::from_secs(20), async {
        loop {
            // Retry until the leader has detected that the other node is down.
            match cluster.node(here).remove_member(cluster.peer_id(leader)).await {
                Err(Error::InvalidCall { reason, .. }) => {
                    assert!(reason.contains(&cluster.peer_id(away).to_string()), "{reason}");
                    return Ok(());
                }
                Err(Error::NoQuorum) => {}
                other => return other,
            }
        }
    })
    .await
    .expect("the removal is refused in time")?;
    cluster.node(here).put_record(note(1)).await?;
    assert!(matches!(
        cluster.node(here).remove_member(netabase::PeerId::random()).await,
        Err(Error::InvalidCall { .. })
    ));
    // The error advises to start the missing voter first.
    cluster.restart(away).await?;
    cluster.converged().await?;
    cluster.node(here).remove_member(cluster.peer_id(leader)).await?;
    cluster.crash(leader).await;
    cluster.node(here).put_record(note(2)).await?;
    cluster.shutdown().await
}
