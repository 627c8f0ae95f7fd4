//! A peer with another protocol number gets no request, and none of its requests reaches the node.

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::StreamProtocol;

use super::hostile::frame;
use super::raw::Raw;
use super::*;
use crate::network::protocol::{KIND_REFUSED, KIND_REQUEST, OTHER_PROTOCOL_REFUSAL};

/// Returns a node, and a peer that dials it and knows only a channel with this name.
async fn node_and_peer(name: &'static str) -> (Node, Raw) {
    let (keypair, other) = (Keypair::generate_ed25519(), Keypair::generate_ed25519());
    let node = started(&keypair, &[TCP], &[(other.public().to_peer_id(), Vec::new())]).await;
    let raw = Raw::start_with(StreamProtocol::new(name), false, &other, node.network.listen_addresses().pop()).await;
    (node, raw)
}

async fn check_is_reported(node: &Node, peer: PeerId) {
    while node.network.refusals().all().other_protocol == 0 {
        within(node.network.refusals().changed()).await;
    }

    let [connection] = &node.network.connections()[..] else { panic!("the node has one peer") };
    assert_eq!((connection.peer_id, connection.route), (peer, None));
    assert_eq!(Vec::from_iter(connection.errors.iter().map(|error| &error.cause)), [&DialFailure::OtherProtocol]);
    assert_eq!(node.ask(peer, Bytes::new()).await, Err(RequestError::NotConnected));
}

#[tokio::test]
async fn each_request_of_release_0_1_is_refused_with_the_reason() {
    let (mut node, mut old) = node_and_peer("/netabase/client/6.0.0").await;
    let mut stream = old.opened().await;

    // Release 0.1.6 has its level, minus one, in the first byte of an id.
    for id in [5 << 56 | 1, 5 << 56 | 2] {
        stream.write_all(&frame(KIND_REQUEST, id, b"hello")).await.unwrap();
        stream.flush().await.unwrap();

        let expected = frame(KIND_REFUSED, id, OTHER_PROTOCOL_REFUSAL.as_bytes());
        let mut answer = vec![0; expected.len()];
        within(stream.read_exact(&mut answer)).await.unwrap();
        assert_eq!(answer, expected);
    }

    check_is_reported(&node, old.peer_id).await;
    while let Ok(event) = node.events.try_recv() {
        assert!(!matches!(event, NetworkEvent::Request(_)), "{event:?}");
    }
}

#[tokio::test]
async fn no_request_is_sent_to_a_peer_with_another_number() {
    let (mut node, later) = node_and_peer("/netabase/8/paxos").await;
    node.wait_until(later.peer_id, true).await;

    assert_eq!(node.ask(later.peer_id, Bytes::from_static(b"hello")).await, Err(RequestError::NotConnected));
    node.wait_until(later.peer_id, false).await;
    check_is_reported(&node, later.peer_id).await;
}
