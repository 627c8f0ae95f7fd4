//! Two peers that talk over sockets with injected faults.

use bytes::Bytes;
use libp2p::identity::Keypair;
use tokio::{
    sync::mpsc,
    task::JoinHandle,
    time::{Instant, timeout},
};

use super::*;
use crate::network::{
    Channel, Inbound, Network, NetworkConfig, NetworkEvent, NetworkLimits, RequestError, Sockets, start,
};

/// Far longer than any step takes: a test that reaches it has failed.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How long tests wait to show that nothing arrives.
const SILENCE: Duration = Duration::from_millis(300);

struct Peer {
    network: Network,
    events: mpsc::Receiver<NetworkEvent>,
    driver: JoinHandle<()>,
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Peer {
    async fn start(links: &Links, keypair: &Keypair, other: PeerId) -> Peer {
        Self::start_with(links, keypair, (other, vec![Links::address_of(other)])).await
    }

    async fn start_with(links: &Links, keypair: &Keypair, other: (PeerId, Vec<Multiaddr>)) -> Peer {
        let config = NetworkConfig {
            keypair: keypair.clone(),
            listen: Links::listen(),
            peers: vec![other],
            key: None,
            limits: NetworkLimits::default(),
            sockets: Sockets::Faulty(links.clone()),
        };
        let (network, events, driver) = start(config).await.unwrap();
        Peer { network, events, driver: tokio::spawn(driver) }
    }

    async fn next(&mut self) -> NetworkEvent {
        timeout(TIMEOUT, self.events.recv()).await.expect("no event arrives").expect("the network is up")
    }

    async fn request(&mut self) -> Inbound {
        loop {
            if let NetworkEvent::Request(request) = self.next().await {
                return request;
            }
        }
    }

    /// Waits until the other peer is connected, or no longer connected.
    async fn until_connected(&mut self, to: &Peer, connected: bool) {
        while self.network.is_connected(to.network.peer_id()) != connected {
            self.next().await;
        }
    }

    fn ask(&self, to: &Peer, payload: &'static [u8]) -> JoinHandle<Result<Bytes, RequestError>> {
        let to = to.network.peer_id();
        tokio::spawn(self.network.request(to, Channel::Paxos, Bytes::from_static(payload), TIMEOUT))
    }

    /// Sends a request and has it answered.
    async fn talk(&self, to: &mut Peer) {
        let asked = self.ask(to, b"hello");
        let request = to.request().await;
        request.reply.send(Bytes::from_static(b"yes"));
        assert_eq!(asked.await.unwrap(), Ok(Bytes::from_static(b"yes")));
    }
}

async fn pair(links: &Links) -> (Peer, Peer) {
    let keys = [Keypair::generate_ed25519(), Keypair::generate_ed25519()];
    let [a, b] = keys.each_ref().map(|key| key.public().to_peer_id());
    let (mut one, mut other) = (Peer::start(links, &keys[0], b).await, Peer::start(links, &keys[1], a).await);
    one.until_connected(&other, true).await;
    other.until_connected(&one, true).await;
    (one, other)
}

/// Checks that no answer arrives.
async fn silent(answer: &mut JoinHandle<Result<Bytes, RequestError>>) {
    assert!(timeout(SILENCE, answer).await.is_err(), "an answer arrived");
}

/// Blocks each direction in turn, since the side that dialled holds back both.
#[tokio::test]
async fn a_blocked_link_holds_back_one_direction() {
    let links = Links::new(0);
    let (mut a, mut b) = pair(&links).await;
    // Opening a substream takes an answer of the other side, so both are opened before the fault.
    a.talk(&mut b).await;
    b.talk(&mut a).await;
    for _ in 0..2 {
        links.block(a.network.peer_id(), b.network.peer_id());
        // A's request does not reach B.
        let mut asked = a.ask(&b, b"from a");
        silent(&mut asked).await;
        // B's request reaches A, and A's answer does not reach B.
        let mut answered = b.ask(&a, b"from b");
        let request = a.request().await;
        assert_eq!(request.payload, Bytes::from_static(b"from b"));
        request.reply.send(Bytes::from_static(b"of a"));
        silent(&mut answered).await;
        // Both arrive after the links are healed; nothing was lost.
        links.heal();
        assert_eq!(answered.await.unwrap(), Ok(Bytes::from_static(b"of a")));
        let request = b.request().await;
        assert_eq!(request.payload, Bytes::from_static(b"from a"));
        request.reply.send(Bytes::from_static(b"of b"));
        assert_eq!(asked.await.unwrap(), Ok(Bytes::from_static(b"of b")));
        std::mem::swap(&mut a, &mut b);
    }
}

#[tokio::test]
async fn a_silent_partition_holds_back_and_a_closed_one_disconnects() {
    let links = Links::new(0);
    let (mut a, mut b) = pair(&links).await;
    let group = [a.network.peer_id()];
    links.partition(&[&group]);
    let mut asked = [a.ask(&b, b"from a"), b.ask(&a, b"from b")];
    for asked in &mut asked {
        silent(asked).await;
    }
    assert!(a.network.is_connected(b.network.peer_id()));
    links.set_partition_mode(PartitionMode::Closed);
    for asked in asked {
        assert_eq!(asked.await.unwrap(), Err(RequestError::ConnectionLost));
    }
    a.until_connected(&b, false).await;
    b.until_connected(&a, false).await;
    assert_eq!(a.ask(&b, b"more").await.unwrap(), Err(RequestError::NotConnected));
    links.heal();
    a.until_connected(&b, true).await;
    b.until_connected(&a, true).await;
    a.talk(&mut b).await;
}

#[tokio::test]
async fn a_cut_peer_is_found_again_on_another_port() {
    let links = Links::new(0);
    let keys = [Keypair::generate_ed25519(), Keypair::generate_ed25519()];
    let [a_id, b_id] = keys.each_ref().map(|key| key.public().to_peer_id());
    // Only B dials, since the test is about how B finds A again.
    let mut b = Peer::start(&links, &keys[1], a_id).await;
    for parted in [false, true] {
        let mut a = Peer::start_with(&links, &keys[0], (b_id, Vec::new())).await;
        b.until_connected(&a, true).await;
        a.until_connected(&b, true).await;
        b.talk(&mut a).await;
        let asked = b.ask(&a, b"are you there");
        let request = a.request().await;
        if parted {
            links.partition(&[&[a_id]]);
        }
        links.cut(a_id);
        request.reply.send(Bytes::from_static(b"too late"));
        assert_eq!(asked.await.unwrap(), Err(RequestError::ConnectionLost));
        b.until_connected(&a, false).await;
        assert!(!links.lock().listening.contains_key(&a_id));
    }
}

#[tokio::test]
async fn a_delay_keeps_the_order() {
    const DELAY: Duration = Duration::from_millis(80);
    let links = Links::new(7);
    let (a, mut b) = pair(&links).await;
    a.talk(&mut b).await;
    links.set_delay(DELAY..2 * DELAY);
    let since = Instant::now();
    a.talk(&mut b).await;
    assert!(since.elapsed() >= 2 * DELAY, "the round trip took {:?}", since.elapsed());
    let asked = [a.ask(&b, b"0"), a.ask(&b, b"1"), a.ask(&b, b"2")];
    for expected in [&b"0"[..], b"1", b"2"] {
        assert_eq!(b.request().await.payload, expected);
    }
    links.set_delay(Duration::ZERO..Duration::ZERO);
    drop(asked);
    a.talk(&mut b).await;
}
