//! Hostile peers attack node processes over TCP while honest clients write. The nodes must refuse and count the hostile
//! messages, use a bounded amount of memory, and still accept writes.
//!
//! The tests check the memory and only print the speed of the honest writers.

mod attacked_cluster;

use std::time::Duration;

use attacked_cluster::{AttackedCluster, pause};
use netabase::Identity;
use netabase::testing::hostile::{Hostile, VoterCredentials, Wire, frame, page, watch};
use netabase_tests::{Note, TestError};

const PAXOS: &str = "/netabase/7/paxos";
const HEARTBEAT: &str = "/netabase/7/heartbeat";
const FORWARD: &str = "/netabase/7/forward";
const CLIENT: &str = "/netabase/7/client";
const GIBIBYTE: usize = 1 << 30;

fn request(id: u64, payload: &[u8]) -> Vec<u8> {
    frame(id, payload, payload.len())
}

/// Sends the frame repeatedly until the node closes the stream.
async fn flood(stream: &mut Wire, frame: &[u8]) {
    while stream.send(frame).await.is_ok() {}
}

#[test]
fn a_stranger_that_sends_paxos_messages_is_refused() -> Result<(), TestError> {
    let mut attacked_cluster = AttackedCluster::start()?;
    attacked_cluster.attack("a stranger that sends Paxos messages", &["strangers"], async |address| {
        let stranger = Identity::generate();
        loop {
            if let Ok(peer) = Hostile::connect(&stranger, &address).await
                && let Ok(mut stream) = peer.open(PAXOS).await
            {
                flood(&mut stream, &request(1, &[7; 64])).await;
                panic!("a stranger could open a stream");
            }
            pause().await;
        }
    })
}

/// On a fast machine, most of these connections are refused before the handshake.
#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn a_flood_of_strangers_is_refused() -> Result<(), TestError> {
    let mut attacked_cluster = AttackedCluster::start()?;
    // The number of connections that are refused before the handshake depends on the machine. The test only prints it.
    attacked_cluster.attack("2,000 connections of strangers", &["strangers"], async |address| {
        for _ in 0..2_000 {
            let _ = Hostile::connect(&Identity::generate(), &address).await;
        }
        std::future::pending().await
    })
}

#[test]
fn votes_of_a_removed_voter_are_ignored() -> Result<(), TestError> {
    let mut attacked_cluster = AttackedCluster::start()?;
    let (removed, voter_key) = attacked_cluster.stop_voter()?;
    // The credentials that the voter had as a member.
    let credentials = attacked_cluster.credentials(&voter_key)?;
    attacked_cluster.remove(&removed)?;
    attacked_cluster.attack("a removed voter that still votes", &["foreign"], async |address| {
        loop {
            if let Ok(peer) = Hostile::connect(&voter_key, &address).await {
                let _ = vote(&peer, &credentials, credentials.epoch()).await;
            }
            pause().await;
        }
    })
}

/// Sends a greeting, then heartbeats and prepare requests in this epoch, until the connection is closed.
async fn vote(peer: &Hostile, credentials: &VoterCredentials, epoch: u64) -> std::io::Result<()> {
    let (mut pulse, mut paxos) = (peer.open(HEARTBEAT).await?, peer.open(PAXOS).await?);
    pulse.send(&request(1, &credentials.greeting(epoch))).await?;
    for ballot in (1..).step_by(3) {
        pulse.send(&request(ballot, &credentials.heartbeat(epoch, ballot))).await?;
        paxos.send(&request(ballot, &credentials.prepare(epoch, 1, ballot))).await?;
        // Sends at a moderate speed. Other tests send as fast as possible.
        tokio::task::yield_now().await;
    }
    Ok(())
}

#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn votes_of_another_epoch_are_ignored() -> Result<(), TestError> {
    let mut attacked_cluster = AttackedCluster::start()?;
    let (_, voter_key) = attacked_cluster.stop_voter()?;
    let credentials = attacked_cluster.credentials(&voter_key)?;
    attacked_cluster.attack("a voter of a later and of an earlier epoch", &["foreign"], async |address| {
        for epoch in [credentials.epoch() + 1_000, u64::MAX, credentials.epoch().wrapping_sub(1)].into_iter().cycle() {
            if let Ok(peer) = Hostile::connect(&voter_key, &address).await {
                let voting = vote(&peer, &credentials, epoch);
                let _ = tokio::time::timeout(Duration::from_millis(300), voting).await;
            }
            pause().await;
        }
    })
}

#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn replayed_messages_change_nothing() -> Result<(), TestError> {
    let mut attacked_cluster = AttackedCluster::start()?;
    let (_, voter_key) = attacked_cluster.stop_voter()?;
    let credentials = attacked_cluster.credentials(&voter_key)?;
    attacked_cluster.attack("messages of the leader, replayed to it", &["foreign"], async |address| {
        loop {
            let Ok(peer) = Hostile::connect(&voter_key, &address).await else { continue };
            let Ok(mut pulse) = peer.open(HEARTBEAT).await else { continue };
            let Ok(mut paxos) = peer.open(PAXOS).await else { continue };
            let _ = pulse.send(&request(1, &credentials.greeting(credentials.epoch()))).await;
            // Record the messages that the leader sends to every voter.
            tokio::time::sleep(Duration::from_millis(300)).await;
            let mut heard = peer.heard();
            heard.retain(|(_, payload)| !VoterCredentials::is_greeting(payload));
            for (id, (protocol, payload)) in heard.iter().cycle().take(20_000).enumerate() {
                let stream = if protocol == PAXOS { &mut paxos } else { &mut pulse };
                if stream.send(&request(id as u64, payload)).await.is_err() {
                    break;
                }
            }
        }
    })
}

#[test]
fn a_client_that_uses_voter_protocols_is_disconnected() -> Result<(), TestError> {
    let mut attacked_cluster = AttackedCluster::start()?;
    let client = attacked_cluster.client()?;
    attacked_cluster.attack("a client that uses voter protocols", &["not_allowed"], async |address| {
        for protocol in [PAXOS, FORWARD, HEARTBEAT].into_iter().cycle() {
            if let Ok(mut peer) = Hostile::connect(&client, &address).await
                && let Ok(mut stream) = peer.open(protocol).await
            {
                flood(&mut stream, &request(1, &[7; 64])).await;
                peer.closed().await;
            }
            pause().await;
        }
    })
}

#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn a_flood_of_invalid_requests_is_answered_and_blocks_no_writes() -> Result<(), TestError> {
    let mut attacked_cluster = AttackedCluster::start()?;
    let client = attacked_cluster.client()?;
    attacked_cluster.attack(
        "a client that sends invalid requests as fast as possible",
        &["malformed"],
        async |address| {
            let peer = Hostile::connect(&client, &address).await.expect("a client may connect");
            let mut stream = peer.open(CLIENT).await.expect("a client may open its channel");
            let requests = request(1, b"?").repeat(400);
            while stream.send(&requests).await.is_ok() {
                for _ in 0..400 {
                    stream.receive().await.expect("the node answers each request");
                }
            }
            panic!("the node must not disconnect a client for its requests");
        },
    )
}

/// The client requests megabytes per second on many connections and reads none of the answers.
#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn a_client_that_never_reads_is_disconnected() -> Result<(), TestError> {
    let mut attacked_cluster = AttackedCluster::start()?;
    attacked_cluster.fill(16 << 20)?;
    let client = attacked_cluster.client()?;
    attacked_cluster.last(Duration::from_secs(13));
    attacked_cluster.attack("a client that never reads", &["connections", "slow_readers"], async |address| {
        let mut held = Vec::new();
        for _ in 0..20 {
            if let Ok(peer) = Hostile::connect(&client, &address).await
                && let Ok(mut stream) = peer.open(CLIENT).await
            {
                let requests = [request(1, &watch::<Note>()), request(2, &page::<Note>()).repeat(500)].concat();
                let _ = tokio::time::timeout(Duration::from_millis(100), stream.send(&requests)).await;
                held.push((peer, stream));
            }
        }
        std::future::pending().await
    })
}

#[test]
fn a_client_that_opens_too_many_streams_is_disconnected() -> Result<(), TestError> {
    let mut attacked_cluster = AttackedCluster::start()?;
    let client = attacked_cluster.client()?;
    attacked_cluster.attack("10,000 streams", &["streams"], async |address| {
        let mut opened = 0;
        while opened < 10_000 {
            let Ok(peer) = Hostile::connect(&client, &address).await else {
                pause().await;
                continue;
            };
            // Alternate between streams without a protocol, which fill their window, and complete streams.
            let mut bare = Vec::new();
            for _ in 0..200 {
                let Ok(Ok(mut stream)) = tokio::time::timeout(Duration::from_millis(50), peer.open_bare()).await else {
                    break;
                };
                let _ = tokio::time::timeout(Duration::from_millis(5), stream.send(&[0x7f; 256 << 10])).await;
                bare.push(stream);
                opened += 1;
            }
            drop(bare);
            let Ok(peer) = Hostile::connect(&client, &address).await else { continue };
            // With one stream per round trip, a busy node would keep this peer below the allowed rate.
            while let Ok(streams) = futures::future::try_join_all((0..8).map(|_| peer.open(CLIENT))).await {
                opened += streams.len();
            }
        }
        std::future::pending().await
    })
}

#[test]
fn a_frame_above_the_limit_is_refused_before_it_is_received() -> Result<(), TestError> {
    let mut attacked_cluster = AttackedCluster::start()?;
    let client = attacked_cluster.client()?;
    attacked_cluster.attack("a frame of 1 GiB, fast and slowly", &["too_large"], async |address| {
        loop {
            let Ok(peer) = Hostile::connect(&client, &address).await else { continue };
            let Ok(mut stream) = peer.open(CLIENT).await else { continue };
            // An allowed frame is sent very slowly, and a forbidden one as fast as possible.
            let mut slow = Hostile::connect(&client, &address).await;
            if let Ok(slow) = &mut slow
                && let Ok(mut trickle) = slow.open(CLIENT).await
            {
                let _ = trickle.send(&frame(1, &[1; 1_000], 2 << 20)).await;
                for _ in 0..10 {
                    pause().await;
                    let _ = trickle.send(&[1]).await;
                }
            }
            if stream.send(&frame(1, &[], GIBIBYTE)).await.is_ok() {
                flood(&mut stream, &[1; 64 << 10]).await;
            }
        }
    })
}
