//! The stored data of every release still opens.
//!
//! `tests/fixtures/<commit>` has the files that a release wrote, and `tests/fixtures/bin` the program that describes them.
//! `tests/fixtures/write <commit>` adds a release. Never write a fixture again: it is what users have on their disks.

#[path = "../../fixtures/bin/blog.rs"]
mod blog;
#[path = "../../fixtures/bin/cards.rs"]
mod cards;
mod clusters;
#[path = "../../fixtures/bin/edited.rs"]
mod edited;
#[path = "../../fixtures/bin/encrypted.rs"]
mod encrypted;
mod eventual;
mod formats;
mod increments;
#[path = "../../fixtures/bin/json.rs"]
mod json;
mod migration;
#[path = "../../fixtures/bin/people.rs"]
mod people;
#[path = "../../fixtures/bin/records.rs"]
mod records;
mod requests;
#[path = "../../fixtures/bin/scoped.rs"]
mod scoped;
mod sealed;
mod single;
#[path = "../../fixtures/bin/staff.rs"]
mod staff;
mod starts;
#[path = "../../fixtures/bin/tasks.rs"]
mod tasks;
#[path = "../../fixtures/bin/tracker.rs"]
mod tracker;
#[path = "../../fixtures/bin/types.rs"]
mod types;
mod unrehearsed;
mod unsent;
mod upgrades;
mod values;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use netabase::{Change, Error, Netabase, Receipt, Record, Result, Start, StoreKind};
use netabase_tests::{DEADLINE, wait_until};
use tempfile::TempDir;
use tokio::task::JoinSet;

use self::records::{Account, Bank, ONCE, REMOVED, REQUEST, Voucher, account, accounts, vouchers};

/// The release with metadata format 5.
const FIRST_RELEASE: &str = "12c9215";
const ANY_PORT: &str = "/ip4/127.0.0.1/tcp/0";

tokio::task_local! {
    /// Whether the fixture has the time of its request, whose result may be gone today. `requests` checks it at that time.
    static HAS_AGED_REQUEST: bool;
}

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures")
}

/// Returns the names in a folder, sorted.
fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("the folder exists");
    let mut names: Vec<String> =
        entries.map(|entry| entry.expect("the folder can be read").file_name().to_string_lossy().into()).collect();
    names.sort();
    names
}

/// Returns the commits that have fixtures.
fn releases() -> Vec<String> {
    let mut names = names_in(&fixtures());
    names.retain(|name| name.chars().all(|digit| digit.is_ascii_hexdigit()));
    names
}

/// Returns when the fixtures of a release were written, in seconds since 1970. `None` if they have no times of requests.
fn written_at(release: &str) -> Option<i64> {
    let text = fs::read_to_string(fixtures().join(release).join("written-at")).ok()?;
    Some(text.trim().parse().expect("the file has a number"))
}

/// Unpacks a fixture into a temporary directory. Returns `None` if this release has no such fixture.
fn unpack(release: &str, name: &str) -> Option<TempDir> {
    let archive = File::open(fixtures().join(release).join(format!("{name}.tar.gz"))).ok()?;
    let directory = TempDir::new().expect("a temporary directory can be created");
    tar::Archive::new(flate2::read::GzDecoder::new(archive)).unpack(&directory).expect("the fixture is intact");
    Some(directory)
}

/// Runs the test with this fixture of each release that has it. The runs take turns: dozens of nodes at once would
/// delay each other's heartbeats on a busy machine.
async fn for_each_release<F>(name: &'static str, test: impl Fn(PathBuf) -> F)
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let mut runs = 0;
    for release in releases() {
        let Some(directory) = unpack(&release, name) else { continue };
        let run = HAS_AGED_REQUEST.scope(written_at(&release).is_some(), test(directory.path().into()));
        let result = tokio::time::timeout(4 * DEADLINE, tokio::spawn(run)).await;
        assert!(matches!(result, Ok(Ok(Ok(())))), "`{name}` of {release}: {result:?}");
        runs += 1;
    }
    assert!(runs > 0, "no release has the fixture `{name}`");
}

fn read_text(path: &Path) -> String {
    fs::read_to_string(path).expect("the file exists, and is text")
}

/// Compares all records with those of the writer and the accounts with these `later` ids, also through each index.
async fn compare(db: &Netabase<Bank>, later: &[u64]) -> Result<()> {
    let mut expected = accounts();
    expected.extend(later.iter().copied().map(account));
    wait_until(|| async { db.caught_up().await.is_ok() }).await;
    assert_eq!(db.query(Account::all()).await?, expected);
    assert_eq!(db.query(Voucher::all()).await?, vouchers());
    for account in &expected {
        assert_eq!(db.query(Account::by_email(account.email.as_str())).await?, std::slice::from_ref(account));
    }
    assert_eq!(db.count(Account::by_city("Rome")).await?, 0, "the index row of a replaced record");
    expected.retain(|account| account.city == "東京");
    assert_eq!(db.query(Account::by_city("東京")).await?, expected);
    Ok(())
}

/// Puts the account with this id. Also checks that the stored unique index and the stored request id are in force.
async fn write(db: &Netabase<Bank>, id: u64) -> Result<()> {
    wait_until(|| async { db.put_record(account(id)).await.is_ok() }).await;
    // Each of these may meet the end of an epoch, and then has no effect.
    let twice = || db.insert_record(Account { id: 99, ..account(1) });
    wait_until(|| async { matches!(twice().await, Err(Error::UniqueViolation { .. })) }).await;
    if HAS_AGED_REQUEST.try_with(|has_aged| *has_aged) != Ok(true) {
        assert!(repeat_request(db).await.is_repetition(), "a request was executed twice");
    }
    Ok(())
}

async fn repeat_request(db: &Netabase<Bank>) -> Receipt {
    let again = || db.request_id(REQUEST).put_record(account(ONCE));
    let repeated = OnceLock::new();
    wait_until(|| async { again().await.is_ok_and(|receipt| repeated.set(receipt).is_ok()) }).await;
    repeated.into_inner().expect("the wait has ended")
}

/// Starts a cluster of one, compares its records and a part of their history, writes, and compares them again after a restart.
async fn use_node(start: Start<Bank>) -> Result<()> {
    let db = start.clone().await?;
    compare(&db, &[]).await?;
    let mut history = db.watch(Account::range(REMOVED..=REMOVED)).from_round(1).await?;
    assert!(matches!(history.next().await, Some(Ok(Change::Put { record, .. })) if record == account(REMOVED)));
    assert!(matches!(history.next().await, Some(Ok(Change::Remove { .. }))));
    drop(history);
    write(&db, 100).await?;
    db.shutdown().await?;
    let db = start.await?;
    compare(&db, &[100]).await?;
    db.shutdown().await
}

/// Returns the start line of the node in the folder `a`, `b` or `c` of a cluster. The stored addresses are out of date,
/// so it gets those of the nodes that run.
async fn start_line(cluster: &Path, name: &str, running: &[Netabase<Bank>]) -> Result<Start<Bank>> {
    let kind = match name {
        "b" => StoreKind::Sled,
        "c" => StoreKind::Memory,
        _ => StoreKind::Redb,
    };
    let mut peers = Vec::new();
    for db in running {
        peers.push(address_of(db).await?);
    }
    Ok(Netabase::start().data_dir(cluster.join(name)).store(kind).listen(ANY_PORT).peers(peers).without_waiting())
}

async fn address_of<S: netabase::Schema>(db: &Netabase<S>) -> Result<String> {
    Ok(format!("{}/p2p/{}", db.status().await?.listen_addresses[0], db.peer_id()))
}

async fn start_nodes(cluster: &Path, names: &[&str]) -> Result<Vec<Netabase<Bank>>> {
    let mut nodes = Vec::new();
    for name in names {
        nodes.push(start_line(cluster, name, &nodes).await?.await?);
    }
    Ok(nodes)
}

/// Waits until all nodes vote, and have the same state hash and the same publisher id.
async fn agree(nodes: &[Netabase<Bank>]) {
    wait_until(|| async {
        let mut views = Vec::new();
        for db in nodes {
            let votes = db.status().await.is_ok_and(|status| status.role == netabase::Role::Voter);
            let (true, Ok(hash), Ok(publisher)) = (votes, db.state_hash().await, db.publisher_id()) else {
                return false;
            };
            views.push((hash, publisher));
        }
        views.iter().all(|view| *view == views[0])
    })
    .await;
}

async fn stop(nodes: Vec<Netabase<Bank>>) -> Result<()> {
    let stops: JoinSet<_> = nodes.into_iter().map(Netabase::shutdown).collect();
    stops.join_all().await.into_iter().collect()
}
