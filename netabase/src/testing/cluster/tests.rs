//! Faults of a cluster that runs over sockets.

use std::time::Duration;

use super::waiting::until;
use super::*;
use crate::handle::Netabase;
use crate::testing::fixture::Item;

/// Returns a tuning with which calls that must fail do so within two seconds.
fn short_timeout() -> Tuning {
    Tuning::default().request_timeout(Duration::from_secs(2))
}

async fn start_three() -> Cluster<Item> {
    Cluster::start(3).over_sockets().tuning(short_timeout()).await.unwrap()
}

fn item(id: u64) -> Item {
    Item { id, name: format!("item {id}") }
}

/// Retries a write until it is acknowledged, because the cluster may have to elect a leader first.
async fn put(node: &Netabase<Item>, id: u64) {
    until(|| async { Ok(node.put_record(item(id)).await.ok()) }).await.unwrap();
}

/// Returns the two nodes that do not lead.
fn followers(leader: usize) -> [usize; 2] {
    [(leader + 1) % 3, (leader + 2) % 3]
}

/// Checks that a node holds these items.
async fn assert_holds(node: &Netabase<Item>, ids: impl IntoIterator<Item = u64>) {
    for id in ids {
        assert_eq!(node.get_record::<Item>(id).await.unwrap(), Some(item(id)));
    }
}

/// Waits until another node than `old` leads.
async fn wait_for_new_leader(cluster: &Cluster<Item>, old: usize) -> usize {
    let led = || async {
        let leads = |index: &usize| *index != old && cluster.local_status(*index).leads;
        Ok((0..3).filter(|&index| cluster.is_running(index)).find(leads))
    };
    until(led).await.unwrap()
}

async fn isolate_the_leader(refuse: bool) {
    let mut cluster = start_three().await;
    let old = cluster.leader().await.unwrap();
    put(&cluster.node(old), 1).await;
    let others = followers(old);
    cluster.refuse_in_partitions(refuse);
    cluster.partition([&others, &[old]]);
    let new = wait_for_new_leader(&cluster, old).await;
    put(&cluster.node(new), 2).await;
    put(&cluster.node(followers(old)[usize::from(new == others[0])]), 3).await;
    // The isolated node receives nothing, and its write does not happen.
    let refused = cluster.node(old).put_record(item(4)).await;
    assert!(matches!(refused, Err(Error::NoQuorum | Error::Timeout | Error::ConnectionLost)), "{refused:?}");
    assert_eq!(cluster.node(old).get_record::<Item>(2).await.unwrap(), None);
    cluster.heal();
    put(&cluster.node(old), 5).await;
    cluster.converged().await.unwrap();
    assert!(cluster.agreed().unwrap() > 0);
    for index in 0..3 {
        assert_holds(&cluster.node(index), [1, 2, 3, 5]).await;
    }
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn only_the_majority_works_in_a_silent_partition() {
    isolate_the_leader(false).await;
}

#[tokio::test]
async fn only_the_majority_works_in_a_partition_that_refuses() {
    isolate_the_leader(true).await;
}

#[tokio::test]
async fn cuts_in_one_direction_do_not_depose_the_leader() {
    let mut tuning = short_timeout();
    // Longer than an overloaded machine stops a node, which would also depose the leader.
    tuning.cluster.timing.election_timeout = Duration::from_secs(2);
    let mut cluster = Cluster::<Item>::start(3).over_sockets().tuning(tuning).await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let [node, other] = followers(leader);
    put(&cluster.node(leader), 1).await;
    cluster.converged().await.unwrap();
    for index in [leader, other] {
        cluster.cut(index, node);
    }
    until(|| async { Ok(cluster.local_status(node).leader.is_none().then_some(())) })
        .await
        .expect("the node campaigns");
    put(&cluster.node(leader), 2).await;
    assert_eq!(cluster.node(node).stale().get_record::<Item>(2).await.unwrap(), None, "the node receives no messages");
    assert_eq!(cluster.leader().await.unwrap(), leader, "a node that receives nothing does not depose the leader");
    cluster.heal();
    cluster.converged().await.unwrap();
    assert_holds(&cluster.node(node), [2]).await;
    let leader = cluster.leader().await.unwrap();
    let [node, other] = followers(leader);
    for index in [leader, other] {
        cluster.cut(node, index);
    }
    put(&cluster.node(leader), 3).await;
    let mute = cluster.node(node);
    until(|| async { mute.get_record::<Item>(3).await }).await.expect("the node receives the record");
    let refused = mute.put_record(item(4)).await;
    assert!(matches!(refused, Err(Error::NoQuorum | Error::Timeout | Error::ConnectionLost)), "{refused:?}");
    assert_eq!(cluster.node(leader).get_record::<Item>(4).await.unwrap(), None, "the node can send no messages");
    cluster.heal();
    cluster.converged().await.unwrap();
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn restarted_nodes_are_found_on_their_new_ports() {
    let mut cluster = start_three().await;
    let first = cluster.leader().await.unwrap();
    put(&cluster.node(first), 1).await;
    cluster.crash(first).await;
    let second = wait_for_new_leader(&cluster, first).await;
    put(&cluster.node(second), 2).await;
    cluster.restart(first).await.unwrap();
    cluster.converged().await.unwrap();
    // All nodes listen on new ports now.
    cluster.crash_all(Unsynced::Lost).await;
    for index in 0..3 {
        cluster.restart(index).await.unwrap();
    }
    put(&cluster.node(first), 3).await;
    cluster.converged().await.unwrap();
    assert_holds(&cluster.node(first), 1..=3).await;
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_client_survives_a_crash_of_its_member() {
    let mut cluster = start_three().await;
    let app = cluster.client().await.unwrap();
    put(&app, 0).await;
    // The client is connected to one of these nodes.
    for index in 0..3 {
        cluster.crash(index).await;
        put(&app, 1 + index as u64).await;
        cluster.restart(index).await.unwrap();
        cluster.converged().await.unwrap();
    }
    assert_holds(&app, 0..=3).await;
    app.shutdown().await.unwrap();
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_node_joins_and_restarts_with_delayed_messages() {
    let mut cluster = start_three().await;
    cluster.delay_messages(Duration::from_millis(5)..Duration::from_millis(20));
    let joined = cluster.join(0, Role::Learner).await.unwrap();
    put(&cluster.node(joined), 1).await;
    cluster.crash(joined).await;
    cluster.restart(joined).await.unwrap();
    cluster.calm();
    put(&cluster.node(joined), 2).await;
    cluster.converged().await.unwrap();
    assert_holds(&cluster.node(joined), 1..=2).await;
    cluster.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_session_of_a_client_ends_with_its_handle() {
    let cluster = Cluster::<Item>::start(1).await.unwrap();
    let (stopped, dropped) = (cluster.client().await.unwrap(), cluster.client().await.unwrap());
    let replica = cluster.replica(0);
    let before = replica.machine().open_sessions();
    for client in [&stopped, &dropped] {
        client.remove_record::<Item>(1).await.unwrap();
    }
    assert_eq!(replica.machine().open_sessions(), before + 2);
    stopped.shutdown().await.unwrap();
    drop(dropped);
    let mut applied = replica.follow();
    while replica.machine().open_sessions() > before {
        tokio::time::timeout(Duration::from_secs(20), applied.changed()).await.unwrap().unwrap();
    }
}
