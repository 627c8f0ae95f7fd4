//! Nodes that have only the address of a bootstrap node. mDNS is off, as if each was on a network of its own. Needs no root.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use netabase::testing::hostile::Hostile;
use netabase::{Discovery, Identity, Netabase, NetabaseSchema, NetworkKey, Record, Role, Status};
use netabase_tests::Note;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// Nodes that start at the same time find each other within a few seconds.
const TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub(super) struct Message {
    #[netabase(key)]
    id: u64,
}

/// Returns the discovery with this bootstrap node, or that of the first node of all.
pub(super) fn global(bootstrap: Option<&str>) -> Discovery {
    Discovery::global(bootstrap).dht_listen("/ip4/127.0.0.1/tcp/0").without_mdns()
}

async fn start_private(dir: &Path, key: &NetworkKey, bootstrap: Option<&str>) -> netabase::Result<Netabase<Message>> {
    let start = Netabase::<Message>::start().data_dir(dir).listen("/ip4/127.0.0.1/tcp/0");
    start.private_network(key.clone()).discover(global(bootstrap)).await
}

/// Waits until the status of the node satisfies the condition.
async fn wait_for<S: netabase::Schema>(node: &Netabase<S>, what: &str, is_met: impl Fn(&Status) -> bool) -> Status {
    let start = Instant::now();
    loop {
        let status = node.status().await.expect("the node runs");
        if is_met(&status) {
            return status;
        }
        assert!(start.elapsed() < TIMEOUT, "{what}: {status:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn wait_until_connected(nodes: &[Netabase<Message>]) {
    for node in nodes {
        let is_connected =
            |status: &Status| status.peers.iter().filter(|peer| peer.connected).count() == nodes.len() - 1;
        wait_for(node, "all nodes are connected", is_connected).await;
    }
}

/// Starts a node that belongs to no other network, and returns its address in the DHT.
pub(super) async fn start_bootstrap_node(dir: &Path) -> netabase::Result<(Netabase<Message>, String)> {
    let node = start_private(dir, &NetworkKey::generate()?, None).await?;
    let status = wait_for(&node, "the DHT listens", |status| !status.dht_addresses.is_empty()).await;
    Ok((node, status.dht_addresses[0].to_string()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_private_network_needs_its_bootstrap_node_only_once() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (bootstrap_node, address) = start_bootstrap_node(&dir.path().join("bootstrap")).await?;
    let key = NetworkKey::generate()?;
    let mut nodes = Vec::new();
    for number in 0..5 {
        nodes.push(start_private(&dir.path().join(number.to_string()), &key, Some(&address)).await?);
    }
    let start = Instant::now();
    wait_until_connected(&nodes).await;
    println!("five nodes are connected after {:?}", start.elapsed());

    let saved = dir.path().join("0/dht.nodes");
    while std::fs::read_to_string(&saved).unwrap_or_default().lines().count() < 2 {
        assert!(start.elapsed() < TIMEOUT, "the node saves other nodes than the bootstrap node");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    bootstrap_node.shutdown().await?;
    nodes.remove(0).shutdown().await?;
    let restarted = start_private(&dir.path().join("0"), &key, Some(&address)).await?;
    nodes.push(restarted);
    let start = Instant::now();
    wait_until_connected(&nodes).await;
    println!("a node with a new port is connected after {:?}", start.elapsed());

    nodes[4].put_record(Message { id: 7 }).await?;
    let mut messages = nodes[0].watch(Message::all()).with_current().await?;
    let received = tokio::time::timeout(TIMEOUT, messages.next()).await.expect("the record arrives");
    assert_eq!(received.expect("the node runs")?.key().0, 7);
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_forms_with_only_the_address_of_a_bootstrap_node() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (bootstrap_node, address) = start_bootstrap_node(&dir.path().join("bootstrap")).await?;
    let start = |name: &str| {
        let start = Netabase::<Note>::start().data_dir(dir.path().join(name)).listen("/ip4/127.0.0.1/tcp/0");
        // No node listens there, so the addresses in the log and in invites are useless.
        start.announce("/ip4/127.0.0.1/tcp/1").discover(global(Some(&address)))
    };
    let first = start("first").await?;
    let second = start("second").join(first.invite(Role::Voter).await?).await?;
    let third = start("third").join(first.invite(Role::Voter).await?).await?;
    third.put_record(Note::of(1)).await?;
    let client = Netabase::<Note>::connect(first.invite(Role::Client).await?).discover(global(Some(&address))).await?;
    assert_eq!(client.get_record::<Note>(1).await?, Some(Note::of(1)));

    client.shutdown().await?;
    for node in [third, second, first] {
        node.shutdown().await?;
    }
    bootstrap_node.shutdown().await
}

/// Occupies all connections to the DHT that a node accepts from one other IP address, and keeps trying to get more. Reports
/// how many attempts in a row were refused.
async fn flood(target: String, refused: watch::Sender<u32>) {
    let mut held = Vec::new();
    loop {
        let occupy = async {
            let peer = Hostile::connect_from(Ipv4Addr::new(127, 0, 0, 2), &Identity::generate(), &target).await?;
            // The node closes a connection without a stream.
            let stream = peer.open("/netabase/kad/1").await?;
            std::io::Result::Ok((peer, stream))
        };
        match occupy.await {
            Ok(connection) => {
                held.push(connection);
                refused.send_replace(0);
            }
            Err(_) => refused.send_modify(|refused| *refused += 1),
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_that_floods_the_dht_does_not_keep_others_out() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let key = NetworkKey::generate()?;
    let first = start_private(&dir.path().join("first"), &key, None).await?;
    let status = wait_for(&first, "the DHT listens", |status| !status.dht_addresses.is_empty()).await;
    let address = status.dht_addresses[0].to_string();
    let (refused, mut refusals) = watch::channel(0);
    let (target, _) = address.split_once("/p2p/").expect("the address has a peer id");
    let flood = tokio::spawn(flood(target.to_owned(), refused));
    // A node also refuses connections that come too fast, but never for so long.
    let is_full = refusals.wait_for(|refused| *refused >= 100);
    tokio::time::timeout(TIMEOUT, is_full)
        .await
        .expect("the node limits the connections")
        .expect("the flood continues");

    let second = start_private(&dir.path().join("second"), &key, Some(&address)).await?;
    let nodes = [first, second];
    wait_until_connected(&nodes).await;
    assert!(!flood.is_finished(), "the flood continues until the end");
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}
