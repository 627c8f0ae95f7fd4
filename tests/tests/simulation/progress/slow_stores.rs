//! A flush of the store that takes long, while the log is fast. Calls once failed with "no quorum", and nothing named the cause.

use netabase::StallCause;
use netabase_tests::test_in_simulation;

use super::*;

const SECOND: Duration = Duration::from_secs(1);
/// Far longer than the timeout of a call.
const FLUSH_TIME: Duration = Duration::from_secs(40);
/// Together three write buffers.
const RECORDS: u64 = 30;

test_in_simulation!(
    an_import_waits_for_the_flush_of_the_only_node,
    a_client_waits_for_the_flushes_of_all_voters,
    the_leader_waits_for_the_flushes_of_its_followers,
    a_leader_with_a_slow_store_hands_over,
);

async fn start(voters: usize) -> Result<(Cluster<Parcel>, usize)> {
    let cluster =
        Cluster::start(voters).memory_bytes(64 << 20).tuning(Tuning::default().write_buffer_bytes(1 << 20)).await?;
    let leader = cluster.leader().await?;
    Ok((cluster, leader))
}

/// Imports through `db`. Returns each stall that this node has reported meanwhile, with the position of its node.
async fn import(
    cluster: &Cluster<Parcel>,
    db: Netabase<Parcel>,
    records: u64,
    asked: usize,
) -> Result<Vec<(usize, StallCause)>> {
    let mut importing = std::pin::pin!(db.put_records((0..records).map(bulky_parcel)).into_future());
    let mut stalls = Vec::new();
    while tokio::time::timeout(SECOND, &mut importing).await.ok().transpose()?.is_none() {
        for stall in cluster.node(asked).status().await?.stalls {
            let node = (0..cluster.len()).position(|node| cluster.peer_id(node) == stall.node);
            stalls.extend(node.map(|node| (node, stall.cause)));
        }
    }
    assert_eq!(db.linearizable().count(Parcel::all()).await?, records);

    stalls.sort_unstable();
    stalls.dedup();
    Ok(stalls)
}

async fn an_import_waits_for_the_flush_of_the_only_node() -> Result<()> {
    let (cluster, node) = start(1).await?;
    cluster.delay_flushes(node, Some(FLUSH_TIME));
    assert_eq!(import(&cluster, cluster.node(node), RECORDS, node).await?, [(node, StallCause::SlowStore)]);
    Ok(())
}

async fn a_client_waits_for_the_flushes_of_all_voters() -> Result<()> {
    let (cluster, leader) = start(3).await?;
    (0..3).for_each(|node| cluster.delay_flushes(node, Some(FLUSH_TIME)));
    let stalls = import(&cluster, cluster.client().await?, RECORDS, leader).await?;
    assert_eq!(stalls, [0, 1, 2].map(|node| (node, StallCause::SlowStore)));
    assert_eq!(cluster.leader().await?, leader, "no other voter is better");
    Ok(())
}

/// The followers stop voting once the entries that wait for their stores have filled their share of the memory.
async fn the_leader_waits_for_the_flushes_of_its_followers() -> Result<()> {
    let (cluster, leader) = start(3).await?;
    let followers = Vec::from_iter((0..3).filter(|node| *node != leader));
    followers.iter().for_each(|node| cluster.delay_flushes(*node, Some(FLUSH_TIME)));
    let stalls = import(&cluster, cluster.node(leader), 5 * RECORDS, leader).await?;
    assert_eq!(stalls, Vec::from_iter(followers.into_iter().map(|node| (node, StallCause::SlowStore))));
    Ok(())
}

async fn a_leader_with_a_slow_store_hands_over() -> Result<()> {
    let (cluster, leader) = start(3).await?;
    let follower = (leader + 1) % 3;
    cluster.delay_flushes(leader, Some(FLUSH_TIME));

    let began = Instant::now();
    assert_eq!(import(&cluster, cluster.node(follower), RECORDS, follower).await?, [(leader, StallCause::SlowStore)]);
    assert!(began.elapsed() < FLUSH_TIME / 2, "{:?}", began.elapsed());
    assert_ne!(cluster.leader().await?, leader);
    Ok(())
}
