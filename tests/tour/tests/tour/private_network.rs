//! Private networks: nodes without a cluster that exchange records with all nodes that have the same key.

use std::path::Path;
use std::time::Duration;

use netabase::testing::{PrivateNetwork, Simulation};
use netabase::{Error, Event, Limits, Netabase, NetabaseSchema, NetworkKey, Record, Role};
use netabase_tests::wait_until;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Task {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    is_done: bool,
}

fn task(id: u64) -> Task {
    Task { id, is_done: false }
}

async fn start(dir: &Path, key: &NetworkKey, peers: &[&Netabase<Task>]) -> netabase::Result<Netabase<Task>> {
    let mut addresses = Vec::new();
    for peer in peers {
        addresses.extend(peer.network()?.listen_addresses().iter().map(ToString::to_string));
    }
    let start = Netabase::<Task>::start().data_dir(dir).private_network(key.clone());
    start.listen("/ip4/127.0.0.1/tcp/0").peers(addresses).await
}

async fn same_tasks(nodes: &[&Netabase<Task>]) {
    wait_until(|| async {
        let first = nodes[0].content_hash().await.ok();
        for node in &nodes[1..] {
            if first.is_none() || node.content_hash().await.ok() != first {
                return false;
            }
        }
        true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_the_same_key_exchange_their_records() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let dir = |name: &str| directory.path().join(name);
    let key = NetworkKey::generate()?;
    let first = start(&dir("first"), &key, &[]).await?;
    let second = start(&dir("second"), &key, &[&first]).await?;
    // The third node is connected to the first one only.
    let third = start(&dir("third"), &key, &[&first]).await?;
    second.put_record(task(1)).await?;
    third.put_records((2..100).map(task)).await?;
    same_tasks(&[&first, &second, &third]).await;
    assert_eq!(second.count(Task::by_is_done(false)).await?, 99);

    // Each node writes alone, and no majority is needed.
    first.shutdown().await?;
    second.update_record::<Task>(1, |task| task.is_done = true).await?;
    third.remove_record::<Task>(2).await?;
    assert_eq!((second.count(Task::all()).await?, third.count(Task::all()).await?), (99, 98));

    let first = start(&dir("first"), &key, &[&second, &third]).await?;
    same_tasks(&[&first, &second, &third]).await;
    assert_eq!((first.count(Task::all()).await?, first.count(Task::by_is_done(true)).await?), (98, 1));
    wait_until(|| async {
        let peers = first.status().await.map(|status| status.peers).unwrap_or_default();
        peers.len() == 2 && peers.iter().all(|peer| peer.connected && peer.missing_writes == Some(0))
    })
    .await;
    for node in [first, second, third] {
        node.shutdown().await?;
    }
    Ok(())
}

/// Regression: the node refused the record, and fetched it and all later ones again and again.
#[tokio::test(flavor = "multi_thread")]
async fn a_record_above_the_limit_of_a_node_is_passed_on() -> netabase::Result<()> {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(consistency = "eventual")]
    struct Scan {
        #[netabase(key)]
        id: u64,
        text: String,
    }

    let (directory, key) = (tempfile::tempdir().expect("a temporary directory"), NetworkKey::generate()?);
    let start = |name| Netabase::<Scan>::start().data_dir(directory.path().join(name)).private_network(key.clone());
    let between = start("between").listen("/ip4/127.0.0.1/tcp/0").await?;
    let address = between.network()?.listen_addresses()[0].to_string();
    let writer = start("writer").limits(Limits::default().record_bytes_max(16 << 20)).peers([&address]).await?;
    let large = Scan { id: 1, text: "x".repeat(9 << 20) };
    writer.put_record(large.clone()).await?;
    let reader = start("reader").peers([&address]).await?;
    wait_until(|| async { reader.count(Scan::all()).await.is_ok_and(|count| count == 1) }).await;
    assert!(matches!(reader.put_record(large).await, Err(Error::RecordTooLarge { .. })));
    for node in [reader, writer, between] {
        node.shutdown().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn addresses_can_be_added_while_a_node_runs() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let dir = |name: &str| directory.path().join(name);
    let key = NetworkKey::generate()?;
    let (first, second) = (start(&dir("first"), &key, &[]).await?, start(&dir("second"), &key, &[]).await?);
    let (id, address) = (second.peer_id(), second.network()?.listen_addresses()[0].to_string());
    let network = first.network()?;
    assert_eq!(network.dial(&address).await?, id);
    assert_eq!(network.connected_peers(), [id]);
    // The node dials again after the other one has restarted.
    second.shutdown().await?;
    let listen = address.split("/p2p/").next().expect("an address");
    let restart = || Netabase::<Task>::start().data_dir(dir("second")).private_network(key.clone()).listen(listen);
    let second = restart().await?;
    wait_until(|| async { second.network().is_ok_and(|network| network.connected_peers() == [first.peer_id()]) }).await;
    // Without the address, only the other node could dial.
    network.remove_address(&address)?;
    second.shutdown().await?;
    wait_until(|| async { network.connected_peers().is_empty() }).await;
    for wrong in [listen, "/ip4/127.0.0.1/tcp/0/p2p/x"] {
        assert!(matches!(network.add_address(wrong), Err(Error::InvalidCall { call: "add_address", .. })));
    }
    first.shutdown().await
}

/// Regression: the copy never connected to its original, and reported nothing.
#[tokio::test(flavor = "multi_thread")]
async fn a_copied_directory_says_how_it_can_sync_with_its_original() -> netabase::Result<()> {
    let (directory, key) = (tempfile::tempdir().expect("a temporary directory"), NetworkKey::generate()?);
    let dir = |name: &str| directory.path().join(name);
    let original = start(&dir("original"), &key, &[]).await?;
    original.put_record(task(1)).await?;
    original.shutdown().await?;
    std::fs::create_dir(dir("copy")).expect("a new directory");
    for file in ["identity.key", "eventual.redb"] {
        std::fs::copy(dir("original").join(file), dir("copy").join(file)).expect("the node has this file");
    }
    let original = start(&dir("original"), &key, &[]).await?;
    let address = original.network()?.listen_addresses()[0].to_string();
    original.put_record(task(2)).await?;

    let copy = start(&dir("copy"), &key, &[]).await?;
    copy.put_record(task(3)).await?;
    let error = copy.network()?.dial(&address).await.expect_err("both have the same id");
    assert!(error.to_string().contains("copied directory"), "{error}");
    copy.shutdown().await?;
    let error = start(&dir("copy"), &key, &[&original]).await.expect_err("both have the same id");
    assert!(error.to_string().contains("delete its file `identity.key`"), "{error}");

    std::fs::remove_file(dir("copy").join("identity.key")).expect("it was copied");
    let copy = start(&dir("copy"), &key, &[&original]).await?;
    same_tasks(&[&original, &copy]).await;
    assert_eq!(original.query(Task::all()).await?, [1, 2, 3].map(task));
    copy.shutdown().await?;
    original.shutdown().await?;

    // All nodes may have the same list of peers.
    let start = Netabase::<Task>::start().data_dir(dir("original")).private_network(key);
    start.listen("/ip4/127.0.0.1/tcp/0").peers([address]).await?.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_another_key_is_refused() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let first = start(&directory.path().join("first"), &NetworkKey::generate()?, &[]).await?;
    let mut events = first.events();
    first.put_record(task(1)).await?;
    let stranger = start(&directory.path().join("stranger"), &NetworkKey::generate()?, &[&first]).await?;
    stranger.put_record(task(2)).await?;
    // The dial of the stranger is repeated, so the exchange would have had its chance.
    wait_until(|| async { first.status().await.is_ok_and(|status| status.refused.strangers >= 3) }).await;
    wait_until(|| async { stranger.status().await.is_ok_and(|status| status.refused.strangers >= 1) }).await;
    let event = events.next().await.expect("the node runs");
    assert!(matches!(event, Event::StrangersRefused { .. }), "{event:?}");
    assert_eq!((first.count(Task::all()).await?, stranger.count(Task::all()).await?), (1, 1));
    assert!(first.status().await?.peers.is_empty() && stranger.status().await?.peers.is_empty());
    stranger.shutdown().await?;
    first.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_keeps_its_records_with_and_without_a_cluster() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let key = NetworkKey::generate()?;
    let db = start(directory.path(), &key, &[]).await?;
    db.put_record(task(1)).await?;
    // The node stops when its last handle is dropped, and the next start waits for it.
    drop(db);
    let db = Netabase::<Task>::start().data_dir(directory.path()).await?;
    db.put_record(task(2)).await?;
    assert_eq!(db.count(Task::all()).await?, 2);
    db.shutdown().await?;
    let db = start(directory.path(), &NetworkKey::generate()?, &[]).await?;
    assert_eq!(db.count(Task::all()).await?, 2);
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_node_returns_to_its_network() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let dir = |name: &str| directory.path().join(name);
    let key = NetworkKey::generate()?;
    let lost = start(&dir("lost"), &key, &[]).await?;
    let other = start(&dir("other"), &key, &[&lost]).await?;
    lost.put_records((0..10).map(task)).await?;
    same_tasks(&[&lost, &other]).await;
    assert_eq!(lost.backup(dir("backup")).await?.round, 0);
    lost.shutdown().await?;
    other.remove_record::<Task>(2).await?;
    other.put_record(task(10)).await?;

    Netabase::<Task>::restore(dir("backup"), dir("restored")).await?;
    let restored = start(&dir("restored"), &key, &[]).await?;
    assert_eq!(restored.count(Task::all()).await?, 10);
    restored.put_record(task(11)).await?;
    restored.shutdown().await?;
    let restored = start(&dir("restored"), &key, &[&other]).await?;
    wait_until(|| async { other.get_record::<Task>(11).await.is_ok_and(|task| task.is_some()) }).await;
    same_tasks(&[&restored, &other]).await;
    assert_eq!((restored.count(Task::all()).await?, restored.get_record::<Task>(2).await?), (11, None));
    restored.shutdown().await?;
    other.shutdown().await?;

    // Like the directory of a private node, a restored one can also found a cluster.
    Netabase::<Task>::restore(dir("backup"), dir("cluster")).await?;
    let db = Netabase::<Task>::start().data_dir(dir("cluster")).await?;
    assert_eq!(db.count(Task::all()).await?, 10);
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_and_options_of_clusters_are_refused() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let key = NetworkKey::generate()?;
    let start_line = || Netabase::<Task>::start().data_dir(directory.path()).private_network(key.clone());
    let quic = "/ip4/127.0.0.1/udp/0/quic-v1";
    for (start, part) in
        [(start_line().rebuild(7), "remove `rebuild`"), (start_line().listen(quic), "use a TCP address")]
    {
        let error = start.await.expect_err("the option has no effect");
        assert!(matches!(error, Error::Configuration { option: "private_network", .. }), "{error}");
        assert!(error.to_string().contains(part), "{error}");
    }
    let db = start_line().await?;
    let error = db.invite(Role::Voter).await.expect_err("there is no cluster");
    assert!(
        matches!(&error, Error::InvalidCall { call: "invite", reason } if reason.contains("needs a node of a cluster")),
        "{error}"
    );
    db.shutdown().await
}

/// Regression: each node compared its writes every second.
#[test]
fn idle_peers_rest_and_announce_a_new_write() {
    let minute = Duration::from_secs(60);
    Simulation::seeds(1).time_limit(10 * minute).run(async |_| -> netabase::Result<()> {
        let network = PrivateNetwork::<Task>::start(3).await?;
        network.fabric.set_delay(Duration::from_millis(20)..Duration::from_millis(40));
        sleep(2 * minute).await;

        let before = network.fabric.traffic().messages;
        sleep(minute).await;
        let messages = network.fabric.traffic().messages - before;
        assert!(messages <= 24, "{messages} messages in an idle minute");

        network.nodes[0].put_record(task(1)).await?;
        sleep(Duration::from_secs(2)).await;
        for node in &network.nodes {
            assert_eq!(node.query(Task::all()).await?, [task(1)]);
        }
        for node in network.nodes {
            node.shutdown().await?;
        }
        Ok(())
    });
}
