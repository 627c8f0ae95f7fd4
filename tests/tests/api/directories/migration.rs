//! Clusters of metadata format 5, which has no incarnations of the founders: lost disks, and kills during the migration.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use netabase::{Netabase, Result, Role, StoreKind};
use netabase_tests::wait_until;
use tempfile::TempDir;

use super::records::{Account, Bank, account};
use super::{FIRST_RELEASE, agree, compare, names_in, read_text, start_line, start_nodes, stop, unpack, write};

fn old(name: &str) -> TempDir {
    unpack(FIRST_RELEASE, name).expect("the fixture exists")
}

/// Leaves only the key of node `c`, whose records are in memory.
fn lose_disk(cluster: &Path) {
    for name in ["node", "log.redb"] {
        fs::remove_file(cluster.join("c").join(name)).expect("the node has this file");
    }
}

/// The old release created another directory for `c`, which has met no peer yet. Only `a` has the last writes, so `b` and
/// `c` must not form a majority.
#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_was_replaced_before_the_migration_has_no_vote() -> Result<()> {
    let cluster = old("replaced");
    let mut nodes = start_nodes(cluster.path(), &["b", "c"]).await?;
    wait_until(|| async { nodes[1].status().await.is_ok_and(|status| status.role == Role::Learner) }).await;
    nodes.push(start_line(cluster.path(), "a", &nodes).await?.await?);
    agree(&nodes).await;
    for db in &nodes {
        compare(db, &[]).await?;
    }
    stop(nodes).await
}

/// `b` stays down, so no seal can name the new directory.
#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_is_replaced_during_the_migration_has_no_vote() -> Result<()> {
    let cluster = old("founded");
    lose_disk(cluster.path());
    let mut nodes = start_nodes(cluster.path(), &["a", "c"]).await?;
    assert_eq!(nodes[1].status().await?.role, Role::Learner, "not even until a peer has greeted it");
    nodes.push(start_line(cluster.path(), "b", &nodes).await?.await?);
    agree(&nodes).await;
    compare(&nodes[1], &[]).await?;
    // Now its vote counts.
    nodes.remove(0).shutdown().await?;
    write(&nodes[0], 100).await?;
    stop(nodes).await
}

/// The start line names no other node, so only a recall can bring the node back.
#[tokio::test(flavor = "multi_thread")]
async fn a_founder_that_loses_its_disk_after_the_migration_is_recalled() -> Result<()> {
    let cluster = old("founded");
    let mut nodes = start_nodes(cluster.path(), &["a", "b"]).await?;
    write(&nodes[0], 100).await?;
    let lost = start_line(cluster.path(), "c", &nodes).await?.await?;
    // The node has proposed its announcement before this write.
    write(&lost, 101).await?;
    let before = lost.status().await?;
    lost.shutdown().await?;
    lose_disk(cluster.path());

    let start = Netabase::<Bank>::start().data_dir(cluster.path().join("c")).store(StoreKind::Memory);
    let start = start.listen(before.listen_addresses[0].to_string());
    let mut db = start.clone().await?;
    if db.status().await?.cluster != before.cluster {
        // On a busy machine, the recall comes after the node has founded a cluster. Then it rejoins at its next start.
        wait_until(|| async { db.failure().is_some() }).await;
        drop(db.shutdown().await);
        db = start.await?;
    }
    compare(&db, &[100, 101]).await?;
    nodes.push(db);
    agree(&nodes).await;
    stop(nodes).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migrated_directory_has_only_documented_files() -> Result<()> {
    let cluster = old("founded");
    let formats =
        read_text(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../netabase/docs/internals/formats/format.md"));
    let unknown = || {
        let names = names_in(&cluster.path().join("a")).into_iter();
        names.filter(|name| !formats.contains(&format!("| `{name}` |"))).collect::<Vec<_>>()
    };
    assert_eq!(unknown().len(), 1, "the reserve file of that release has another name");
    stop(start_nodes(cluster.path(), &["a"]).await?).await?;
    assert_eq!(unknown(), [""; 0]);
    Ok(())
}

/// Set for the process that is killed: the folder of the cluster, and the account that it puts.
const CLUSTER: &str = "NETABASE_MIGRATED_CLUSTER";
const ACCOUNT: &str = "NETABASE_MIGRATED_ACCOUNT";

/// The test starts itself as a process that runs all three nodes, and kills that a little later each time, until it
/// completes the migration. Each process continues with the files that the previous one left.
#[tokio::test(flavor = "multi_thread")]
async fn the_migration_survives_kills() -> Result<()> {
    if let (Ok(cluster), Ok(id)) = (std::env::var(CLUSTER), std::env::var(ACCOUNT)) {
        return migrate(Path::new(&cluster), id.parse().expect("a number")).await;
    }
    let cluster = old("founded-killed");
    // As after a kill while the new metadata file was written. Few of the kills below are that exact.
    fs::write(cluster.path().join("a/node.new"), b"netabase, and half of the rest").expect("the folder is writable");
    let (mut lifetime, mut acknowledged) = (Duration::from_millis(2), Vec::new());
    let mut id = 100;
    loop {
        let output = run_and_kill(cluster.path(), id, lifetime).await;
        acknowledged.extend(output.contains("acknowledged").then_some(id));
        if output.contains("migrated") {
            break;
        }
        assert!(lifetime < Duration::from_secs(20), "the migration does not end");
        (id, lifetime) = (id + 1, lifetime * 4 / 3);
    }
    assert!(id > 102, "the migration was hardly interrupted");

    let nodes = start_nodes(cluster.path(), &["a", "b", "c"]).await?;
    agree(&nodes).await;
    let mut stored = Vec::new();
    wait_until(|| async { nodes[0].caught_up().await.is_ok() }).await;
    for id in 100..=id {
        stored.extend(nodes[0].get_record::<Account>(id).await?.map(|_| id));
    }
    assert!(acknowledged.iter().all(|id| stored.contains(id)), "{acknowledged:?}, but {stored:?} are stored");
    for db in &nodes {
        compare(db, &stored).await?;
    }
    stop(nodes).await
}

async fn migrate(cluster: &Path, id: u64) -> Result<()> {
    println!("starting");
    let nodes = start_nodes(cluster, &["a", "b", "c"]).await?;
    wait_until(|| async { nodes[1].put_record(account(id)).await.is_ok() }).await;
    println!("acknowledged");
    wait_until(|| async { nodes[0].status().await.is_ok_and(|status| status.epoch > 0) }).await;
    agree(&nodes).await;
    println!("migrated");
    stop(nodes).await
}

/// Returns what the process has printed after the start of its first node.
async fn run_and_kill(cluster: &Path, id: u64, lifetime: Duration) -> String {
    let (_, module) = module_path!().split_once("::").expect("this is not the root of the crate");
    let mut command = Command::new(std::env::current_exe().expect("the test has a program"));
    command.args(["--exact", &format!("{module}::the_migration_survives_kills"), "--nocapture"]);
    command.env(CLUSTER, cluster).env(ACCOUNT, id.to_string()).stdout(Stdio::piped());
    let mut process = command.spawn().expect("the test can start itself");
    let mut output = BufReader::new(process.stdout.take().expect("the output is piped"));
    let has_started = (&mut output).lines().map_while(std::io::Result::ok).any(|line| line.ends_with("starting"));
    tokio::time::sleep(lifetime).await;
    process.kill().expect("the process was not waited for");
    // A killed process has no exit code.
    let code = process.wait().expect("the process was started").code();
    assert!(has_started && code.unwrap_or(0) == 0, "the process failed by itself");
    let mut rest = String::new();
    output.read_to_string(&mut rest).expect("the output is text");
    rest
}
