//! How long a cluster with the default timing takes, on virtual time.

use std::time::Duration;

use futures::future::try_join_all;
use netabase::testing::{Cluster, Simulation};
use netabase::{Error, Event, Result};
use netabase_tests::{Note, test_in_simulation};
use tokio::time::{Instant, sleep, timeout};

const MINUTE: Duration = Duration::from_secs(60);

test_in_simulation!(
    a_read_that_has_lost_its_leader_waits_without_a_busy_loop,
    a_busy_cluster_keeps_its_leader,
    a_frozen_leader_shows_no_old_record_when_it_continues
);

#[test]
fn writes_continue_within_a_second_after_the_leader_is_lost() {
    Simulation::seeds(12).run(async |mut random| {
        let mut cluster = Cluster::<Note>::start(3).await?;
        cluster.delay_messages(Duration::ZERO..Duration::from_millis(3));
        cluster.node(0).put_record(Note::of(0)).await?;
        sleep(random.duration(Duration::ZERO..Duration::from_secs(2))).await;
        let leader = cluster.leader().await?;
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        match random.below(3) {
            0 => cluster.crash(leader).await,
            1 => cluster.partition([&others]),
            _ => cluster.freeze(leader, MINUTE),
        }
        let lost = Instant::now();
        try_join_all(others.map(|node| cluster.node(node).put_record(Note::of(1)))).await?;
        assert!(lost.elapsed() < Duration::from_secs(1), "the writes took {:?}", lost.elapsed());
        Ok::<(), Error>(())
    });
}

/// Regression test: with a round trip above the jitter, all voters passed their pre-votes and campaigned. Each promise to a loser
/// deposed the winner, and 31 voters needed 8 s.
#[test]
fn many_distant_voters_need_one_campaign() {
    const ROUND_TRIP: Duration = Duration::from_millis(180);
    Simulation::seeds(3).run(async |_| {
        let mut cluster = Cluster::<Note>::start(15).await?;
        cluster.node(0).put_record(Note::of(0)).await?;
        cluster.delay_messages(ROUND_TRIP..ROUND_TRIP);
        sleep(Duration::from_secs(1)).await;

        let leader = cluster.leader().await?;
        let others: Vec<usize> = (0..15).filter(|node| *node != leader).collect();
        // This opens the session of that node, and leaves rounds that the next leader must finish.
        cluster.node(others[0]).put_record(Note::of(0)).await?;
        cluster.partition([&others]);
        let lost = Instant::now();
        while cluster.node(others[0]).put_record(Note::of(1)).await.is_err() {}
        // The election timeout, and then a missing row, one campaign, a heartbeat, and the write.
        let one_campaign = Duration::from_millis(500) + (1 + 4 + 1 + 3) * ROUND_TRIP;
        assert!(lost.elapsed() < one_campaign, "the write took {:?}", lost.elapsed());
        Ok::<(), Error>(())
    });
}

/// Regression test: the round stayed in the log only, so `export --dir` failed although the node had stopped in order.
#[test]
fn the_only_voter_finishes_an_open_round_before_it_stops() {
    const SYNC: Duration = Duration::from_millis(20);
    Simulation::seeds(2).run(async |_| {
        let mut cluster = Cluster::<Note>::start(1).await?;
        let db = cluster.node(0);
        db.put_record(Note::of(0)).await?;
        sleep(Duration::from_secs(1)).await;

        cluster.delay_disk(0, Some(SYNC..SYNC));
        let stop_during_sync = async {
            sleep(SYNC / 2).await;
            cluster.stop(0).await
        };
        futures::try_join!(db.put_record(Note::of(1)).into_future(), stop_during_sync).map(drop)
    });
}

/// Regression test: a follower paused for 20 ms after the stopping leader had refused a write, even if a new one was elected.
#[test]
fn a_refusal_of_the_old_leader_does_not_delay_a_write_to_the_new_one() {
    Simulation::seeds(6).run(async |_| {
        let mut cluster = Cluster::<Note>::start(3).await?;
        cluster.delay_messages(Duration::from_millis(1)..Duration::from_millis(1));
        cluster.node(0).put_record(Note::of(0)).await?;
        sleep(Duration::from_secs(1)).await;
        let leader = cluster.leader().await?;
        let others = [1, 2].map(|offset| cluster.node((leader + offset) % 3));
        let began = Instant::now();
        let writes = async {
            try_join_all(others.iter().map(|node| node.put_record(Note::of(1)))).await?;
            Ok(began.elapsed())
        };
        let ((), took) = futures::try_join!(cluster.stop(leader), writes)?;
        assert!(took < Duration::from_millis(20), "the writes took {took:?}");
        Ok::<(), Error>(())
    });
}

#[test]
fn writes_continue_within_four_seconds_after_the_disk_of_the_leader_hangs() {
    Simulation::seeds(4).run(async |mut random| {
        let cluster = Cluster::<Note>::start(3).await?;
        cluster.node(0).put_record(Note::of(0)).await?;
        sleep(random.duration(Duration::ZERO..Duration::from_secs(2))).await;
        let leader = cluster.leader().await?;
        cluster.delay_disk(leader, Some(MINUTE..MINUTE));
        let hung = Instant::now();
        cluster.node((leader + 1) % 3).put_record(Note::of(1)).await?;
        assert!(hung.elapsed() < Duration::from_secs(4), "the write took {:?}", hung.elapsed());
        Ok::<(), Error>(())
    });
}

/// Regression test: each election took longer than the jitter, so the voters kept outbidding each other for 40 seconds.
#[test]
fn many_voters_with_long_round_trips_agree_on_a_new_leader() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<Note>::start(31).await?;
        cluster.delay_messages(Duration::from_millis(200)..Duration::from_millis(200));
        sleep(Duration::from_secs(1)).await;
        let leader = cluster.leader().await?;
        let others: Vec<usize> = (0..31).filter(|node| *node != leader).collect();
        cluster.partition([&others]);
        let lost = Instant::now();
        while cluster.node(others[0]).put_record(Note::of(1)).await.is_err() {}
        assert!(lost.elapsed() < Duration::from_secs(20), "the write took {:?}", lost.elapsed());
        Ok::<(), Error>(())
    });
}

/// Regression test: after a failed request for a read index, the follower woke up for it in a loop until there was a leader.
async fn a_read_that_has_lost_its_leader_waits_without_a_busy_loop() -> Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    let leader = cluster.leader().await?;
    let follower = cluster.node((leader + 1) % 3);
    follower.put_record(Note::of(1)).await?;
    cluster.delay_messages(Duration::from_millis(50)..Duration::from_millis(50));
    let crash = async {
        sleep(Duration::from_millis(10)).await;
        cluster.crash(leader).await;
        cluster.crash((leader + 2) % 3).await;
    };
    let follower = follower.linearizable();
    let (read, ()) = futures::join!(follower.get_record::<Note>(1).into_future(), crash);
    assert!(matches!(read, Err(Error::NoQuorum)), "{read:?}");
    cluster.shutdown().await
}

async fn a_busy_cluster_keeps_its_leader() -> Result<()> {
    let cluster = Cluster::<Note>::start(3).await?;
    cluster.delay_messages(Duration::ZERO..Duration::from_millis(40));
    (0..3).for_each(|node| cluster.delay_disk(node, Some(Duration::ZERO..Duration::from_millis(40))));
    cluster.node(0).put_record(Note::of(0)).await?;
    let (mut events, end) = (cluster.node(cluster.leader().await?).events(), Instant::now() + Duration::from_secs(30));
    let write = async |caller: usize| {
        while Instant::now() < end {
            cluster.node(caller % 3).put_record(Note::of(caller as u64)).await?;
        }
        Ok::<(), Error>(())
    };
    try_join_all((0..9).map(write)).await?;
    while let Ok(Some(event)) = timeout(Duration::ZERO, events.next()).await {
        assert_ne!(event, Event::LostLeadership);
    }
    cluster.shutdown().await
}

async fn a_frozen_leader_shows_no_old_record_when_it_continues() -> Result<()> {
    let cluster = Cluster::<Note>::start(3).await?;
    let leader = cluster.leader().await?;
    cluster.node(leader).put_record(Note::of(1)).await?;
    cluster.freeze(leader, Duration::from_secs(2));
    cluster.node((leader + 1) % 3).remove_record::<Note>(1).await?;
    assert!(cluster.node(leader).get_record::<Note>(1).await?.is_some(), "it is still frozen");
    let read = cluster.node(leader).linearizable().get_record::<Note>(1).await;
    assert!(matches!(read, Ok(None) | Err(Error::NoQuorum)), "{read:?}");
    cluster.shutdown().await
}
