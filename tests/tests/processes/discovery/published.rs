//! Records in the DHT, which programs without a copy fetch.

use std::time::{Duration, Instant};

use netabase::{Discovery, Netabase, NetabaseSchema, NetworkKey, PublishedRecords, RecordOf, Role, Schema};
use netabase_tests::{Processes, Random, TestError};
use serde::{Deserialize, Serialize};

use super::global::{global, start_bootstrap_node};
use super::{binary, failed};

const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", publish)]
struct Profile {
    #[netabase(key)]
    name: String,
    text: String,
}

/// The same record type in another program.
mod other {
    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    pub(super) struct Profile {
        #[netabase(key)]
        name: String,
        age: u8,
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(publish)]
struct Price {
    #[netabase(key)]
    product: u64,
    cents: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Secret {
    #[netabase(key)]
    id: u64,
}

#[derive(NetabaseSchema)]
enum Shop {
    Price(Price),
    Secret(Secret),
}

fn profile(name: &str, text: &str) -> Profile {
    Profile { name: name.into(), text: text.into() }
}

/// Fetches the record until it is the expected one.
async fn wait_for<S: Schema, R: RecordOf<S> + PartialEq + std::fmt::Debug>(
    records: &PublishedRecords<S>,
    key: impl netabase::IntoKey<R::Key> + Clone,
    expected: Option<R>,
) -> netabase::Result<()> {
    let start = Instant::now();
    loop {
        let found = records.fetch_record::<R>(key.clone()).await?;
        if found == expected {
            return Ok(());
        }
        assert!(start.elapsed() < TIMEOUT, "{found:?} instead of {expected:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until one node finds the other as the only provider of this profile.
async fn wait_for_provider(node: &Netabase<Profile>, name: &str, provider: &Netabase<Profile>) -> netabase::Result<()> {
    let start = Instant::now();
    loop {
        let providers = node.providers::<Profile>(name).await?;
        if let [(peer, addresses)] = &providers[..] {
            assert_eq!(*peer, provider.peer_id());
            let listening = provider.network()?.listen_addresses();
            let address = addresses[0].clone().with_p2p(*peer).expect("it has no other peer id");
            assert!(listening.contains(&address), "{address}");
            return Ok(());
        }
        assert!(start.elapsed() < TIMEOUT, "{providers:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_profiles_of_a_private_network_can_be_read_after_all_its_nodes_have_stopped() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (bootstrap_node, address) = start_bootstrap_node(&dir.path().join("bootstrap")).await?;
    let key = NetworkKey::generate()?;
    let start = |name: &str| {
        let start = Netabase::<Profile>::start().data_dir(dir.path().join(name)).listen("/ip4/127.0.0.1/tcp/0");
        start.private_network(key.clone()).discover(global(Some(&address)))
    };
    let (first, second) = (start("first").await?, start("second").await?);
    assert_eq!(first.publisher_id()?, second.publisher_id()?);
    let reader = PublishedRecords::<Profile>::open(first.publisher_id()?, Discovery::global([&address]))?;
    assert_eq!(reader.fetch_record::<Profile>("ada").await?, None);

    second.start_providing::<Profile>("ada").await?;
    first.put_record(profile("ada", "Hello!")).await?;
    wait_for(&reader, "ada", Some(profile("ada", "Hello!"))).await?;
    second.put_record(profile("bob", "Good evening.")).await?;
    wait_for(&reader, "bob", Some(profile("bob", "Good evening."))).await?;
    // The second node may not have received the record yet, but a later write replaces an earlier one in any case.
    second.put_record(profile("ada", "Goodbye!")).await?;
    wait_for(&reader, "ada", Some(profile("ada", "Goodbye!"))).await?;
    second.remove_record::<Profile>("bob").await?;
    wait_for::<_, Profile>(&reader, "bob", None).await?;

    wait_for_provider(&first, "ada", &second).await?;
    assert!(first.providers::<Profile>("bob").await?.is_empty());
    let publisher = first.publisher_id()?;
    first.shutdown().await?;
    second.shutdown().await?;
    assert_eq!(reader.fetch_record::<Profile>("ada").await?, Some(profile("ada", "Goodbye!")));
    let other = bootstrap_node.published_by::<other::Profile>(publisher)?;
    let error = other.fetch_record::<other::Profile>("ada").await.expect_err("the schemas differ");
    assert!(matches!(error, netabase::Error::SchemaMismatch { .. }), "{error}");
    bootstrap_node.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_publishes_only_the_marked_record_types() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let (bootstrap_node, address) = start_bootstrap_node(&dir.path().join("bootstrap")).await?;
    let start = |name: &str| {
        let start = Netabase::<Shop>::start().data_dir(dir.path().join(name)).listen("/ip4/127.0.0.1/tcp/0");
        start.discover(global(Some(&address)))
    };
    let first = start("first").await?;
    // Written before the others join, and so by a node that publishes alone.
    first.put_record(Price { product: 1, cents: 100 }).await?;
    let second = start("second").join(first.invite(Role::Voter).await?).await?;
    let third = start("third").join(first.invite(Role::Voter).await?).await?;
    let client = Netabase::<Shop>::connect(first.invite(Role::Client).await?).discover(global(Some(&address))).await?;
    let publisher = third.publisher_id()?;
    assert_eq!(first.publisher_id()?, publisher);

    let reader = PublishedRecords::<Shop>::open(publisher, Discovery::global([&address]))?;
    for cents in [200, 300, 400] {
        third.put_record(Secret { id: 1 }).await?;
        second.put_record(Price { product: 1, cents }).await?;
        wait_for(&reader, 1, Some(Price { product: 1, cents })).await?;
    }
    for node in [third, second, first] {
        node.shutdown().await?;
    }
    let last = Some(Price { product: 1, cents: 400 });
    assert_eq!(reader.fetch_record::<Price>(1).await?, last);
    assert_eq!(reader.fetch_record::<Secret>(1).await?, None);
    assert_eq!(client.published_by::<Shop>(publisher)?.fetch_record::<Price>(1).await?, last);
    client.shutdown().await?;
    bootstrap_node.shutdown().await
}

#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn every_record_is_found_from_every_node_after_a_third_of_them_were_killed() -> Result<(), TestError> {
    const RECORDS_PER_NODE: u64 = 4;
    let nodes = std::env::var("NETABASE_DHT_NODES").ok().and_then(|nodes| nodes.parse().ok()).unwrap_or(9);
    let dir = tempfile::tempdir().map_err(failed)?;
    let start = Instant::now();
    let mut processes = Processes::start_in_dht(binary(), dir.path(), nodes)?;
    println!("{nodes} processes have started after {:?}", start.elapsed());
    let mut records = Vec::new();
    for node in 0..nodes {
        let publisher = processes.ask(node, "publisher")?;
        for id in 0..RECORDS_PER_NODE {
            assert_eq!(processes.ask(node, &format!("put {id}"))?, "ok");
            records.push(format!("fetch {publisher} {id}"));
        }
    }
    // The DHT is still forming. Each record must have reached enough nodes before its publisher may be killed.
    for node in 0..nodes {
        wait_until_published(&mut processes, node, nodes - 1)?;
    }
    println!("all records are published after {:?}", start.elapsed());

    let (seed, mut random) = Random::from_environment();
    println!("seed {seed}");
    let mut running: Vec<usize> = (0..nodes).collect();
    for _ in 0..nodes / 3 {
        processes.kill(running.swap_remove(random.index(running.len())))?;
    }
    let mut micros = Vec::new();
    for &node in &running {
        for record in &records {
            micros.push(fetch(&mut processes, node, record)?);
        }
    }
    micros.sort_unstable();
    let percentile = |percent: usize| Duration::from_micros(micros[(micros.len() - 1) * percent / 100]);
    println!(
        "{} lookups with {} of {nodes} nodes: p50 {:?}, p99 {:?}, longest {:?}",
        micros.len(),
        running.len(),
        percentile(50),
        percentile(99),
        percentile(100)
    );
    Ok(())
}

/// Waits until a node knows this many others, and has published its records to them.
#[expect(clippy::disallowed_methods, reason = "polls other processes, with a deadline")]
fn wait_until_published(processes: &mut Processes, node: usize, others: usize) -> Result<(), TestError> {
    let start = Instant::now();
    loop {
        let known = processes.ask(node, "published")?;
        if known.parse().is_ok_and(|known: usize| known >= others) {
            return Ok(());
        }
        if start.elapsed() > TIMEOUT {
            return Err(failed(format!("node {node} knows {known} of {others} others")));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Fetches a record through a node, and returns how many microseconds that took.
fn fetch(processes: &mut Processes, node: usize, record: &str) -> Result<u64, TestError> {
    let answer = processes.ask(node, record)?;
    answer.parse().map_err(|_| failed(format!("node {node}: {record}: {answer}")))
}
