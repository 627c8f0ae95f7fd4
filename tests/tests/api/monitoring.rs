//! The metrics, the spans, the health probes, and the parts of the console that need no browser.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use netabase::console::Console;
use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase_tests::wait_until;
use prometheus_client::registry::Registry;
use serde::{Deserialize, Serialize};
use tracing_subscriber::fmt::format::FmtSpan;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const DEADLINE: Duration = Duration::from_secs(60);
const TOKEN: &str = "the-token-of-this-test";

/// The metrics of all releases, by type. Dashboards and alerts use them, so never remove one.
const RELEASED_METRICS: [(&str, &str); 3] = [
    (
        "gauge",
        "up is_leader has_leader has_vote applied_round durable_round lag_rounds peers connected_peers store_bytes \
         log_bytes disk_free_bytes",
    ),
    ("counter", "failed_writes paxos_restarts refusals"),
    (
        "histogram",
        "write_seconds eventual_write_seconds read_seconds read_confirmation_seconds log_sync_seconds flush_seconds",
    ),
];
const RELEASED_REFUSAL_REASONS: &str =
    "strangers barred connections streams too_large too_fast malformed foreign not_allowed slow_readers other_protocol";

/// The routes of all releases, each with a request, its body, and the status of the response. Never remove one.
const RELEASED_ROUTES: [(&str, &str, u16); 11] = [
    ("GET /", "", 200),
    ("GET /records?type=item&index=&operator=from&value=1&reverse=true", "", 200),
    ("GET /record?type=item&key=1", "", 200),
    ("GET /edit?type=item&key=1", "", 200),
    ("POST /edit", r#"type=item&json={"id":2}"#, 303),
    ("POST /remove?type=item&key=1", "", 303),
    ("GET /console.css", "", 200),
    ("GET /console.js", "", 200),
    ("GET /logo.svg", "", 200),
    ("GET /livez", "", 200),
    ("GET /readyz", "", 200),
];

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Item {
    #[netabase(key)]
    id: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Memo {
    #[netabase(key)]
    id: u64,
}

#[derive(NetabaseSchema)]
enum Both {
    Item(Item),
    Memo(Memo),
}

pub(super) fn scrape(registry: &Registry) -> String {
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, registry).expect("a string takes any text");
    text
}

pub(super) fn value(scrape: &str, name: &str) -> u64 {
    let value = scrape.lines().find_map(|line| line.strip_prefix(&format!("netabase_{name} "))?.parse().ok());
    value.unwrap_or_else(|| panic!("no `{name}` in {scrape}"))
}

/// `NETABASE_RECORDS=1000000` makes this a measurement.
#[tokio::test(flavor = "multi_thread")]
async fn the_metrics_count_the_calls_of_a_node_and_its_clients() -> Result {
    let records = std::env::var("NETABASE_RECORDS").map_or(Ok(100), |records| records.parse())?;
    let (dir, mut registry) = (tempfile::tempdir()?, Registry::default());
    let db = Netabase::<Both>::start().data_dir(dir.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    db.metrics(&mut registry)?;
    let client = Netabase::<Both>::connect(db.invite(Role::Client).await?).await?;
    db.put_records((0..records).map(|id| Item { id })).await?;
    let before = scrape(&registry);
    for handle in [&db, &client] {
        handle.put_record(Item { id: 0 }).await?;
        handle.put_record(Memo { id: 0 }).await?;
        assert!(handle.insert_record(Item { id: 0 }).await.is_err());
        handle.linearizable().count(Item::all().limit(1)).await?;
    }
    let after = scrape(&registry);
    // At least: the node also writes by itself, and a client repeats slow requests.
    for (name, calls) in [
        ("write_seconds_count", 4),
        ("failed_writes_total", 2),
        ("eventual_write_seconds_count", 2),
        ("read_seconds_count", 2),
        ("read_confirmation_seconds_count", 2),
        ("log_sync_seconds_count", 4),
        ("applied_round", 4),
    ] {
        assert!(value(&after, name) - value(&before, name) >= calls, "{name}");
    }
    assert!(value(&after, "store_bytes") > 0 && value(&after, "log_bytes") > 0);
    assert_eq!(value(&after, "write_seconds_bucket{le=\"+Inf\"}"), value(&after, "write_seconds_count"));
    check_documents(&after)?;

    let began = Instant::now();
    (0..100).for_each(|_| drop(scrape(&registry)));
    println!("a scrape with {records} records takes {:.2?}", began.elapsed() / 100);
    db.shutdown().await?;
    assert_eq!(value(&scrape(&registry), "up"), 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn all_released_metrics_exist() -> Result {
    let (dir, mut registry) = (tempfile::tempdir()?, Registry::default());
    let db = Netabase::<Both>::start().data_dir(dir.path()).await?;
    db.metrics(&mut registry)?;
    let scrape = scrape(&registry);
    for (kind, names) in RELEASED_METRICS {
        for name in names.split(' ') {
            assert!(scrape.contains(&format!("# TYPE netabase_{name} {kind}\n")), "no {kind} `{name}` in {scrape}");
        }
    }
    for reason in RELEASED_REFUSAL_REASONS.split(' ') {
        assert_eq!(value(&scrape, &format!("refusals_total{{reason=\"{reason}\"}}")), 0);
    }
    Ok(db.shutdown().await?)
}

/// The rustdoc lists every metric, and the dashboard uses only metrics that exist.
fn check_documents(scrape: &str) -> Result {
    for name in scrape.lines().filter_map(|line| line.strip_prefix("# TYPE netabase_")?.split(' ').next()) {
        assert!(include_str!("../../../netabase/src/handle/metrics.rs").contains(&format!("`{name}")), "{name}");
    }
    let dashboard = include_str!("../../../netabase/docs/operate/grafana.json");
    serde_json::from_str::<serde_json::Value>(dashboard)?;
    for name in dashboard
        .split(|letter: char| !letter.is_alphabetic() && letter != '_')
        .filter(|word| word.starts_with("netabase_"))
    {
        assert!(scrape.lines().any(|line| line.split([' ', '{']).next() == Some(name)), "{name}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_round_leads_from_the_span_of_a_write_to_the_disk() -> Result {
    if !netabase::testing::in_own_process() {
        return Ok(());
    }
    let (dir, log) = (tempfile::tempdir()?, tempfile::NamedTempFile::new()?);
    tracing_subscriber::fmt()
        .with_env_filter("netabase=debug")
        .with_span_events(FmtSpan::CLOSE)
        .with_writer(log.reopen()?)
        .init();
    let db = Netabase::<Item>::start().data_dir(dir.path()).await?;
    let round = db.put_record(Item { id: 1 }).await?.round().ok_or("no round")?;
    db.shutdown().await?;
    let log = std::fs::read_to_string(log.path())?;
    for span in [
        &format!("write{{round={round}}}"),
        &format!("apply{{round={round}}}"),
        "sync_log{first_round=",
        "flush{last_round=",
    ] {
        assert!(log.contains(span), "{span}: {log}");
    }
    Ok(())
}

async fn serve(db: &Netabase<Item>) -> Result<SocketAddr> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(Console::new(db.inspector()?)?.with_token(TOKEN)?.allow_host("db.example").serve(listener));
    Ok(address)
}

/// Returns the status and the whole response.
fn request(address: SocketAddr, request: &str, headers: &[&str], body: &str) -> Result<(u16, String)> {
    let (mut stream, mut response) = (TcpStream::connect(address)?, String::new());
    stream.set_read_timeout(Some(DEADLINE))?;
    let headers = headers.join("\r\n");
    stream.write_all(
        format!("{request} HTTP/1.0\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}", body.len()).as_bytes(),
    )?;
    stream.read_to_string(&mut response)?;
    Ok((response.split(' ').nth(1).ok_or("no status")?.parse()?, response))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_the_metrics_and_the_console_show_scheduled_backups() -> Result {
    let dir = tempfile::tempdir()?;
    let folder = dir.path().join("backups");
    std::fs::write(&folder, "a file is in the way")?;
    let hourly = Duration::from_secs(3_600);
    let db = Netabase::<Item>::start().data_dir(dir.path().join("node")).backups(&folder, hourly, 2).await?;
    db.put_record(Item { id: 1 }).await?;

    let mut registry = Registry::default();
    db.metrics(&mut registry)?;
    let address = serve(&db).await?;
    let host = "host: localhost:1";
    let (_, login) = request(address, &format!("GET /?token={TOKEN}"), &[host], "")?;
    let cookie = login.lines().find_map(|line| line.strip_prefix("set-")).ok_or("no cookie")?;
    let shows = |text| request(address, "GET /", &[host, cookie], "").is_ok_and(|(_, page)| page.contains(text));

    wait_until(|| async { shows("check that its disk is mounted") && shows("Last backup</dt><dd>none") }).await;
    assert_eq!(value(&scrape(&registry), "backup_failed"), 1);

    std::fs::remove_file(&folder)?;
    wait_until(|| async { value(&scrape(&registry), "backup_failed") == 0 }).await;
    wait_until(|| async { shows("Last backup") && !shows("Last backup</dt><dd>none") }).await;
    assert!(value(&scrape(&registry), "backup_age_seconds") < hourly.as_secs());

    let backup = db.status().await?.backups.and_then(|backups| backups.last).ok_or("no backup")?;
    Netabase::<Item>::restore(backup, dir.path().join("restored")).await?;
    let restored = Netabase::<Item>::start().data_dir(dir.path().join("restored")).await?;
    assert_eq!(restored.count(Item::all()).await?, 1);
    assert_eq!(restored.status().await?.backups, None);
    Ok(db.shutdown().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_readiness_depends_on_a_quorum() -> Result {
    let mut cluster = Cluster::<Item>::start(3).await?;
    let address = serve(&cluster.node(0)).await?;
    let status = |path| request(address, &format!("GET {path}"), &["host: 10.0.0.1"], "").map(|(status, _)| status);
    let began = Instant::now();
    while status("/readyz")? != 200 {
        assert!(began.elapsed() < DEADLINE);
    }
    cluster.crash(1).await;
    cluster.crash(2).await;
    assert_eq!((status("/livez")?, status("/readyz")?), (200, 503));
    cluster.stop(0).await?;
    assert_eq!(status("/livez")?, 503);
    Ok(())
}

/// Regression test: a node confirms reads without its disk, so it stayed ready, and a rollout stopped the next voter.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_hung_disk_is_not_ready() -> Result {
    let cluster = Cluster::<Item>::start(3).await?;
    let leader = cluster.leader().await?;
    let hung = (leader + 1) % 3;
    let address = serve(&cluster.node(hung)).await?;
    let mut registry = Registry::default();
    cluster.node(leader).metrics(&mut registry)?;

    cluster.log_disk(hung).hold_syncs(true);
    cluster.node(leader).put_record(Item { id: 1 }).await?;
    let stall = format!("netabase_stall{{peer=\"{}\",cause=\"hung_disk\"}} 1", cluster.peer_id(hung));
    let began = Instant::now();
    while !scrape(&registry).contains(&stall) && began.elapsed() < DEADLINE {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let scraped = scrape(&registry);
    let ready = request(address, "GET /readyz", &["host: 10.0.0.1"], "");
    cluster.log_disk(hung).hold_syncs(false);

    assert!(scraped.contains(&stall), "{scraped}");
    let (status, response) = ready?;
    assert!(status == 503 && response.contains("an fsync of its log hangs"), "{response}");
    Ok(cluster.shutdown().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_checks_the_token_the_host_and_the_origin_and_only_reads() -> Result {
    let cluster = Cluster::<Item>::start(1).await?;
    let (db, host) = (cluster.node(0), "host: localhost:1");
    db.put_record(Item { id: 1 }).await?;
    assert!(Console::new(db.inspector()?)?.with_token("short").is_err());
    let address = serve(&db).await?;
    let (_, login) = request(address, &format!("GET /?token={TOKEN}"), &[host], "")?;
    let cookie = login.lines().find_map(|line| line.strip_prefix("set-")).ok_or("no cookie")?;
    for (headers, expected) in [
        (&[host, cookie][..], 200),
        (&["host: db.example", cookie], 200),
        (&[host], 401),
        (&[host, &cookie.replace(TOKEN, "wrong")], 401),
        (&["host: localhost.evil.example", cookie], 403),
        (&[cookie], 403),
        (&[host, cookie, "origin: http://localhost:2"], 403),
        (&[host, cookie, "origin: null"], 403),
        (&[host, cookie, "sec-fetch-site: same-site", "sec-fetch-dest: iframe"], 403),
    ] {
        for page in
            ["GET /", "GET /records?type=item", "GET /record?type=item&key=1", "GET /schema", "GET /download?type=item"]
        {
            assert_eq!(request(address, page, headers, "")?.0, expected, "{page} {headers:?}");
        }
    }
    let headers = [host, cookie, "origin: http://localhost:1", "content-type: application/x-www-form-urlencoded"];
    for (write, body) in [
        ("POST /remove?type=item&key=1", ""),
        ("POST /remove?type=item", "key=1"),
        ("POST /edit", r#"type=item&json={"id":2}"#),
        ("POST /edit", "type=item&value/id=2"),
    ] {
        assert!(request(address, write, &headers, body)?.1.contains("this console is read-only"));
        assert!(request(address, write, &headers[..2], "")?.1.contains("from other sites"));
        assert_eq!(db.count(Item::all()).await?, 1);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn all_released_routes_exist() -> Result {
    let cluster = Cluster::<Item>::start(1).await?;
    let (db, host) = (cluster.node(0), "host: localhost:1");
    db.put_record(Item { id: 1 }).await?;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(Console::new(db.inspector()?)?.with_token(TOKEN)?.editing(true).serve(listener));
    let (_, login) = request(address, &format!("GET /?token={TOKEN}"), &[host], "")?;
    let cookie = login.lines().find_map(|line| line.strip_prefix("set-")).ok_or("no cookie")?;
    let headers = [host, cookie, "origin: http://localhost:1", "content-type: application/x-www-form-urlencoded"];
    for (route, body, expected) in RELEASED_ROUTES {
        let began = Instant::now();
        // On a busy machine, `/readyz` can time out.
        let (status, response) = loop {
            let (status, response) = request(address, route, &headers, body)?;
            if status != 503 || began.elapsed() > DEADLINE {
                break (status, response);
            }
        };
        assert_eq!(status, expected, "{route}: {response}");
    }
    assert_eq!(db.query(Item::all()).await?.iter().map(|item| item.id).collect::<Vec<_>>(), [2]);
    Ok(())
}
