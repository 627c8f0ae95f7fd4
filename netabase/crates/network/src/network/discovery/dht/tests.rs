//! DHT nodes that talk over loopback.

#![expect(clippy::disallowed_methods, reason = "these tests set times relative to the clock")]

use std::time::Duration;

use futures::StreamExt;
use libp2p::{
    Multiaddr, PeerId,
    identity::Keypair,
    kad::{self, Quorum, Record, RecordKey},
    multiaddr::Protocol,
    swarm::SwarmEvent,
};
use tokio::{sync::watch, task::JoinSet};

use super::behaviour::{BehaviourEvent, build_swarm};
use super::config::DhtConfig;
use super::limits::{
    CONNECTIONS_PER_ADDRESS_MAX, PROVIDED_MAX, PROVIDERS_PER_ADDRESS_MAX, VALUES_BYTES_PER_ADDRESS_MAX,
};
use super::node::DhtNode;
use super::saved_nodes::SavedNodes;
use super::{Publisher, Rendezvous, RunningDht, SignedValue, Unsigned, ValueKey};
use crate::{
    clock,
    network::{ClusterId, dialer::FoundPeers},
};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The main network of a DHT node.
struct Member {
    peer: PeerId,
    dht: RunningDht,
    found: watch::Receiver<FoundPeers>,
    _own_addresses: watch::Sender<Vec<Multiaddr>>,
}

impl Member {
    fn new(cluster: ClusterId, bootstrap: &[Multiaddr]) -> (DhtNode, Member) {
        let peer = PeerId::random();
        let port = 1 + u16::from(peer.to_bytes()[9]);
        let (own_addresses, addresses) = watch::channel(vec![format!("/ip4/127.0.0.1/tcp/{port}").parse().unwrap()]);
        let (dht, channels) = RunningDht::new(addresses);
        dht.search_for(Rendezvous::of_cluster(cluster));
        let config = DhtConfig {
            keypair: Keypair::generate_ed25519(),
            bootstrap: bootstrap.iter().map(|address| (peer_of(address), address.clone())).collect(),
            listen: vec!["/ip4/127.0.0.1/tcp/0".parse().unwrap()],
            store_file: None,
            saved_nodes: SavedNodes::load(None),
        };
        let node = DhtNode::new(config, peer, channels).unwrap();
        let found = dht.found();
        (node, Member { peer, dht, found, _own_addresses: own_addresses })
    }

    fn start(cluster: ClusterId, bootstrap: &[Multiaddr]) -> Member {
        let (node, member) = Member::new(cluster, bootstrap);
        tokio::spawn(node.run());
        member
    }

    async fn dht_addresses(&mut self) -> Vec<Multiaddr> {
        let listens = self.dht.handle.addresses.wait_for(|addresses| !addresses.is_empty());
        tokio::time::timeout(TIMEOUT, listens).await.expect("the node listens").unwrap().clone()
    }

    async fn wait_until_found(&mut self, others: &[PeerId]) {
        let found = self.found.wait_for(|found| others.iter().all(|other| found.contains_key(other)));
        let found = tokio::time::timeout(TIMEOUT, found).await.expect("the other members are found").unwrap();
        assert_eq!(found.len(), others.len(), "nodes of other clusters are not found");
    }
}

fn peer_of(address: &Multiaddr) -> PeerId {
    match address.iter().last() {
        Some(Protocol::P2p(peer)) => peer,
        _ => panic!("{address} has no peer id"),
    }
}

#[tokio::test]
async fn the_members_of_each_cluster_find_each_other() {
    let mut bootstrap = Member::start(ClusterId::random(), &[]);
    let address = bootstrap.dht_addresses().await;
    let mut clusters = [(); 2].map(|()| {
        let cluster = ClusterId::random();
        [(); 3].map(|()| Member::start(cluster, &address))
    });
    for members in &mut clusters {
        let ids = members.each_ref().map(|member| member.peer);
        for member in members {
            let others: Vec<PeerId> = ids.into_iter().filter(|id| *id != member.peer).collect();
            member.wait_until_found(&others).await;
        }
    }
    assert!(bootstrap.found.borrow().is_empty());
}

/// Returns a version of the same value.
fn value(version: u128, content: &[u8]) -> SignedValue {
    let value = Unsigned { name: [1; 32], version, signed_at_ms: clock::now_ms(), content };
    SignedValue::sign(&Publisher::from_secret([7; 32]), &value).unwrap()
}

#[tokio::test]
async fn a_fetch_returns_the_newest_version_also_after_its_publisher_has_stopped() {
    let cluster = ClusterId::random();
    let (mut first, mut lagging) = Member::new(cluster, &[]);
    first.kad().store_mut().values.insert(value(1, b"old"), [10, 0, 0, 1].into(), clock::now_ms());
    tokio::spawn(first.run());
    let address = lagging.dht_addresses().await;
    let second = Member::start(cluster, &address);
    let third = Member::start(cluster, &address);
    second.dht.handle.wait_until_connected().await.unwrap();
    assert!(second.dht.handle.publish(value(2, b"new")).await.unwrap() > 0);
    assert!(third.dht.handle.publish(value(1, b"late")).await.unwrap() > 0);
    drop(second);

    // This node finds the old version first: in its own store.
    let (mut last, reader) = Member::new(cluster, &address);
    last.kad().store_mut().values.insert(value(1, b"old"), [10, 0, 0, 1].into(), clock::now_ms());
    tokio::spawn(last.run());
    // Without a connection, it would return that one.
    tokio::time::timeout(TIMEOUT, reader.dht.handle.wait_until_connected()).await.unwrap().unwrap();
    let key = value(1, b"").key();
    for node in [&lagging, &third, &reader] {
        let found = node.dht.handle.fetch(key, TIMEOUT).await.unwrap();
        assert_eq!(found.unwrap().content(), b"new");
    }
    let other = ValueKey::new(Publisher::from_secret([8; 32]).id(), [1; 32]);
    assert_eq!(third.dht.handle.fetch(other, TIMEOUT).await.unwrap(), None);
}

/// Regression: Kademlia acknowledges a value before the node decides to drop it, and that counted as a copy.
#[tokio::test]
async fn a_value_that_a_full_node_drops_is_no_copy() {
    let cluster = ClusterId::random();
    let (mut node, mut full) = Member::new(cluster, &[]);
    let (values, loopback) = (&mut node.kad().store_mut().values, [127, 0, 0, 1].into());
    values.insert(value(1, b"old"), loopback, clock::now_ms());
    let large = |number: usize| {
        let name = *blake3::hash(&number.to_be_bytes()).as_bytes();
        let value = Unsigned { name, version: 1, signed_at_ms: clock::now_ms(), content: &[0; 7_000] };
        SignedValue::sign(&Publisher::from_secret([7; 32]), &value).unwrap()
    };
    (1..VALUES_BYTES_PER_ADDRESS_MAX / 7_000)
        .for_each(|number| values.insert(large(number), loopback, clock::now_ms()));
    tokio::spawn(node.run());
    let publisher = Member::start(cluster, &full.dht_addresses().await);
    let dht = &publisher.dht.handle;
    dht.wait_until_connected().await.unwrap();

    assert_eq!(dht.publish(large(0)).await.unwrap(), 0, "there is no room for another record");
    assert_eq!(dht.publish(value(2, b"new")).await.unwrap(), 1, "a version of the same size fits");
    assert_eq!(dht.publish(value(3, &[0; 8_000])).await.unwrap(), 0, "the node keeps the earlier version");
}

#[tokio::test]
async fn only_members_find_the_providers_of_a_record() {
    let cluster = ClusterId::random();
    let mut stranger = Member::start(ClusterId::random(), &[]);
    let address = stranger.dht_addresses().await;
    let [provider, other] = [(); 2].map(|()| Member::start(cluster, &address));
    provider.dht.handle.wait_until_connected().await.unwrap();
    for number in 0..=PROVIDED_MAX {
        let has_room = provider.dht.handle.start_providing([number as u8; 32]).await.unwrap();
        assert_eq!(has_room, number < PROVIDED_MAX);
    }
    let search = async {
        loop {
            let found = other.dht.handle.providers([0; 32], TIMEOUT).await.unwrap();
            if !found.is_empty() {
                return found;
            }
        }
    };
    let found = tokio::time::timeout(TIMEOUT, search).await.expect("the provider is found");
    assert_eq!(found.into_keys().collect::<Vec<_>>(), [provider.peer]);
    assert!(stranger.dht.handle.providers([0; 32], TIMEOUT).await.unwrap().is_empty());
}

/// Stores provider records, signed values and invalid ones at the victim, under many keys.
async fn flood(victim: Multiaddr) {
    let mut swarm = build_swarm(&Keypair::generate_ed25519(), false).unwrap();
    let peer = peer_of(&victim);
    swarm.behaviour_mut().kad.0.add_address(&peer, victim);
    for _ in 0..20 {
        let kad = &mut swarm.behaviour_mut().kad.0;
        let key = RecordKey::new(&PeerId::random().to_bytes());
        kad.start_providing(key.clone()).unwrap();
        kad.put_record_to(Record::new(key, vec![0; 4_096]), [peer].into_iter(), Quorum::One);
        let name = *blake3::hash(&PeerId::random().to_bytes()).as_bytes();
        let value = Unsigned { name, version: 1, signed_at_ms: clock::now_ms(), content: &[0; 4_096] };
        let value = SignedValue::sign(&Publisher::from_secret([9; 32]), &value).unwrap();
        let record = Record::new(value.key().record_key(), value.bytes().to_vec());
        kad.put_record_to(record, [peer].into_iter(), Quorum::One);
        let mut queries = 3;
        while queries > 0 {
            let event = swarm.select_next_some().await;
            if let SwarmEvent::Behaviour(BehaviourEvent::Kad(kad::Event::OutboundQueryProgressed { step, .. })) = event
            {
                queries -= usize::from(step.last);
            }
        }
    }
}

#[tokio::test]
async fn a_flood_fills_only_the_room_of_its_address() {
    let cluster = ClusterId::random();
    let (mut victim, mut member) = Member::new(cluster, &[]);
    while member.dht.handle.addresses().is_empty() {
        assert!(victim.step().await);
    }
    let address = member.dht_addresses().await;
    let mut flooders: JoinSet<()> = (0..100).map(|_| flood(address[0].clone())).collect();
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    let (mut connections_max, mut records_max, mut values_bytes_max) = (0, 0, 0);
    while !flooders.is_empty() {
        tokio::select! {
            _ = flooders.join_next() => {}
            _ = victim.step() => {}
            () = tokio::time::sleep_until(deadline) => panic!("the flood does not end"),
        }
        connections_max = connections_max.max(victim.swarm.network_info().connection_counters().num_connections());
        records_max = records_max.max(victim.kad().store_mut().providers.len());
        values_bytes_max = values_bytes_max.max(victim.kad().store_mut().values.bytes());
    }
    println!(
        "at most {connections_max} connections, {records_max} provider records and {values_bytes_max} bytes of values"
    );
    assert_eq!(records_max, PROVIDERS_PER_ADDRESS_MAX);
    let room_bytes = VALUES_BYTES_PER_ADDRESS_MAX - values_bytes_max;
    assert!(room_bytes < 2 * 4_096, "the values have filled the room of their address: {values_bytes_max}");
    assert!(connections_max as usize <= CONNECTIONS_PER_ADDRESS_MAX, "{connections_max}");
    assert!(victim.nodes().is_empty(), "no flooder can be dialled");

    tokio::spawn(victim.run());
    let mut other = Member::start(cluster, &address);
    other.wait_until_found(&[member.peer]).await;
    member.wait_until_found(&[other.peer]).await;
}
