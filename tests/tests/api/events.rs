//! The events and the status of a node, which tell its operator about the state of the node and the cluster.

use std::time::Duration;

use netabase::testing::Cluster;
use netabase::{Error, Event, Events, Identity, Netabase, PeerId};
use netabase_tests::{DEADLINE, Note, test_in_simulation};

test_in_simulation!(
    the_leader_reports_the_progress_of_all_members,
    a_lagging_node_reports_when_it_falls_behind_and_catches_up,
    a_failed_node_reports_the_reason_last,
    the_status_lists_learners_and_can_be_serialised
);

/// Reads events until one matches, and returns all events that were read.
async fn read_until(events: &mut Events, wanted: impl Fn(&Event) -> bool) -> Vec<Event> {
    let mut read = Vec::new();
    let reading = async {
        while let Some(event) = events.next().await {
            read.push(event.clone());
            if wanted(&event) {
                return;
            }
        }
        panic!("the events ended");
    };
    if tokio::time::timeout(DEADLINE, reading).await.is_err() {
        panic!("the event did not arrive in time, only {read:?}");
    }
    read
}

/// Returns the events of a node after a write there. By then, the node has reported how the cluster began.
async fn events_after_a_write(cluster: &Cluster<Note>, node: usize) -> netabase::Result<Events> {
    cluster.node(node).put_record(Note::of(0)).await?;
    Ok(cluster.node(node).events())
}

fn led_by_other(than: PeerId) -> impl Fn(&Event) -> bool {
    move |event| matches!(event, Event::LeaderChanged { leader: Some(leader) } if *leader != than)
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_and_leader_changes_are_reported() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    let leader = cluster.leader().await?;
    let (gone, other) = (cluster.node(leader).peer_id(), (leader + 1) % 3);
    let mut events = events_after_a_write(&cluster, other).await?;
    let mut at_leader = cluster.node(leader).events();
    let (itself, followed) = (cluster.peer_id(other), cluster.node(other).status().await?.leader);
    // Without this, the node could learn of the new leader before it has noticed the loss of the old one.
    cluster.partition([&[leader, other], &[(leader + 2) % 3]]);
    cluster.crash(leader).await;
    let read = read_until(&mut events, |event| *event == Event::Disconnected { peer: gone }).await;
    // On a busy machine, this node may have been elected before the crash. It then keeps its role without a majority.
    let reported = |event: &Event| if let Event::LeaderChanged { leader } = event { Some(*leader) } else { None };
    let mut followed = read.iter().rev().find_map(reported).unwrap_or(followed);
    while followed.is_some_and(|leader| leader != itself) {
        followed = read_until(&mut events, |event| reported(event).is_some()).await.last().and_then(reported).flatten();
    }
    cluster.heal();
    if followed.is_none() {
        read_until(&mut events, led_by_other(gone)).await;
    }
    while let Some(event) =
        tokio::time::timeout(DEADLINE, at_leader.next()).await.expect("the events end with the node")
    {
        assert!(!matches!(event, Event::Failed { .. }), "a crashed node must not report a failure: {event:?}");
    }
    cluster.restart(leader).await?;
    read_until(&mut events, |event| *event == Event::Connected { peer: gone }).await;

    let new = cluster.leader().await?;
    let status = cluster.node(new).status().await?;
    assert_eq!((status.leader, status.lag), (Some(cluster.node(new).peer_id()), Some(0)));
    assert_eq!(status.members.len(), 3);
    cluster.shutdown().await
}

/// The leader can change at any time, and a former leader reports nothing. So the test looks for the leader before each status.
async fn the_leader_reports_the_progress_of_all_members() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(3).await?;
    cluster.node(0).put_record(Note::of(1)).await?;
    let hash = cluster.converged().await?;
    let known = async {
        loop {
            let leader = cluster.leader().await?;
            let status = cluster.node(leader).status().await?;
            let there = |at: Option<u64>| at.is_some_and(|round| round >= hash.round);
            if status.members.iter().all(|member| member.connected && there(member.applied_round)) {
                return Ok::<_, Error>(leader);
            }
            // Without a pause, this loop would take the time of the nodes.
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let leader =
        tokio::time::timeout(DEADLINE, known).await.expect("the leader receives the progress of all members")?;
    let follower = cluster.node((leader + 1) % 3).status().await?;
    for member in follower.members {
        assert_eq!(
            member.applied_round.is_some(),
            member.peer_id == follower.peer_id,
            "a follower has only its own progress"
        );
    }
    cluster.shutdown().await
}

async fn a_lagging_node_reports_when_it_falls_behind_and_catches_up() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    let leader = cluster.leader().await?;
    let away = (leader + 1) % 3;
    let mut events = cluster.node(away).events();
    cluster.partition([&[leader, (leader + 2) % 3], &[away]]);
    // One round per note, so that the node misses more rounds than it may without an event.
    for id in 0..1_200 {
        cluster.node(leader).put_record(Note::of(id)).await?;
    }
    cluster.heal();
    let read = read_until(&mut events, |event| matches!(event, Event::FellBehind { .. })).await;
    let Some(Event::FellBehind { rounds }) = read.last() else { unreachable!("the last event matches") };
    assert!((1_024..2_400).contains(rounds), "{rounds}");
    let read = read_until(&mut events, |event| matches!(event, Event::CaughtUp { .. })).await;
    assert!(matches!(read.last(), Some(Event::CaughtUp { round }) if *round > 1_000), "{read:?}");
    cluster.shutdown().await
}

async fn a_failed_node_reports_the_reason_last() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(3).await?;
    let failing = (cluster.leader().await? + 1) % 3;
    let mut events = events_after_a_write(&cluster, failing).await?;
    cluster.log_disk(failing).fail_syncs(true);
    while cluster.node((failing + 1) % 3).put_record(Note::of(1)).await.is_err() {}
    let read = read_until(&mut events, |event| matches!(event, Event::Failed { .. })).await;
    assert!(read.contains(&Event::LostVote) || read.len() == 1, "{read:?}");
    let Some(Event::Failed { reason }) = read.last() else { unreachable!("the last event matches") };
    assert!(reason.contains("consensus log"), "{reason}");
    assert_eq!(events.next().await, None);
    assert_eq!(cluster.node(failing).events().next().await, None, "a failed node must return no events");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_are_counted() -> netabase::Result<()> {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory can be created"));
    let db = Netabase::<Note>::start().data_dir(dirs[0].path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    let mut events = db.events();
    let address = db.status().await?.listen_addresses.first().map(ToString::to_string).expect("the node listens");
    let stranger = Identity::generate();
    let founders =
        [format!("{address}/p2p/{}", db.peer_id()), format!("/ip4/127.0.0.1/tcp/1/p2p/{}", stranger.peer_id())];
    let other = Netabase::<Note>::start().data_dir(dirs[1].path()).identity(stranger).founders(founders);
    let other = tokio::spawn(other.into_future());
    let read = read_until(&mut events, |event| matches!(event, Event::StrangersRefused { .. })).await;
    let Some(Event::StrangersRefused { total }) = read.last() else { unreachable!("the last event matches") };
    assert!(*total >= 1 && db.status().await?.refused.strangers >= *total);
    assert!(!other.is_finished(), "it founded a cluster without the other founder");
    other.abort();
    db.shutdown().await
}

async fn the_status_lists_learners_and_can_be_serialised() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(1).await?;
    let learner = cluster.join(0, "learner".parse()?).await?;
    for db in [cluster.node(0), cluster.node(learner), cluster.client().await?] {
        let status = serde_json::json!(db.status().await?);
        assert_eq!(status["members"][0]["role"], "voter");
        assert_eq!(status["members"][1]["role"], "learner");
        assert_eq!(status["members"][1]["peer_id"], cluster.peer_id(learner).to_string());
    }
    assert_eq!(serde_json::json!(Event::CaughtUp { round: 7 }).to_string(), r#"{"CaughtUp":{"round":7}}"#);
    cluster.shutdown().await
}
