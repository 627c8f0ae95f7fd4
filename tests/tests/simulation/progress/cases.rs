//! Single causes for which a cluster with the default settings once stopped, stayed slow, or reported no fault.

use netabase::tools::Fault;
use netabase::{Event, StallCause};
use netabase_tests::test_in_simulation;
use tokio::time::timeout;

use super::conditions::MBIT;
use super::*;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

test_in_simulation!(
    a_large_record_crosses_each_link_once,
    a_longer_round_trip_causes_no_election,
    a_second_writer_does_not_wait_for_the_first,
    a_leader_with_a_slow_disk_hands_over,
    the_leadership_moves_under_writes,
    hung_disks_and_their_open_round_are_named,
    only_a_missing_majority_is_reported_as_one,
    a_silent_machine_is_reported_as_missing,
    a_node_waits_for_a_slow_admission,
    a_voter_that_has_just_joined_can_take_over
);

/// Returns three nodes with open sessions, the leader first.
async fn three_nodes() -> Result<(Cluster<Parcel>, [usize; 3])> {
    let cluster = Cluster::start(3).await?;
    try_join_all((0..3).map(|node| cluster.node(node).put_record(parcel(0, 16)))).await?;
    sleep(SECOND).await;

    let leader = cluster.leader().await?;
    Ok((cluster, [leader, (leader + 1) % 3, (leader + 2) % 3]))
}

async fn timed_put(cluster: &Cluster<Parcel>, node: usize, record: Parcel) -> Result<Duration> {
    let began = Instant::now();
    cluster.node(node).put_record(record).await?;
    Ok(began.elapsed())
}

/// Returns the cause that one node reports for another one.
async fn stall_of(cluster: &Cluster<Parcel>, stalled: usize, asked: usize) -> Result<Option<StallCause>> {
    let stalls = cluster.node(asked).status().await?.stalls;
    Ok(stalls.iter().find(|stall| stall.node == cluster.peer_id(stalled)).map(|stall| stall.cause))
}

/// A vote had to arrive within a second. The leader sent the entry again and again, and all later writes failed.
async fn a_large_record_crosses_each_link_once() -> Result<()> {
    let (cluster, [leader, follower, _]) = three_nodes().await?;
    (0..3).for_each(|node| cluster.limit_uplink(node, Some(MBIT)));
    let before = sent_bytes(&cluster);

    let took = timed_put(&cluster, leader, parcel(1, 900_000)).await?;
    assert!((14..17).contains(&took.as_secs()), "{took:?}");
    assert!(timed_put(&cluster, follower, parcel(2, 16)).await? < SECOND);
    assert!(sent_bytes(&cluster) - before < 2 * 900_000 * 12 / 10);
    Ok(())
}

/// An answer to a heartbeat counted only within 200 ms.
async fn a_longer_round_trip_causes_no_election() -> Result<()> {
    let (cluster, [leader, follower, _]) = three_nodes().await?;
    let mut events = cluster.node(leader).events();
    for round_trip in [210 * MS, 400 * MS, 600 * MS] {
        cluster.delay_messages(round_trip..round_trip);
        sleep(5 * SECOND).await;
        write_and_read(&cluster.node(follower)).await?;

        let members = cluster.node(follower).status().await?.members;
        assert_eq!(Vec::from_iter(members.iter().filter_map(|member| member.round_trip)), [round_trip; 2]);
    }
    while let Ok(Some(event)) = timeout(Duration::ZERO, events.next()).await {
        assert_ne!(event, Event::LostLeadership);
    }
    Ok(())
}

async fn a_second_writer_does_not_wait_for_the_first() -> Result<()> {
    let (cluster, [leader, ..]) = three_nodes().await?;
    cluster.delay_messages(80 * MS..80 * MS);
    for _ in 0..3 {
        let second = async {
            sleep(2 * MS).await;
            timed_put(&cluster, leader, parcel(2, 16)).await
        };
        let (_, took) = futures::try_join!(timed_put(&cluster, leader, parcel(1, 16)), second)?;
        assert!(took < 100 * MS, "{took:?}");
    }
    Ok(())
}

async fn a_leader_with_a_slow_disk_hands_over() -> Result<()> {
    let (cluster, [leader, follower, _]) = three_nodes().await?;
    cluster.delay_disk(leader, Some(300 * MS..300 * MS));

    let began = Instant::now();
    while timed_put(&cluster, follower, parcel(1, 16)).await? > 100 * MS {
        assert!(began.elapsed() < 30 * SECOND, "writes stay slow");
    }
    assert_ne!(cluster.leader().await?, leader);
    Ok(())
}

/// The leader steps down and drops its queue. If it wins again, it keeps its ballot, so the followers see no new leader.
#[test]
fn no_write_fails_if_the_disk_of_the_leader_hangs_briefly() {
    Simulation::seeds(4).run(async |_| {
        let (mut cluster, [leader, follower, third]) = three_nodes().await?;
        cluster.crash(third).await;
        cluster.delay_disk(leader, Some(2_100 * MS..2_100 * MS));
        let write = async |id: u32| {
            sleep(id * 20 * MS).await;
            timed_put(&cluster, follower, parcel(id.into(), 16)).await
        };
        let recover = async {
            sleep(SECOND).await;
            cluster.delay_disk(leader, None);
            Ok(())
        };
        futures::try_join!(try_join_all((0..40).map(write)), recover).map(drop)
    });
}

async fn the_leadership_moves_under_writes() -> Result<()> {
    let (mut cluster, [leader, follower, third]) = three_nodes().await?;
    cluster.delay_messages(20 * MS..30 * MS);
    let db = cluster.node(follower);
    let writes = async {
        for id in 1..30 {
            db.insert_record(parcel(id, 16)).await?;
        }
        Ok::<(), Error>(())
    };
    let moves = async {
        for to in [third, follower, follower, leader] {
            db.move_leader(cluster.peer_id(to)).await?;
            assert_eq!(cluster.leader().await?, to);
        }
        Ok(())
    };
    futures::try_join!(writes, moves)?;

    let learner = cluster.join(leader, Role::Learner).await?;
    cluster.crash(third).await;
    for (to, reason) in [(learner, "is not a voter"), (third, "does not answer")] {
        let error = db.move_leader(cluster.peer_id(to)).await.expect_err("that node cannot lead");
        assert!(error.to_string().contains(reason), "{error}");
    }
    assert_eq!(cluster.leader().await?, leader);
    Ok(())
}

/// The doctor found no fault, since a node answers heartbeats without its disk.
async fn hung_disks_and_their_open_round_are_named() -> Result<()> {
    let (cluster, [leader, follower, third]) = three_nodes().await?;
    let faults = async || {
        let findings = cluster.node(leader).inspector()?.overview().await?.findings;
        Ok::<_, Error>(Vec::from_iter(findings.iter().map(|finding| finding.fault)))
    };

    cluster.delay_disk(follower, Some(HOUR..HOUR));
    write_and_read(&cluster.node(leader)).await?;
    sleep(8 * SECOND).await;
    assert_eq!(stall_of(&cluster, follower, third).await?, Some(StallCause::HungDisk));
    assert_eq!(faults().await?, [Fault::StalledNode]);

    cluster.delay_disk(third, Some(25 * SECOND..25 * SECOND));
    assert!(matches!(cluster.node(leader).put_record(parcel(1, 16)).await, Err(Error::Timeout)));
    assert_eq!(faults().await?, [Fault::OpenRound, Fault::StalledNode, Fault::StalledNode]);

    cluster.delay_disk(third, None);
    sleep(20 * SECOND).await;
    write_and_read(&cluster.node(third)).await?;
    assert_eq!(faults().await?, [Fault::StalledNode]);
    Ok(())
}

async fn only_a_missing_majority_is_reported_as_one() -> Result<()> {
    let (mut cluster, [leader, follower, third]) = three_nodes().await?;
    let learner = cluster.join(leader, Role::Learner).await?;
    cluster.cut(leader, learner);
    sleep(10 * SECOND).await;
    assert_eq!(stall_of(&cluster, learner, learner).await?, Some(StallCause::NoLeader));

    cluster.partition([&[leader, follower, third]]);
    sleep(5 * SECOND).await;
    assert_eq!(stall_of(&cluster, learner, learner).await?, Some(StallCause::NoMajority));
    assert_eq!(cluster.node(follower).status().await?.stalls, []);
    Ok(())
}

/// Its connections were still open, so the doctor blamed the firewall.
async fn a_silent_machine_is_reported_as_missing() -> Result<()> {
    let (cluster, [leader, follower, _]) = three_nodes().await?;
    cluster.freeze(follower, HOUR);
    sleep(8 * SECOND).await;

    let findings = cluster.node(leader).inspector()?.overview().await?.findings;
    assert_eq!(Vec::from_iter(findings.iter().map(|finding| finding.fault)), [Fault::MissingMember]);
    Ok(())
}

/// After three seconds, the start failed because the node was not a member yet.
async fn a_node_waits_for_a_slow_admission() -> Result<()> {
    let (mut cluster, [leader, ..]) = three_nodes().await?;
    cluster.delay_messages(600 * MS..600 * MS);
    (0..3).for_each(|node| cluster.delay_disk(node, Some(3 * SECOND..3 * SECOND)));

    let learner = cluster.join(leader, Role::Learner).await?;
    write_and_read(&cluster.node(learner)).await
}

/// It had connected before its admission, so the leader did not count it as connected.
async fn a_voter_that_has_just_joined_can_take_over() -> Result<()> {
    let (mut cluster, [leader, ..]) = three_nodes().await?;
    let joined = cluster.join(leader, Role::Voter).await?;
    sleep(5 * SECOND).await;

    let db = cluster.node(leader);
    assert!(db.status().await?.members.iter().all(|member| member.connected));
    db.move_leader(cluster.peer_id(joined)).await?;
    assert_eq!(cluster.leader().await?, joined);
    Ok(())
}
