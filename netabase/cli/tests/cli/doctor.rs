//! Prepares each fault for real, and expects `doctor` to name it and no other one.

use std::fs;
use std::io::{Seek, SeekFrom, Write};
use std::time::Instant;

use netabase::PeerId;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Child;

use super::*;

/// Waits until the doctor reports exactly these faults. Returns the first finding.
async fn expect(cli: &Cli, faults: &[&str]) -> Result<Value> {
    let began = Instant::now();
    loop {
        let outcome = cli.run("doctor --json --timeout 3s", "").await?;
        let report: Value = serde_json::from_str(&outcome.output).unwrap_or_default();
        if report["findings"]
            .as_array()
            .is_some_and(|findings| findings.iter().map(|finding| &finding["fault"]).eq(faults.iter().copied()))
        {
            assert_eq!(outcome.code, Some(if faults.is_empty() { 0 } else { 6 }));
            println!("{report}");
            return Ok(report["findings"][0].clone());
        }
        assert!(began.elapsed() < DEADLINE, "expected {faults:?}: {outcome:?}");
    }
}

async fn expect_at(cli: &Cli, fault: &str, member: PeerId) -> Result {
    assert_eq!(expect(cli, &[fault]).await?["member"], json!(member));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_member_and_no_quorum() -> Result {
    let cluster = Cluster::start(3, 1).await?;
    expect(&cluster.cli, &[]).await?;
    cluster.stop(2).await?;
    expect_at(&cluster.cli, "missing-member", cluster.nodes[2].peer_id()).await?;
    cluster.stop(1).await?;
    expect(&cluster.cli, &["no-quorum", "missing-member", "missing-member"]).await?;
    cluster.cli.fails("count account", 4, "Add --stale").await?;
    assert_eq!(cluster.cli.text("count account --stale").await?, "1");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_address() -> Result {
    let cluster = Cluster::start(1, 0).await?;
    // The port is reserved, but refuses connections.
    let closed = tokio::net::TcpSocket::new_v4()?;
    closed.bind(([127, 0, 0, 1], 0).into())?;
    let start = start::<Bank>(&cluster.path(1)).announce(format!("/ip4/127.0.0.1/tcp/{}", closed.local_addr()?.port()));
    let second = start.join(cluster.nodes[0].invite(Role::Learner).await?).await?;
    expect_at(&cluster.cli, "unreachable-address", second.peer_id()).await?;
    cluster.stop(0).await?;
    assert_eq!(expect(&cluster.cli, &["unreachable-address"]).await?["member"], Value::Null);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_invite() -> Result {
    let cluster = Cluster::start(1, 0).await?;
    let invite = cluster.cli.text("invite admin --shared 1s").await?;
    expect(&Cli { invite: Some(invite), dir: None }, &["expired-invite"]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn other_schema() -> Result {
    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(name = "account")]
    struct Other {
        #[netabase(key)]
        name: String,
    }
    #[derive(NetabaseSchema)]
    enum Newer {
        Account(Account),
        Post(Post),
        #[netabase(name = "other")]
        Other(Other),
    }

    let cluster = Cluster::start(3, 0).await?;
    start::<Other>(&cluster.path("other")).await?.shutdown().await?;
    expect(&Cli { dir: Some(cluster.path("other")), ..cluster.cli.clone() }, &["other-cluster", "other-schema"])
        .await?;
    cluster.stop(2).await?;
    let newer = start::<Newer>(&cluster.path(2)).await?;
    expect_at(&cluster.cli, "other-schema", newer.peer_id()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn old_copy() -> Result {
    let cluster = Cluster::start(3, 1).await?;
    cluster.stop(2).await?;
    fs::create_dir(cluster.path("copy"))?;
    for (path, bytes) in files(&cluster.path(2))? {
        fs::write(cluster.path("copy").join(path.file_name().ok_or("no name")?), bytes)?;
    }
    let cli = Cli { dir: Some(cluster.path("copy")), ..cluster.cli.clone() };
    expect(&cli, &["missing-member"]).await?;
    let db = start::<Bank>(&cluster.path(2)).await?;
    db.put_record(account(1)).await?;
    expect_at(&cli, "old-copy", db.peer_id()).await?;

    db.shutdown().await?;
    fs::copy(cluster.path("copy/log.redb"), cluster.path("2/log.redb"))?;
    expect(&Cli::in_dir(cluster.path(2)), &["old-copy"]).await.map(drop)
}

/// Changes the email address of account 0 wherever a file contains it, as a faulty disk would.
fn flip_bits(file: &Path) -> Result {
    let bytes = fs::read(file)?;
    // In place, since a node may have the file open.
    let mut file = fs::File::options().write(true).open(file)?;
    for at in 0..bytes.len() {
        if bytes[at..].starts_with(b"user-0@example") {
            file.seek(SeekFrom::Start(at as u64 + 7))?;
            file.write_all(&[bytes[at + 7] ^ 1])?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_file() -> Result {
    let cluster = Cluster::start(1, 100).await?;
    cluster.stop(0).await?;
    let cli = Cli::in_dir(cluster.path(0));
    expect(&cli, &[]).await?;
    for name in ["store.redb", "log.redb", "eventual.redb", "node"] {
        let path = cluster.path(0).join(name);
        let intact = fs::read(&path)?;
        for damaged in [&intact[..intact.len() / 2], &[], &vec![7; intact.len()]] {
            fs::write(&path, damaged)?;
            assert!(expect(&cli, &["damaged-file"]).await?["problem"].to_string().contains(&format!("`{name}`")));
        }
        fs::write(&path, intact)?;
    }
    flip_bits(&cluster.path("0/store.redb"))?;
    expect(&cli, &["damaged-file"]).await?;
    assert_eq!(cli.run("verify", "").await?.code, Some(6));
    Ok(())
}

/// Regression test: an export printed the panic of redb, and one with wrong records ended like a complete one.
#[tokio::test(flavor = "multi_thread")]
async fn an_export_of_a_damaged_file_does_not_look_complete() -> Result {
    let cluster = Cluster::start(1, 0).await?;
    // The history has a copy of each record, in one row per round. With a single round, account 250 is far from the start of
    // that row, whose page may also hold the meta rows. Without those, no export can begin.
    cluster.nodes[0].transaction(async |tx| (0..500).try_for_each(|id| tx.put_record(account(id)))).await?;
    cluster.stop(0).await?;
    let cli = Cli::in_dir(cluster.path(0));
    let path = cluster.path("0/store.redb");

    let mut undecodable = fs::read(&path)?;
    for page in undecodable.chunks_mut(4_096) {
        if page.windows(9).any(|text| text == b"user-250@") && page.windows(4).any(|text| text == b"Rome") {
            page.fill(0xff);
        }
    }
    flip_bits(&path)?;

    for (bytes, cause) in [(undecodable, "a page cannot be decoded"), (fs::read(&path)?, "its rows do not match")] {
        fs::write(&path, bytes)?;
        let message = format!("store.redb` is damaged ({cause}");
        let json = cli.run("export", "").await?;
        json.assert_failure(1, &message);
        json.assert_failure(1, "The export is incomplete");
        assert!(!json.errors.contains("panicked") && !json.output.contains(r#""end":"#), "{json:?}");

        let csv = cli.run("export account --csv", "").await?;
        csv.assert_failure(1, &message);
        assert_eq!(csv.output, "");
        cli.text("export post").await?;
    }
    Ok(())
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn quarantined_node() -> Result {
    let cluster = Cluster::start(3, 200).await?;
    cluster.nodes[2].caught_up().await?;
    cluster.stop(2).await?;
    let tuning = netabase::Tuning::default().cache_bytes(0).scrub_interval(Duration::ZERO);
    let damaged = start::<Bank>(&cluster.path(2)).tuning(tuning).await?;
    expect(&cluster.cli, &[]).await?;

    // The node keeps running while the cluster needs its vote.
    cluster.stop(1).await?;
    flip_bits(&cluster.path("2/store.redb"))?;
    expect(&cluster.cli, &["records-differ", "missing-member"]).await?;
    let verified: Value = serde_json::from_str(&cluster.cli.run("verify --json", "").await?.output)?;
    let findings = verified["findings"].as_array().ok_or("no findings")?;
    let is_found =
        |finding: &Value| finding["fault"] == "damaged-file" && finding["member"] == json!(damaged.peer_id());
    assert!(findings.iter().any(is_found) && verified["content_hash"].is_null(), "{verified}");

    let _second = start::<Bank>(&cluster.path(1)).await?;
    let began = Instant::now();
    while damaged.failure().is_none() {
        assert!(began.elapsed() < DEADLINE, "the node was not quarantined");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(matches!(damaged.shutdown().await, Err(Error::Quarantined { .. })));
    let cli = Cli::in_dir(cluster.path(2));
    expect(&cli, &["damaged-file", "quarantined-node"]).await?;
    cli.fails("export", 1, "`rebuild(").await
}

/// A small file system, which is unmounted at the end.
struct SmallDisk(TempDir);

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = std::process::Command::new("umount").arg("--lazy").arg(self.0.path()).output();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn full_disk() -> Result {
    let disk = SmallDisk(tempfile::tempdir()?);
    let mount =
        Command::new("mount").args(["-t", "tmpfs", "-o", "size=100m", "tmpfs"]).arg(disk.0.path()).output().await?;
    assert!(mount.status.success(), "this user may not mount a file system: {mount:?}");
    let db = start::<Bank>(&disk.0.path().join("data")).await?;
    let cli = Cli::of(&db, Role::Admin).await?;
    expect(&cli, &[]).await?;

    // A flush that meets the full disk also ends the leadership, which is a second finding.
    let began = Instant::now();
    while db.status().await.map(|status| status.durable_round < status.applied_round)? {
        assert!(began.elapsed() < DEADLINE, "the node does not flush");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    assert!(fs::write(disk.0.path().join("filler"), vec![1; 100 << 20]).is_err());
    expect_at(&cli, "full-disk", db.peer_id()).await?;
    fs::File::options().write(true).open(disk.0.path().join("filler"))?.set_len(60 << 20)?;
    db.shutdown().await?;
    expect(&Cli::in_dir(disk.0.path().join("data")), &["full-disk"]).await.map(drop)
}

/// In a process of `start_process`, runs its node and exits. A test that calls `start_process` begins with this.
async fn run_node_if_child() -> Result {
    let Ok(options) = std::env::var("NETABASE_TEST_NODE") else { return Ok(()) };
    let (dir, invite, skew_s): (PathBuf, Invite, i64) = serde_json::from_str(&options)?;
    netabase::testing::skew_clock(skew_s);
    let db = start::<Bank>(&dir).join(invite).await?;
    eprintln!("{}", db.peer_id());
    std::io::read_to_string(std::io::stdin())?;
    std::process::exit(0)
}

/// Starts a voter whose clock is ahead by this many seconds.
async fn start_process(cluster: &Cluster, skew_s: i64) -> Result<(Child, PeerId)> {
    let options = json!([cluster.path("process"), cluster.nodes[0].invite(Role::Voter).await?, skew_s]);
    let mut command = Command::new(std::env::current_exe()?);
    let test = std::thread::current().name().ok_or("the thread of the test has no name")?.to_owned();
    command.args(["--exact", &test, "--nocapture"]).env("NETABASE_TEST_NODE", options.to_string());
    let mut process =
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
    let line = BufReader::new(process.stderr.take().ok_or("no output")?).lines().next_line().await?;
    Ok((process, line.ok_or("the node did not start")?.parse()?))
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_clock() -> Result {
    run_node_if_child().await?;
    let cluster = Cluster::start(2, 0).await?;
    let (_process, peer) = start_process(&cluster, -600).await?;
    expect_at(&cluster.cli, "wrong-clock", peer).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_a_killed_node_are_not_damaged_and_stay_unchanged() -> Result {
    run_node_if_child().await?;
    let cluster = Cluster::start(1, 10).await?;
    let (mut process, _) = start_process(&cluster, 0).await?;
    process.kill().await?;
    let (cli, before) = (Cli::in_dir(cluster.path("process")), files(&cluster.path("process"))?);
    cli.text("verify --stale").await?;
    assert!(before == files(&cluster.path("process"))?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_does_not_silently_lack_the_writes_in_the_log() -> Result {
    let cluster = Cluster::start(1, 1).await?;
    cluster.stop(0).await?;
    let before_flush = fs::read(cluster.path("0/store.redb"))?;
    let db = start::<Bank>(&cluster.path(0)).await?;
    db.put_record(account(1)).await?;
    db.shutdown().await?;
    fs::write(cluster.path("0/store.redb"), before_flush)?;
    let cli = Cli::in_dir(cluster.path(0));
    expect(&cli, &["unapplied-log"]).await?;
    cli.fails("export", 1, "Add --stale").await?;
    assert_eq!(cli.text("count account --stale").await?, "1");
    Ok(())
}

/// Regression: the doctor found no fault, and `query` showed `null` for the renamed field of the record at fault.
#[tokio::test(flavor = "multi_thread")]
async fn stuck_conversion() -> Result {
    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    struct User {
        #[netabase(key)]
        id: u64,
        town: String,
    }

    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(name = "user")]
    struct NewUser {
        #[netabase(key)]
        id: u64,
        #[netabase(renamed(2, from = "town"), unique(since = 2))]
        city: String,
    }

    let dir = tempfile::tempdir()?;
    let db = start::<User>(dir.path()).await?;
    db.put_records([1, 2].map(|id| User { id, town: "Paris".into() })).await?;
    db.shutdown().await?;

    let in_trial = || start::<NewUser>(dir.path()).tuning(netabase::Tuning::default().upgrade_trial(true));
    let db = in_trial().await?;
    assert!(db.check_upgrade().await.is_err());
    let cli = Cli::of(&db, Role::Admin).await?;
    assert!(expect(&cli, &["stuck-conversion"]).await?["problem"].to_string().contains("`user`"));
    assert!(cli.text("status").await?.contains("Stuck conversion"));
    let table = cli.text("query user").await?;
    assert!(table.matches("Paris").count() == 2 && !table.contains("null"), "{table}");
    db.shutdown().await?;
    expect(&Cli::in_dir(dir.path()), &["stuck-conversion"]).await?;

    let db = in_trial().await?;
    db.remove_record::<NewUser>(2).await?;
    db.finish_upgrade().await?;
    expect(&Cli::of(&db, Role::Admin).await?, &[]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_backup() -> Result {
    let cluster = Cluster::start(1, 3).await?;
    let folder = cluster.path("backups");
    fs::write(&folder, "a file is in the way")?;
    let invite = cluster.nodes[0].invite(Role::Learner).await?;
    let learner = start::<Bank>(&cluster.path(1)).join(invite).backups(&folder, HOUR, 2).await?;

    let finding = expect(&cluster.cli, &["failed-backup"]).await?;
    assert_eq!(finding["member"], json!(learner.peer_id()));
    let of_other_node = cluster.nodes[0].inspector()?.overview().await?;
    assert_eq!(json!(of_other_node.findings), json!([finding]));

    fs::remove_file(&folder)?;
    expect(&cluster.cli, &[]).await?;
    for command in ["doctor", "status"] {
        let text = cluster.cli.text(command).await?;
        assert!(text.contains("LAST BACKUP") && text.contains(" ago"), "{text}");
    }
    Ok(())
}
