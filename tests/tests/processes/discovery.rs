//! Nodes that find each other although no address is written anywhere, or all of them are useless: with mDNS on separate
//! hosts (network namespaces), and with a distributed hash table on loopback (`discovery/global.rs`). Also records that are
//! published there (`discovery/published.rs`).
#![cfg(target_os = "linux")]

mod global;
mod published;
mod strangers;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use netabase::{Discovery, Netabase, NetworkKey, PeerId, Role};
use netabase_tests::net::{Net, Transport};
use netabase_tests::{Host, Note, Processes, TestError, failed};

/// The longest time until all nodes are connected. On an idle machine they need less than two seconds. If the first messages
/// are lost, the next ones follow within 48 seconds.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The greatest memory of a node of a small private network. Most of it is the program. The table of found peers has less than
/// 1 MiB, and without its limits, a flood would fill hundreds.
const MEMORY_MAX: u64 = 64 << 20;

fn binary() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_netabase-test-node"))
}

fn add_hosts(net: &mut Net, hosts: usize) -> Result<Vec<Host>, TestError> {
    let numbers = (0..hosts).map(|_| net.add()).collect::<Result<Vec<usize>, _>>()?;
    Ok(numbers.into_iter().map(|host| net.host(host, Transport::Tcp).only_mdns()).collect())
}

#[test]
#[ignore = "needs root and iproute2: `.ci/run` runs it"]
fn five_nodes_form_a_private_network_without_addresses() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(failed)?;
    let mut net = Net::new(0)?;
    let key = NetworkKey::generate().map_err(failed)?;
    let start = Instant::now();
    let hosts = add_hosts(&mut net, 5)?;
    println!("the hosts were created after {:?}", start.elapsed());
    let start = Instant::now();
    let mut nodes = Processes::start_private(binary(), dir.path(), hosts, &key)?;
    println!("five processes have started after {:?}", start.elapsed());
    println!("all are connected {:?} later", nodes.wait_for("connected", "4")?);
    for node in 0..nodes.len() {
        assert_eq!(nodes.ask(node, &format!("put {node}"))?, "ok");
    }
    nodes.wait_for("counted", "5")?;

    // A node returns at another address, and the others find it again.
    nodes.kill(0)?;
    nodes.move_to(add_hosts(&mut net, 1)?);
    nodes.restart(0)?;
    println!("a node that has moved is connected after {:?}", nodes.wait_for("connected", "4")?);
    Ok(())
}

#[test]
#[ignore = "needs root and iproute2: `.ci/run` runs it"]
fn a_cluster_forms_and_moves_although_all_its_addresses_are_useless() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(failed)?;
    let mut net = Net::new(0)?;
    let mut cluster = Processes::start_on(binary(), dir.path(), add_hosts(&mut net, 1)?)?;
    for host in add_hosts(&mut net, 2)? {
        let start = Instant::now();
        cluster.join_on(0, host)?;
        println!("a node has joined after {:?}", start.elapsed());
    }
    assert_eq!(cluster.ask(2, "put 1")?, "ok");
    cluster.wait_for_same_hash()?;

    (0..3).try_for_each(|node| cluster.kill(node))?;
    cluster.move_to(add_hosts(&mut net, 3)?);
    cluster.start_all()?;
    let start = Instant::now();
    while cluster.ask(0, "put 2")? != "ok" {
        if start.elapsed() > TIMEOUT {
            return Err(failed("no write succeeds after all nodes have moved"));
        }
    }
    println!("the first write after all nodes have moved took {:?}", start.elapsed());
    cluster.wait_for_same_hash()?;
    assert_eq!(cluster.ask(1, "counted 100")?, "2");
    Ok(())
}

/// Runs on loopback, without root.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_finds_the_member_of_an_invite_with_a_useless_address() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let start = Netabase::<Note>::start().data_dir(dir.path()).listen("/ip4/127.0.0.1/tcp/0");
    let member = start.announce("/ip4/127.0.0.1/tcp/1").discover(Discovery::local()).await?;
    member.put_record(Note::of(1)).await?;
    let client = Netabase::<Note>::connect(member.invite(Role::Client).await?).discover(Discovery::local()).await?;
    assert_eq!(client.get_record::<Note>(1).await?, Some(Note::of(1)));
    client.shutdown().await?;
    member.shutdown().await
}

/// Returns the mDNS answer of a random peer with a random port.
fn false_answer() -> Vec<u8> {
    let peer = PeerId::random();
    let texts = [peer.to_string(), format!("/tcp/{}", 1 + u16::from(peer.to_bytes()[9]))];
    let data = texts.iter().flat_map(|text| [&[text.len() as u8], text.as_bytes()].concat()).collect::<Vec<u8>>();
    let header = b"\0\0\x84\0\0\0\0\x01\0\0\0\0\x09_netabase\x04_tcp\x05local\0\0\x10\0\x01\0\0\0\x78";
    [&header[..], &(data.len() as u16).to_be_bytes(), &data].concat()
}

#[test]
#[ignore = "needs root and iproute2: `.ci/run` runs it"]
fn nodes_find_each_other_in_a_flood_of_false_answers() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(failed)?;
    let mut net = Net::new(0)?;
    let hosts = add_hosts(&mut net, 3)?;
    // Nodes skip the packets from other ports. The host has no other program.
    let socket = net.socket(2, 5353)?;
    let is_over = Arc::new(AtomicBool::new(false));
    let flood = Arc::clone(&is_over);
    let flood = std::thread::spawn(move || {
        let mut packets = 0;
        while !flood.load(Ordering::Relaxed) {
            packets += u64::from(socket.send_to(&false_answer(), "224.0.0.251:5353").is_ok());
        }
        packets
    });
    let key = NetworkKey::generate().map_err(failed)?;
    let mut nodes = Processes::start_private(binary(), dir.path(), hosts.into_iter().take(2).collect(), &key)?;
    let connected = nodes.wait_for("connected", "1");
    is_over.store(true, Ordering::Relaxed);
    let packets = flood.join().map_err(|_| failed("the flood panicked"))?;
    println!("the nodes are connected after {:?} and {packets} false answers", connected?);
    for node in 0..nodes.len() {
        let memory = nodes.memory_peak(node)?;
        assert!(memory < MEMORY_MAX, "node {node} used {memory} bytes");
    }
    Ok(())
}
