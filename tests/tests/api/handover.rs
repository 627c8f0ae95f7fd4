//! A leader that shuts down hands its leadership over. There is no time without a leader, and no write is lost or
//! repeated.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use netabase::testing::{Cluster, spawn};
use netabase::{Error, Event, Netabase, Record as _};
use netabase_tests::{DEADLINE, Note, test_in_simulation};
use tokio::time::Instant;

test_in_simulation!(
    a_leader_that_shuts_down_hands_over_without_losing_writes,
    the_voter_with_callers_succeeds_the_leader,
    writes_at_a_leader_that_shuts_down_have_a_known_outcome
);

const WRITERS: u64 = 8;
/// Less than the time after which the other nodes would detect a lost leader.
const HANDOVER_MAX: Duration = Duration::from_millis(100);

/// Repeatedly appends a character to its note. Returns the id, the number of successful updates, and the longest one.
async fn count_up(db: Netabase<Note>, id: u64, stop: Arc<AtomicBool>, done: Arc<AtomicU64>) -> (u64, u64, Duration) {
    let (mut counted, mut longest) = (0, Duration::ZERO);
    while !stop.load(Ordering::Relaxed) {
        let began = Instant::now();
        match db.update_record::<Note>(id, |note| note.text.push('+')).await {
            Ok(receipt) => counted += u64::from(receipt.is_some()),
            Err(error) => panic!("writer {id}: {error}"),
        }
        longest = longest.max(began.elapsed());
        done.fetch_add(1, Ordering::Relaxed);
    }
    (id, counted, longest)
}

async fn the_voter_with_callers_succeeds_the_leader() -> netabase::Result<()> {
    for choose in [Ord::min, Ord::max] {
        let mut cluster = Cluster::<Note>::start(3).await?;
        let leader = cluster.leader().await?;
        let follower = |offset: usize| (cluster.node((leader + offset) % 3).peer_id(), (leader + offset) % 3);
        let (_, writer) = choose(follower(1), follower(2));

        // Each node first announces itself, and the next heartbeat shows that both followers have the put.
        tokio::time::sleep(Duration::from_secs(3)).await;
        cluster.node(writer).put_record(Note::of(1)).await?;
        tokio::time::sleep(Duration::from_millis(200)).await;

        cluster.stop(leader).await?;
        assert_eq!(cluster.leader().await?, writer);
        cluster.shutdown().await?;
    }
    Ok(())
}

async fn a_leader_that_shuts_down_hands_over_without_losing_writes() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    for id in 0..WRITERS {
        cluster.node(0).put_record(Note { text: String::new(), ..Note::of(id) }).await?;
    }
    cluster.converged().await?;
    let mut expected = vec![0; usize::try_from(WRITERS).expect("the number fits")];
    for turn in 0..4 {
        let leader = cluster.leader().await?;
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        let gone = cluster.node(leader).peer_id();
        let mut events = cluster.node(others[0]).events();
        let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let mut writers = Vec::new();
        for id in 0..WRITERS {
            let db = cluster.node(others[usize::try_from(id % 2).expect("0 or 1")]);
            writers.push(spawn(count_up(db, id, Arc::clone(&stop), Arc::clone(&done))));
        }
        wait_until(&done, 100).await;
        let began = Instant::now();
        cluster.stop(leader).await?;
        let stopped = began.elapsed();
        wait_until(&done, done.load(Ordering::Relaxed) + 100).await;
        stop.store(true, Ordering::Relaxed);
        let mut longest = Duration::ZERO;
        for writer in writers {
            let (id, counted, waited) = writer.await.expect("no write fails");
            expected[usize::try_from(id).expect("the number fits")] += counted;
            longest = longest.max(waited);
        }
        assert!(stopped.max(longest) < HANDOVER_MAX, "turn {turn}: the stop took {stopped:?}, and a write {longest:?}");

        // The new leader must take over before the other nodes detect the loss of the old one.
        loop {
            let event = tokio::time::timeout(DEADLINE, events.next()).await.expect("the event arrives in time");
            match event.expect("the node is running") {
                Event::LeaderChanged { leader: Some(leader) } if leader != gone => break,
                Event::LeaderChanged { leader: None } => panic!("turn {turn}: there was a time without a leader"),
                _ => {}
            }
        }
        cluster.restart(leader).await?;
        cluster.converged().await?;
    }
    for (id, counted) in (0..).zip(expected) {
        let text = cluster.node(0).get_record::<Note>(id).await?.expect("the note exists").text;
        assert_eq!(text.len() as u64, counted, "writer {id}: each update must be applied once");
    }
    cluster.shutdown().await
}

/// Callers at a leader that shuts down learn the outcome of each write: it happened, or it did not.
async fn writes_at_a_leader_that_shuts_down_have_a_known_outcome() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    let leader = cluster.leader().await?;
    let done = Arc::new(AtomicU64::new(0));
    let mut writers = Vec::new();
    for writer in 0..WRITERS {
        let (db, done) = (cluster.node(leader), Arc::clone(&done));
        writers.push(spawn(async move {
            let mut id = writer;
            loop {
                match db.insert_record(Note::of(id)).await {
                    Ok(_) => done.fetch_add(1, Ordering::Relaxed),
                    Err(Error::ShutDown) => return (writer, id),
                    Err(error) => panic!("note {id}: {error}"),
                };
                id += WRITERS;
            }
        }));
    }
    wait_until(&done, 200).await;
    cluster.stop(leader).await?;
    let other = cluster.node((leader + 1) % 3);
    other.linearizable().count(Note::all()).await?;
    for writer in writers {
        let (writer, end) = writer.await.expect("no write ends with an unknown outcome");
        for id in (writer..end).step_by(usize::try_from(WRITERS).expect("the number fits")) {
            assert_eq!(other.get_record::<Note>(id).await?, Some(Note::of(id)), "an acknowledged write is missing");
        }
        assert_eq!(other.get_record::<Note>(end).await?, None, "a write that failed with `ShutDown` happened");
    }
    cluster.restart(leader).await?;
    cluster.converged().await?;
    cluster.shutdown().await
}

async fn wait_until(done: &AtomicU64, wanted: u64) {
    while done.load(Ordering::Relaxed) < wanted {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
