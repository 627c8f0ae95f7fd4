//! Measures the sync of devices in a simulation with a round trip of 50 ms. Times are virtual, and bytes are those of the messages.
//!
//! Run it with `cargo bench -p netabase --features testing --bench devices`.

use std::time::Duration;

use netabase::testing::{Cluster, Device, Random, Simulation};
use netabase::{Error, Netabase, NetabaseSchema, Record as _, Result, ScopeState, Text};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

const ROUND_TRIP: Duration = Duration::from_millis(50);
const WRITES: u32 = 200;
const WRITE_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Page {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    body: Text,
}

fn page(team: u64, id: u64, body: &str) -> Page {
    Page { team, id, body: body.into() }
}

async fn start(members: usize) -> Result<Cluster<Page>> {
    let cluster = Cluster::start(members).await?;
    cluster.delay_messages(ROUND_TRIP..ROUND_TRIP + Duration::from_millis(1));
    Ok(cluster)
}

async fn start_device(cluster: &Cluster<Page>) -> Result<Netabase<Page>> {
    let device = cluster.start_device(&Device::default(), "").await?;
    device.subscribe(0_u64).await?;
    Ok(device)
}

async fn until_synced(device: &Netabase<Page>) -> Result<()> {
    while device.scopes::<u64>().await?.iter().any(|scope| scope.state != ScopeState::Synced) {
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// Prints the bytes of all messages for each write without those of the idle cluster, and these for each second.
async fn print_traffic(what: &str, cluster: &Cluster<Page>, write: impl AsyncFn(u64) -> Result<()>) -> Result<()> {
    let bytes = || cluster.traffic().map_or(0, |traffic| traffic.bytes);
    sleep(Duration::from_secs(10)).await;

    let began = Instant::now();
    let before = bytes();
    for number in 0..WRITES {
        write(number.into()).await?;
        sleep(WRITE_PAUSE).await;
    }
    let took = began.elapsed();
    let busy_bytes = bytes() - before;

    sleep(took).await;
    let idle_bytes = bytes() - before - busy_bytes;
    let per_write = busy_bytes.saturating_sub(idle_bytes) / u64::from(WRITES);
    println!("{what}: {per_write} bytes each, next to {} bytes per second while idle", idle_bytes / took.as_secs());
    Ok(())
}

async fn first_sync() -> Result<()> {
    const SCOPES: u64 = 1_000;
    let cluster = start(1).await?;
    cluster.node(0).put_records((0..SCOPES).map(|team| page(team, 0, "hello"))).await?;
    let device = cluster.start_device(&Device::default(), "").await?;

    let began = Instant::now();
    futures::future::try_join_all((0..SCOPES).map(|team| device.subscribe(team))).await?;
    until_synced(&device).await?;
    assert_eq!(device.count(Page::all()).await?, SCOPES);
    println!("{SCOPES} small scopes arrive in {:.2} s", began.elapsed().as_secs_f64());
    Ok(())
}

async fn latency(random: &mut Random) -> Result<()> {
    let cluster = start(3).await?;
    let writer = start_device(&cluster).await?;
    let mut readers = vec![("a copy", cluster.start_copy(&Device::default()).await?)];
    // Each device chooses its member at random.
    for _ in 0..4 {
        readers.push(("a device", start_device(&cluster).await?));
    }
    sleep(Duration::from_secs(10)).await;

    let mut times = vec![Vec::new(); readers.len()];
    for id in 0..u64::from(WRITES) {
        let began = Instant::now();
        writer.put_record(page(0, id, "hello")).await?;
        let arrivals = readers.iter().map(async |(_, reader)| {
            while reader.get_record::<Page>((0, id)).await?.is_none() {
                sleep(Duration::from_millis(2)).await;
            }
            Ok::<_, Error>(began.elapsed())
        });
        let arrivals = futures::future::try_join_all(arrivals).await?;
        times.iter_mut().zip(arrivals).for_each(|(times, time)| times.push(time));
        sleep(random.duration(Duration::ZERO..WRITE_PAUSE)).await;
    }

    for ((reader, _), mut times) in readers.iter().zip(times) {
        times.sort();
        let round_trips = times[times.len() * 99 / 100].div_duration_f64(ROUND_TRIP);
        println!("a write of a device reaches {reader} in {round_trips:.1} round trips at the 99th percentile");
    }
    Ok(())
}

async fn keystrokes(random: &mut Random) -> Result<()> {
    let cluster = start(1).await?;
    let writer = start_device(&cluster).await?;
    let reader = start_device(&cluster).await?;
    let text: String = (0..50_000).map(|_| char::from(b'a' + random.below(26) as u8)).collect();
    writer.put_record(page(0, 0, &text)).await?;

    let type_key = async |_| writer.update_record::<Page>((0, 0), |page| page.body.push_str("x")).await.map(drop);
    print_traffic("keystrokes in 50 KB from one device to another", &cluster, type_key).await?;
    assert_eq!(reader.query(Page::all()).await?[0].body.len(), text.len() + WRITES as usize);
    Ok(())
}

async fn members(scopes: u64, restarts: usize) -> Result<()> {
    let mut cluster = start(3).await?;
    for host in (0..3).cycle().take(restarts) {
        cluster.stop(host).await?;
        cluster.restart(host).await?;
        cluster.node(host).put_records((0..scopes).map(|team| page(team, 0, ""))).await?;
    }
    cluster.converged().await?;

    let write =
        async |number: u64| cluster.node(number as usize % 3).put_record(page(number % scopes, 1, "")).await.map(drop);
    print_traffic(&format!("writes among 3 members, {scopes} scopes, {restarts} restarts"), &cluster, write).await
}

fn main() {
    let scopes = std::env::args().skip(1).find_map(|argument| argument.parse().ok()).unwrap_or(10_000);
    let simulation = Simulation::of_seed(1).time_limit(Duration::from_secs(3_600));
    simulation.run(async |_| first_sync().await);
    simulation.run(async |mut random| latency(&mut random).await);
    simulation.run(async |mut random| keystrokes(&mut random).await);
    for scopes in [1, scopes] {
        simulation.run(async |_| members(scopes, 20).await);
    }
}
