//! Limits that users can set, each low enough to be reached here, and the counters of refusals.

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::Stream;

use super::{
    hostile::frame,
    raw::{Raw, RawEvent},
    *,
};
use crate::network::limits::{BAD_MESSAGES_BURST, BAD_MESSAGES_PER_SECOND};
use crate::network::{Access, RestrictedPeers, protocol::KIND_REQUEST};

/// Returns a node with these limits, and the key of the one peer that may connect to it, with this access.
async fn node_with_limits(limits: NetworkLimits, access: Access) -> (Node, Keypair) {
    let (keypair, raw_peer) = (Keypair::generate_ed25519(), Keypair::generate_ed25519());
    let peers = vec![(raw_peer.public().to_peer_id(), Vec::new())];
    let node = try_start(&keypair, &[TCP], &peers, limits).await.unwrap();
    node.network.set_allowed_peers(peers, &RestrictedPeers::from([(raw_peer.public().to_peer_id(), access)]));
    (node, raw_peer)
}

async fn raw_peer(node: &Node, keypair: &Keypair, channel: Channel) -> (Raw, Stream) {
    let mut raw = Raw::start_on(channel, keypair, node.network.listen_addresses().pop()).await;
    let stream = raw.opened().await;
    (raw, stream)
}

async fn ask(stream: &mut Stream, requests: u64) {
    let frames: Vec<u8> = (1..=requests).flat_map(|id| frame(KIND_REQUEST, id, b"tell me")).collect();
    stream.write_all(&frames).await.unwrap();
    stream.flush().await.unwrap();
}

fn refused(node: &Node) -> Refused {
    node.network.refusals().all()
}

const CLIENT: Access = Access::Only(&[Channel::Client]);

#[tokio::test]
async fn a_client_may_use_only_its_channel() {
    let (mut node, keypair) = node_with_limits(NetworkLimits::default(), CLIENT).await;
    let mut raw = Raw::start(&keypair, node.network.listen_addresses().pop()).await;
    loop {
        match raw.next().await {
            RawEvent::Closed => break,
            // The connection may be closed before the other side has noticed that the stream was opened.
            RawEvent::Opened(mut stream) => {
                let _ = stream.write_all(&frame(KIND_REQUEST, 1, b"promise me")).await;
                let _ = stream.flush().await;
            }
            _ => {}
        }
    }
    assert_eq!(refused(&node), Refused { not_allowed: 1, ..Refused::default() });
    let (_raw, mut stream) = raw_peer(&node, &keypair, Channel::Client).await;
    ask(&mut stream, 1).await;
    assert_eq!(node.next_request().await.channel, Channel::Client, "no other request arrived before");
}

#[tokio::test]
async fn a_client_that_becomes_a_node_may_use_all_channels() {
    let (mut node, keypair) = node_with_limits(NetworkLimits::default(), CLIENT).await;
    node.network.set_allowed_peers(vec![(keypair.public().to_peer_id(), Vec::new())], &RestrictedPeers::default());
    let (_raw, mut stream) = raw_peer(&node, &keypair, Channel::Paxos).await;
    ask(&mut stream, 1).await;
    assert_eq!(node.next_request().await.channel, Channel::Paxos);
    assert_eq!(refused(&node), Refused::default());
}

#[tokio::test]
async fn one_client_is_added_and_removed_without_a_new_list() {
    let (node, _) = node_with_limits(NetworkLimits::default(), CLIENT).await;
    let keypair = Keypair::generate_ed25519();
    let client = keypair.public().to_peer_id();
    node.network.set_access(client, Some(CLIENT));
    let (mut raw, _stream) = raw_peer(&node, &keypair, Channel::Client).await;
    assert!(node.network.connected_peers().is_empty(), "a client is not a node");

    node.network.set_access(client, None);
    raw.closed().await;
    Raw::start_on(Channel::Client, &keypair, node.network.listen_addresses().pop()).await.closed().await;
    assert_eq!(refused(&node), Refused { strangers: 1, ..Refused::default() });
}

/// Regression: a removed voter that came back as a client kept its open Paxos stream.
#[tokio::test]
async fn a_node_that_becomes_a_client_loses_its_other_streams() {
    let (mut node, keypair) = node_with_limits(NetworkLimits::default(), Access::Node).await;
    let (_raw, mut stream) = raw_peer(&node, &keypair, Channel::Paxos).await;
    ask(&mut stream, 1).await;
    assert_eq!(node.next_request().await.channel, Channel::Paxos);
    let peer = keypair.public().to_peer_id();
    node.network.set_allowed_peers(vec![(peer, Vec::new())], &RestrictedPeers::from([(peer, CLIENT)]));
    // The node may close the stream before or after it receives this request.
    let _ = stream.write_all(&frame(KIND_REQUEST, 2, b"promise me")).await;
    let _ = stream.flush().await;
    let _ = within(stream.read_to_end(&mut Vec::new())).await;
    let (_raw, mut stream) = raw_peer(&node, &keypair, Channel::Client).await;
    ask(&mut stream, 1).await;
    assert_eq!(node.next_request().await.channel, Channel::Client, "no other request arrived before");
}

/// Four requests are accepted at the same time, then four per second: eight take a second.
#[tokio::test]
async fn clients_are_rate_limited_and_nodes_are_not() {
    for (access, pause) in [(CLIENT, Duration::from_millis(900)), (Access::Node, Duration::ZERO)] {
        let limits = NetworkLimits::default().requests_per_second_max(4);
        let (mut node, keypair) = node_with_limits(limits, access).await;
        let (_raw, mut stream) = raw_peer(&node, &keypair, Channel::Client).await;
        let sent = std::time::Instant::now();
        ask(&mut stream, 8).await;
        for _ in 0..8 {
            node.next_request().await.reply.send(Bytes::new());
        }
        assert!(sent.elapsed() >= pause, "{access:?}");
        assert_eq!(refused(&node).too_fast > 0, access == CLIENT, "{access:?}");
    }
}

/// Bad messages slow down even a node. The test of the token bucket checks the numbers.
#[tokio::test]
async fn a_node_that_sends_bad_messages_is_read_slowly() {
    let (mut node, keypair) = node_with_limits(NetworkLimits::default(), Access::Node).await;
    let (_raw, mut stream) = raw_peer(&node, &keypair, Channel::Paxos).await;
    let since = std::time::Instant::now();
    for _ in 0..BAD_MESSAGES_BURST + 2 * BAD_MESSAGES_PER_SECOND {
        node.network.report_bad_message(&keypair.public().to_peer_id(), crate::network::RefusalReason::Foreign);
    }
    ask(&mut stream, 1).await;
    node.next_request().await.reply.send(Bytes::new());
    assert!(refused(&node).too_fast > 0);
    assert!(since.elapsed() >= Duration::from_secs(2), "the peer waits until it has made up for its bad messages");
}

#[tokio::test]
async fn a_peer_that_reads_nothing_is_disconnected_and_counted() {
    let limits = NetworkLimits::default().slow_reader_timeout(Duration::from_millis(200));
    let (mut node, keypair) = node_with_limits(limits, CLIENT).await;
    let (mut raw, mut stream) = raw_peer(&node, &keypair, Channel::Client).await;
    ask(&mut stream, 8).await;
    for _ in 0..8 {
        node.next_request().await.reply.send(vec![0; 1 << 20].into());
    }
    raw.closed().await;
    assert_eq!(refused(&node), Refused { slow_readers: 1, ..Refused::default() });
    drop(stream);
}

/// The peer reads a little at a time. The whole answer takes much longer than a single pause may last.
#[tokio::test]
async fn a_slow_reader_stays_connected() {
    let limits = NetworkLimits::default().slow_reader_timeout(Duration::from_millis(500));
    let (mut node, keypair) = node_with_limits(limits, CLIENT).await;
    let (_raw, mut stream) = raw_peer(&node, &keypair, Channel::Client).await;
    ask(&mut stream, 1).await;
    node.next_request().await.reply.send(vec![0; 3 << 20].into());
    let mut part = vec![0; 256 << 10];
    for _ in 0..12 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        within(stream.read_exact(&mut part)).await.unwrap();
    }
    assert_eq!(refused(&node), Refused::default());
}

/// An answer is made only when the peer has read enough of the earlier ones.
#[tokio::test]
async fn answers_wait_for_room() {
    let limits = NetworkLimits::default().bytes_in_flight_max(1 << 20);
    let (mut node, keypair) = node_with_limits(limits, CLIENT).await;
    let (_raw, mut stream) = raw_peer(&node, &keypair, Channel::Client).await;
    ask(&mut stream, 8).await;
    let mut requests = Vec::new();
    for _ in 0..8 {
        requests.push(node.next_request().await);
    }
    let mut answered = 0;
    for request in requests {
        // No event shows that there will be no room. If this wait is too short, the test passes wrongly, but never
        // fails wrongly.
        let Ok(()) = tokio::time::timeout(Duration::from_millis(100), request.reply.wait_for_answer_capacity()).await
        else {
            break;
        };
        request.reply.send(vec![0; 1 << 20].into());
        answered += 1;
    }
    assert!((1..=4).contains(&answered), "{answered} answers wait for a peer that may have 1 MiB in flight");
}

#[tokio::test]
async fn connections_are_limited_per_peer_and_for_all_clients() {
    let [keypair, node, client, other] = [(); 4].map(|()| Keypair::generate_ed25519());
    let peers = [&node, &client, &other].map(|peer| (peer.public().to_peer_id(), Vec::new())).to_vec();
    let limits = NetworkLimits::default().connections_max(2).connections_per_peer_max(2);
    let host = try_start(&keypair, &[TCP], &peers, limits).await.unwrap();
    host.network
        .set_allowed_peers(peers, &[&client, &other].map(|raw_peer| (raw_peer.public().to_peer_id(), CLIENT)).into());
    let first = raw_peer(&host, &client, Channel::Client).await;
    let second = raw_peer(&host, &client, Channel::Client).await;
    for (refusals, peer) in [(1, &client), (2, &other)] {
        let mut third = Raw::start_on(Channel::Client, peer, host.network.listen_addresses().pop()).await;
        third.closed().await;
        assert_eq!(refused(&host), Refused { connections: refusals, ..Refused::default() });
    }
    let _member = raw_peer(&host, &node, Channel::Paxos).await;
    drop((first, second));
    assert_eq!(refused(&host).connections, 2);
}

#[tokio::test]
async fn a_shared_invite_gets_half_of_the_connections() {
    let limits = NetworkLimits::default().connections_max(6).connections_per_peer_max(2);
    let (node, keypair) = node_with_limits(limits, Access::Shared { expires_at_ms: u64::MAX }).await;
    let mut clients = Vec::new();
    for _ in 0..3 {
        clients.push(raw_peer(&node, &keypair, Channel::Client).await);
    }
    let mut fourth = Raw::start_on(Channel::Client, &keypair, node.network.listen_addresses().pop()).await;
    fourth.closed().await;
    assert_eq!(refused(&node), Refused { connections: 1, ..Refused::default() });
}

#[tokio::test]
async fn the_holder_of_an_expired_shared_invite_is_a_stranger() {
    let (node, keypair) = node_with_limits(NetworkLimits::default(), Access::Shared { expires_at_ms: 1 }).await;
    let mut raw = Raw::start_on(Channel::Client, &keypair, node.network.listen_addresses().pop()).await;
    raw.closed().await;
    assert_eq!(refused(&node), Refused { strangers: 1, ..Refused::default() });
}

#[tokio::test]
async fn too_many_new_streams_end_the_connection() {
    let (node, keypair) = node_with_limits(NetworkLimits::default().streams_per_connection_max(32), CLIENT).await;
    let mut raw = Raw::start_repeating(Channel::Client, &keypair, node.network.listen_addresses().pop()).await;
    let mut opened = 0;
    loop {
        match raw.next().await {
            RawEvent::Opened(_) => opened += 1,
            RawEvent::Closed => break,
            _ => {}
        }
        assert!(opened < 200, "the node accepts any number of streams");
    }
    assert_eq!(refused(&node), Refused { streams: 1, ..Refused::default() });
}

#[test]
fn invalid_limits_are_refused_by_name() {
    let sound = NetworkLimits::default();
    assert!(sound.check().is_ok());
    for (name, limits) in [
        ("connections_max", sound.connections_max(0)),
        ("connections_per_peer_max", sound.connections_per_peer_max(1)),
        ("streams_per_connection_max", sound.streams_per_connection_max(31)),
        ("streams_per_connection_max", sound.streams_per_connection_max(1025)),
        ("bytes_in_flight_max", sound.bytes_in_flight_max(0)),
        ("requests_per_second_max", sound.requests_per_second_max(0)),
        ("strangers_per_second_max", sound.strangers_per_second_max(0)),
        ("slow_reader_timeout", sound.slow_reader_timeout(Duration::ZERO)),
    ] {
        let Err(crate::Error::Configuration { option: "network_limits", reason }) = limits.check() else {
            panic!("{name} is accepted")
        };
        assert!(reason.contains(name), "{reason}");
    }
}
