//! Nodes behind NATs: they meet at a relay, which is a member of the same network, and then connect directly.
#![cfg(target_os = "linux")]

use std::path::Path;
use std::time::{Duration, Instant};

use netabase::NetworkKey;
use netabase_tests::net::{LinkConditions, NatHost, NatMapping, Net, Transport};
use netabase_tests::{Host, Processes, TestError, failed};

/// The longest time until hole punching has succeeded.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A relay, and two nodes behind different NATs that only have its address.
struct Network {
    nodes: Processes,
    nats: [NatHost; 2],
    _net: Net,
    _dir: tempfile::TempDir,
}

impl Network {
    /// Starts a private network, and waits until all nodes are connected.
    fn start_private(mapping: NatMapping) -> Result<Self, TestError> {
        let key = NetworkKey::generate().map_err(failed)?;
        let start = |binary: &Path, dir: &Path, hosts| Processes::start_private_with_relay(binary, dir, hosts, &key);
        let mut network = Network::start(mapping, start)?;
        println!("all nodes are connected after {:?}", network.nodes.wait_for("connected", "2")?);
        Ok(network)
    }

    fn start(
        mapping: NatMapping,
        start: impl FnOnce(&Path, &Path, Vec<Host>) -> Result<Processes, TestError>,
    ) -> Result<Self, TestError> {
        let dir = tempfile::tempdir().map_err(failed)?;
        let mut net = Net::new(0)?;
        net.conditions(LinkConditions::BAD);
        let relay = net.add()?;
        let nats = [net.add_behind_nat(mapping)?, net.add_behind_nat(mapping)?];
        let hosts = vec![net.host(relay, Transport::Tcp), nats[0].host(), nats[1].host()];
        let nodes = start(Path::new(env!("CARGO_BIN_EXE_netabase-test-node")), dir.path(), hosts)?;
        Ok(Network { nodes, nats, _net: net, _dir: dir })
    }

    #[expect(clippy::disallowed_methods, reason = "polls the connections of the kernel, with a deadline")]
    fn wait_for_direct_connection(&self) -> Result<(), TestError> {
        let start = Instant::now();
        while !self.nats[0].is_connected_to(&self.nats[1])? {
            if start.elapsed() > TIMEOUT {
                return Err(failed("the nodes did not connect directly"));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        println!("they are connected directly {:?} later", start.elapsed());
        Ok(())
    }
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn nodes_behind_nats_connect_directly_and_no_longer_need_the_relay() -> Result<(), TestError> {
    let mut network = Network::start_private(NatMapping::EndpointIndependent)?;
    assert_eq!(network.nodes.ask(1, "put 1")?, "ok");
    network.nodes.wait_for("counted", "1")?;
    network.wait_for_direct_connection()?;

    network.nodes.kill(0)?;
    assert_eq!(network.nodes.ask(1, "put 2")?, "ok");
    assert_eq!(network.nodes.ask(2, "put 3")?, "ok");
    println!("both have all records after {:?}", network.nodes.wait_for("counted", "3")?);
    network.nodes.wait_for("connected", "1")?;
    Ok(())
}

/// The new process needs the same port, to which the kernel still counts the connections of the old one.
#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn a_node_that_starts_again_connects_directly_again() -> Result<(), TestError> {
    let mut network = Network::start_private(NatMapping::EndpointIndependent)?;
    network.wait_for_direct_connection()?;
    network.nodes.kill(1)?;
    network.nodes.restart(1)?;
    network.nodes.wait_for("connected", "2")?;
    network.wait_for_direct_connection()
}

/// The relay is a voter, too. Without it, the two others are still a majority if they are connected.
#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn a_cluster_behind_nats_accepts_writes_after_its_relay_has_failed() -> Result<(), TestError> {
    let mut network = Network::start(NatMapping::EndpointIndependent, Processes::start_on)?;
    assert_eq!(network.nodes.ask(1, "put 1")?, "ok");
    network.wait_for_direct_connection()?;
    network.nodes.kill(0)?;
    let start = Instant::now();
    while network.nodes.ask(1, "put 2")? != "ok" {
        if start.elapsed() > TIMEOUT {
            return Err(failed("the cluster accepts no writes"));
        }
    }
    println!("the first write without the relay took {:?}", start.elapsed());
    Ok(())
}

#[test]
#[ignore = "needs root, iproute2 and nftables: `.ci/run` runs it"]
fn nodes_use_the_relay_if_they_cannot_connect_directly() -> Result<(), TestError> {
    let mut network = Network::start_private(NatMapping::Random)?;
    assert_eq!(network.nodes.ask(1, "put 1")?, "ok");
    network.nodes.wait_for("counted", "1")?;
    assert!(!network.nats[0].is_connected_to(&network.nats[1])?);
    Ok(())
}
