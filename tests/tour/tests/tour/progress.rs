//! A cluster keeps working on slow links and disks, and says when a disk is too small.

use std::time::Duration;

use netabase::testing::Cluster;
use netabase::{Error, Record, Role, StallCause, Tuning};
use netabase_tests::{Note, test_in_simulation};
use tokio::time::{Instant, sleep};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MIB: u64 = 1 << 20;
/// One megabit per second, in bytes per second.
const MBIT: u64 = 125_000;

test_in_simulation!(
    a_narrow_link_carries_the_log_compressed,
    a_limited_uplink_delays_the_answers_of_its_node,
    a_bulk_write_leaves_room_for_small_writes,
    distant_nodes_write_and_report_their_round_trips,
    a_slow_leader_hands_over_and_an_admin_moves_the_leadership_back,
    a_leader_that_a_voter_cannot_reach_hands_over,
    a_start_without_room_says_how_much_it_needs,
    a_receiver_without_room_says_how_much_it_needs
);

/// Returns three nodes with open sessions, the leader, and a follower.
async fn three_nodes() -> netabase::Result<(Cluster<Note>, usize, usize)> {
    let cluster = Cluster::<Note>::start(3).await?;
    for node in 0..3 {
        cluster.node(node).put_record(Note::of(0)).await?;
    }
    sleep(SECOND).await;

    let leader = cluster.leader().await?;
    Ok((cluster, leader, (leader + 1) % 3))
}

/// Returns a note that no compression shortens much.
fn dense_note(id: u64, bytes: u64) -> Note {
    let letters = (id * bytes..(id + 1) * bytes).map(|n| char::from(b'a' + (n.wrapping_pow(5) % 1_000_003 % 26) as u8));
    Note { text: letters.collect(), ..Note::of(id) }
}

async fn timed_put(cluster: &Cluster<Note>, node: usize, note: Note) -> netabase::Result<Duration> {
    let began = Instant::now();
    cluster.node(node).put_record(note).await?;
    Ok(began.elapsed())
}

async fn a_narrow_link_carries_the_log_compressed() -> netabase::Result<()> {
    let (mut cluster, leader, follower) = three_nodes().await?;
    cluster.limit_bandwidth(Some(MBIT));
    let repetitive = Note { text: "x".repeat(900_000), ..Note::of(1) };
    assert!(timed_put(&cluster, follower, repetitive).await? < SECOND);

    let began = Instant::now();
    cluster.join(leader, Role::Learner).await?;
    assert!(began.elapsed() < 3 * SECOND, "its pages of rounds took {:?}", began.elapsed());
    Ok(())
}

async fn a_limited_uplink_delays_the_answers_of_its_node() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let client = cluster.client().await?;
    cluster.node(0).put_record(dense_note(1, 250_000)).await?;
    cluster.limit_uplink(0, Some(MBIT));

    let began = Instant::now();
    assert!(client.get_record::<Note>(1).await?.is_some());
    assert!(began.elapsed() > SECOND, "the link needs 2 s, and it took {:?}", began.elapsed());
    Ok(())
}

async fn a_bulk_write_leaves_room_for_small_writes() -> netabase::Result<()> {
    let (cluster, leader, follower) = three_nodes().await?;
    (0..3).for_each(|node| cluster.limit_uplink(node, Some(5 * MBIT)));

    let began = Instant::now();
    let db = cluster.node(leader);
    let bulk = async { db.put_records((1..=400).map(|id| dense_note(id, 10_000))).await.map(|_| began.elapsed()) };
    let small = async {
        while began.elapsed() < 10 * SECOND {
            let took = timed_put(&cluster, follower, Note::of(0)).await?;
            assert!(took < 3 * SECOND, "{took:?}");
            sleep(100 * MS).await;
        }
        Ok(())
    };
    let (took, ()) = futures::try_join!(bulk, small)?;
    assert!((10 * SECOND..15 * SECOND).contains(&took), "the link needs 12.8 s, and it took {took:?}");
    Ok(())
}

/// Regression: an answer to a heartbeat counted only within 200 ms.
async fn distant_nodes_write_and_report_their_round_trips() -> netabase::Result<()> {
    let (cluster, _, follower) = three_nodes().await?;
    let round_trip = 210 * MS;
    cluster.delay_messages(round_trip..round_trip);
    sleep(5 * SECOND).await;
    cluster.node(follower).put_record(Note::of(1)).await?;

    let members = cluster.node(follower).status().await?.members;
    assert_eq!(Vec::from_iter(members.iter().filter_map(|member| member.round_trip)), [round_trip; 2]);
    Ok(())
}

async fn a_slow_leader_hands_over_and_an_admin_moves_the_leadership_back() -> netabase::Result<()> {
    let (cluster, leader, follower) = three_nodes().await?;
    cluster.delay_disk(leader, Some(300 * MS..300 * MS));
    let began = Instant::now();
    while timed_put(&cluster, follower, Note::of(1)).await? > 100 * MS {
        assert!(began.elapsed() < 30 * SECOND, "writes stay slow");
    }
    assert_ne!(cluster.leader().await?, leader);

    // New fsyncs replace the slow ones in the measurement.
    cluster.delay_disk(leader, None);
    for id in 0..40 {
        cluster.node(leader).put_record(Note::of(id)).await?;
    }
    cluster.admin().await?.inspector()?.move_leader(cluster.peer_id(leader)).await?;
    assert_eq!(cluster.leader().await?, leader);
    Ok(())
}

async fn a_leader_that_a_voter_cannot_reach_hands_over() -> netabase::Result<()> {
    let (mut cluster, leader, follower) = three_nodes().await?;
    let third = (follower + 1) % 3;
    cluster.cut(leader, follower);
    cluster.cut(follower, leader);

    cluster.node(follower).put_record(Note::of(1)).await?;
    assert_eq!(cluster.node(follower).linearizable().get_record::<Note>(1).await?, Some(Note::of(1)));
    for _ in 0..40 {
        assert_eq!(cluster.leader().await?, third);
        sleep(SECOND).await;
    }
    Ok(())
}

/// Regression: the start never returned.
async fn a_start_without_room_says_how_much_it_needs() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    cluster.node(2).put_record(Note::of(1)).await?;
    cluster.stop(2).await?;
    cluster.set_disk_size(2, 60 * MIB);

    let started = cluster.rebuild(2).await;
    assert!(matches!(&started, Err(Error::Storage { reason, .. }) if reason.contains("needs 65 MiB")), "{started:?}");
    cluster.stop(2).await?;
    cluster.set_disk_size(2, cluster.disk_bytes_used(2) + 65 * MIB);
    cluster.rebuild(2).await
}

/// Regression: the doctor found no fault.
async fn a_receiver_without_room_says_how_much_it_needs() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(1).tuning(Tuning::default().log_bytes_max(0)).await?;
    cluster.node(0).put_records((0..50).map(|id| dense_note(id, 30_000))).await?;
    sleep(3 * SECOND).await;

    let node = cluster.join_later(0, Role::Learner).await?;
    cluster.set_disk_size(node, 66 * MIB);
    cluster.restart(node).await?;
    sleep(20 * SECOND).await;

    let stalls = cluster.node(0).status().await?.stalls;
    let Some(StallCause::NoRoom { needed_bytes }) = stalls.first().map(|stall| stall.cause) else {
        panic!("{stalls:?}")
    };
    let need = format!("needs {} MiB", needed_bytes.div_ceil(MIB));
    let findings = cluster.node(0).inspector()?.overview().await?.findings;
    assert!(findings.iter().any(|finding| finding.problem.contains(&need)), "{findings:?}");
    assert!(!cluster.files(0).contains(&"snapshot.out"), "the sender keeps a snapshot that nobody fetches");

    cluster.set_disk_size(node, cluster.disk_bytes_used(node) + needed_bytes.next_multiple_of(MIB));
    while cluster.node(node).count(Note::all()).await? < 50 {
        sleep(SECOND).await;
    }
    cluster.converged().await?;
    sleep(3 * SECOND).await;
    assert_eq!(cluster.node(0).status().await?.stalls, []);
    Ok(())
}
