//! Connections that stay open and carry nothing, as after a phone has changed its network.

use super::*;

/// Only the phone dials. Both sides ping rarely.
struct NodeAndPhone {
    links: Links,
    node: Echo,
    phone: Echo,
}

impl NodeAndPhone {
    async fn start(limits: NetworkLimits) -> Self {
        let links = Links::new(0);
        let [node, phone] = [(); 2].map(|()| Keypair::generate_ed25519());
        let [node_id, phone_id] = [&node, &phone].map(|keypair| keypair.public().to_peer_id());
        let start = async |keypair: Keypair, peers: AllowedPeers, limits: NetworkLimits| {
            let sockets = Sockets::Faulty(links.clone());
            let config = NetworkConfig { keypair, listen: Links::listen(), peers, key: None, limits, sockets };
            let (network, events, driver) = super::start(config).await.unwrap();
            Node { network, events, connected: BTreeSet::new(), driver: tokio::spawn(driver) }.echo()
        };

        let node = start(node, Vec::new(), limits).await;
        node.network.set_access(phone_id, Some(Access::Only(&[Channel::Client])));
        let phone = start(phone, vec![(node_id, vec![Links::address_of(node_id)])], limits.resting()).await;
        NodeAndPhone { links, node, phone }
    }

    async fn until_answered(&self) {
        let node = self.node.network.peer_id();
        let answered = async {
            while self.phone.network.request(node, Channel::Client, Bytes::new(), TIMEOUT).await.is_err() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        within(answered).await;
    }

    /// Returns when the first ping of the node has its answer.
    async fn until_resting(&self) {
        self.until_answered().await;
        until(|| self.node.network.round_trip(self.phone.network.peer_id()).is_some()).await;
    }
}

async fn until(is_done: impl Fn() -> bool) {
    let done = async {
        while !is_done() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    within(done).await;
}

/// Regression: the node kept each dead connection for two minutes, and refused the phone once these had all its places.
#[tokio::test]
async fn new_connections_replace_dead_ones() {
    let limits = NetworkLimits { handshake_timeout: Duration::from_secs(1), ..NetworkLimits::default() };
    let pair = NodeAndPhone::start(limits.connections_per_peer_max(2)).await;
    pair.until_resting().await;
    for _ in 0..2 {
        pair.links.stall();
        pair.phone.network.set_paused(false);
        pair.until_answered().await;
    }
}

/// Regression: libp2p reported only the second failed ping, a whole rest later.
#[tokio::test]
async fn the_first_unanswered_ping_closes_a_connection() {
    let ping_timeout = Duration::from_secs(1);
    let pair =
        NodeAndPhone::start(NetworkLimits { ping_timeout, ping_interval: ping_timeout, ..NetworkLimits::default() })
            .await;
    pair.until_resting().await;

    let phone = pair.phone.network.peer_id();
    pair.links.stall();
    pair.phone.network.set_paused(true);
    pair.node.network.record_answer(&phone, false);
    until(|| !pair.node.network.is_connected(phone)).await;
}
