//! The option `backups` with restarts, wrong clocks, shared folders and lost disks. It writes real files, so no simulation can run it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::{in_own_process, skew_clock};
use netabase::{BackupStatus, Identity, NetworkKey, Schema, Start, Tuning};
use netabase_tests::{DEADLINE, Memo, Note, wait_until};
use tokio::time::{Instant, sleep};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);
const YEAR_S: i64 = 365 * 86_400;
const LOOPBACK: &str = "/ip4/127.0.0.1/tcp/0";

/// The directories of some nodes, and one folder for their backups.
struct Machine(tempfile::TempDir);

impl Machine {
    fn new() -> Result<Self> {
        Ok(Machine(tempfile::tempdir()?))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn start<S: Schema>(&self, node: &str, interval: Duration, keep: usize) -> Start<S> {
        Netabase::start().data_dir(self.path(node)).backups(self.path("backups"), interval, keep)
    }

    fn files(&self) -> Result<Vec<PathBuf>> {
        let mut files: Vec<_> = self.path("backups").read_dir()?.flatten().map(|file| file.path()).collect();
        files.retain(|file| file.is_file());
        files.sort();
        Ok(files)
    }
}

async fn status_when<S: Schema>(db: &Netabase<S>, holds: impl Fn(&BackupStatus) -> bool) -> Result<BackupStatus> {
    let began = Instant::now();
    loop {
        let status = db.status().await?.backups.ok_or("no schedule")?;
        if holds(&status) {
            return Ok(status);
        }
        assert!(began.elapsed() < DEADLINE, "{status:?}");
        sleep(Duration::from_millis(20)).await;
    }
}

async fn backup_after<S: Schema>(db: &Netabase<S>, earlier: Option<&Path>) -> Result<PathBuf> {
    let status = status_when(db, |status| status.last.is_some() && status.last.as_deref() != earlier).await?;
    Ok(status.last.ok_or("no backup")?)
}

async fn failure<S: Schema>(db: &Netabase<S>, text: &str) -> Result<BackupStatus> {
    status_when(db, |status| status.failure.as_ref().is_some_and(|failure| failure.contains(text))).await
}

/// Starts a node, and stops it when it has a backup other than the earlier one.
async fn run_once<S: Schema>(start: Start<S>, earlier: Option<&Path>) -> Result<PathBuf> {
    let db = start.await?;
    let backup = backup_after(&db, earlier).await?;
    db.shutdown().await?;
    Ok(backup)
}

#[tokio::test]
async fn bad_values_are_refused_before_anything_is_created() -> Result {
    let machine = Machine::new()?;
    let start = || Netabase::<Note>::start().data_dir(machine.path("node"));
    for (folder, interval, keep) in [
        (machine.path("backups"), Duration::ZERO, 1),
        (machine.path("backups"), HOUR, 0),
        (PathBuf::new(), HOUR, 1),
        (machine.path("node"), HOUR, 1),
        (machine.path("node/backups"), HOUR, 1),
    ] {
        let refused = start().backups(folder, interval, keep).await;
        assert!(matches!(refused, Err(Error::Configuration { option: "backups", .. })), "{refused:?}");
        assert_eq!(machine.0.path().read_dir()?.count(), 0);
    }
    run_once(start().backups(machine.path("node/../backups"), Duration::MAX, usize::MAX), None).await?;
    Ok(())
}

#[tokio::test]
async fn restarts_neither_delay_nor_add_a_backup() -> Result {
    if !in_own_process() {
        return Ok(());
    }
    let machine = Machine::new()?;
    for (minutes, backups) in [(0, 1), (25, 1), (50, 1), (75, 2), (100, 2), (150, 3)] {
        skew_clock(minutes * 60);
        // The program ends at once, so only its shutdown can complete a backup. A busy machine may need more runs.
        for _ in 0..3 {
            machine.start::<Memo>("node", HOUR, 9).await?.shutdown().await?;
        }
        assert_eq!(machine.files()?.len(), backups, "after {minutes} minutes");
    }

    skew_clock(185 * 60);
    let db = machine.start::<Memo>("node", HOUR, 9).await?;
    status_when(&db, |status| status.age > Some(HOUR / 2) && status.failure.is_none()).await?;
    Ok(db.shutdown().await?)
}

#[tokio::test]
async fn backups_continue_in_order_when_the_clock_jumps() -> Result {
    if !in_own_process() {
        return Ok(());
    }
    let machine = Machine::new()?;
    let mut last = run_once(machine.start::<Note>("node", HOUR, 2), None).await?;
    for years in [10, 0, -10] {
        skew_clock(years * YEAR_S);
        let next = run_once(machine.start::<Note>("node", HOUR, 2), Some(&last)).await?;
        assert_eq!(machine.files()?, [last, next.clone()]);
        last = next;
    }

    let db = machine.start::<Note>("node", SECOND, 2).await?;
    last = backup_after(&db, Some(&last)).await?;
    skew_clock(-20 * YEAR_S);
    backup_after(&db, Some(&last)).await?;
    db.shutdown().await?;

    let db = machine.start::<Note>("other", HOUR, 2).await?;
    backup_after(&db, None).await?;
    skew_clock(0);
    failure(&db, "within two intervals").await?;
    Ok(db.shutdown().await?)
}

#[tokio::test]
async fn a_node_deletes_only_its_own_backups() -> Result {
    let machine = Machine::new()?;
    let identity = Identity::generate();
    let start = |interval| machine.start::<Note>("node", interval, 1).identity(identity.clone());
    let mut others = vec![run_once(start(HOUR), None).await?];
    // With the same key, the node founds an empty cluster.
    fs::remove_dir_all(machine.path("node"))?;
    let first = run_once(start(HOUR), None).await?;

    let name = first.to_str().ok_or("no text")?;
    for copy in [format!("{name}.gz"), name.replace("Z.backup", "Z-kept.backup"), name.replace("-000001-", "-1-")] {
        fs::copy(&first, &copy)?;
        others.push(copy.into());
    }
    let partial_of_other = format!("{}.unfinished", others[0].display());
    fs::write(&partial_of_other, "")?;
    others.push(partial_of_other.into());
    fs::write(format!("{name}.unfinished"), "")?;

    run_once(start(SECOND), Some(&first)).await?;
    assert!(others.iter().all(|file| file.exists()) && !first.exists());
    assert_eq!(machine.files()?.len(), others.len() + 1);
    Ok(())
}

#[tokio::test]
async fn a_member_that_may_lag_keeps_its_backups() -> Result {
    let machine = Machine::new()?;
    let voter = machine.start::<Note>("voter", HOUR, 1).listen(LOOPBACK).await?;
    backup_after(&voter, None).await?;
    let invite = voter.invite(Role::Learner).await?;
    run_once(machine.start::<Note>("learner", HOUR, 1).join(invite), None).await?;
    voter.shutdown().await?;
    let backups = machine.files()?;
    assert_eq!(backups.len(), 2, "each node has its own");

    let tuning = Tuning::default().request_timeout(SECOND);
    let learner = machine.start::<Note>("learner", SECOND, 1).tuning(tuning).without_waiting().await?;
    failure(&learner, "no majority").await?;
    assert_eq!(machine.files()?, backups);

    // The schedule does not keep a dropped node running.
    drop(learner);
    let learner = Netabase::<Note>::start().data_dir(machine.path("learner")).without_waiting().await?;
    Ok(learner.shutdown().await?)
}

#[tokio::test]
async fn a_member_with_a_lost_disk_fetches_its_records_before_its_next_backup() -> Result {
    let machine = Machine::new()?;
    let voter = Netabase::<Note>::start().data_dir(machine.path("voter")).listen(LOOPBACK).await?;
    voter.put_records((0..100).map(Note::of)).await?;
    let identity = Identity::generate();
    let start = || machine.start::<Note>("learner", HOUR, 1).identity(identity.clone());
    let first = run_once(start().join(voter.invite(Role::Learner).await?), None).await?;

    // An old time makes the next backup due at the start.
    let (series, _) = first.to_str().and_then(|name| name.split_once("-000001-")).ok_or("no number")?;
    let old = PathBuf::from(format!("{series}-000001-2001-01-01T00-00-00Z.backup"));
    fs::rename(&first, &old)?;
    fs::remove_dir_all(machine.path("learner"))?;
    let address = voter.network()?.listen_addresses().remove(0).to_string();
    let next = run_once(start().peers([address]).without_waiting(), Some(&old)).await?;
    assert!(!old.exists());

    Netabase::<Note>::restore(next, machine.path("restored")).await?;
    let restored = Netabase::<Note>::start().data_dir(machine.path("restored")).await?;
    assert_eq!(restored.count(Note::all()).await?, 100);
    Ok(voter.shutdown().await?)
}

#[tokio::test]
async fn a_node_of_a_private_network_keeps_the_backups_of_its_lost_disk() -> Result {
    let machine = Machine::new()?;
    let key = NetworkKey::generate()?;
    let plain = |node| Netabase::<Memo>::start().data_dir(machine.path(node)).private_network(key.clone());
    let peer = plain("peer").listen(LOOPBACK).await?;
    peer.put_records((0..100).map(|id| Memo { id, text: String::new() })).await?;
    let address = peer.network()?.listen_addresses().remove(0).to_string();

    let identity = Identity::generate();
    let start = |interval| plain("node").identity(identity.clone()).backups(machine.path("backups"), interval, 1);
    let complete = run_once(start(HOUR).peers([address]), None).await?;
    peer.shutdown().await?;

    fs::remove_dir_all(machine.path("node"))?;
    let empty = run_once(start(HOUR), None).await?;
    run_once(start(SECOND), Some(&empty)).await?;
    assert!(!empty.exists());

    Netabase::<Memo>::restore(&complete, machine.path("restored")).await?;
    let restored = plain("restored").backups(complete.join("no folder"), HOUR, 1).await?;
    assert_eq!(restored.count(Memo::all()).await?, 100);
    failure(&restored, "cannot be used").await?;
    assert_eq!(restored.inspector()?.overview().await?.findings.len(), 1);
    Ok(restored.shutdown().await?)
}

#[tokio::test]
async fn a_node_that_stops_during_a_backup_leaves_no_partial_file() -> Result {
    let machine = Machine::new()?;
    let has_partial_file = || machine.files().is_ok_and(|files| files.iter().any(|file| is_partial(file)));
    for is_dropped in [true, false] {
        let db = machine.start::<Note>("node", SECOND, 1).await?;
        db.put_records((0..10).map(|id| Note::sized(id, 100_000))).await?;
        let began = Instant::now();
        while !has_partial_file() {
            assert!(began.elapsed() < DEADLINE);
            sleep(Duration::from_millis(1)).await;
        }

        if is_dropped {
            drop(db);
            wait_until(|| async { !has_partial_file() }).await;
        } else {
            db.shutdown().await?;
            assert!(!has_partial_file());
        }
    }
    Ok(())
}

fn is_partial(file: &Path) -> bool {
    file.extension() == Some("unfinished".as_ref())
}

/// Changes a row in a backup that is being written. Returns whether that was before the header, which is written last.
#[cfg(unix)]
fn damage(path: &Path) -> std::io::Result<bool> {
    use std::os::unix::fs::FileExt;
    const ROW_AT: u64 = 500_000;
    const HEADER_BYTES: u64 = 28;

    let file = fs::File::options().read(true).write(true).open(path)?;
    let mut bytes = [0; 8];
    file.read_exact_at(&mut bytes, ROW_AT)?;
    if bytes == [0; 8] {
        return Ok(false);
    }
    file.write_all_at(b"damaged", ROW_AT)?;
    file.read_exact_at(&mut bytes, file.metadata()?.len() - HEADER_BYTES)?;
    Ok(&bytes != b"netaback")
}

#[cfg(unix)]
#[tokio::test]
async fn a_damaged_backup_replaces_no_other() -> Result {
    let machine = Machine::new()?;
    let db = machine.start::<Note>("node", SECOND, 1).await?;
    backup_after(&db, None).await?;
    db.put_records((0..40).map(|id| Note::sized(id, 100_000))).await?;

    let began = Instant::now();
    let is_damaged = |file: &PathBuf| is_partial(file) && damage(file).unwrap_or(false);
    while !machine.files()?.iter().any(is_damaged) {
        assert!(began.elapsed() < DEADLINE);
        sleep(Duration::from_millis(1)).await;
    }
    let status = failure(&db, "verification").await?;
    assert!(status.last.is_some_and(|last| last.exists()));

    status_when(&db, |status| status.failure.is_none()).await?;
    db.shutdown().await?;
    assert_eq!(machine.files()?.len(), 1);
    Ok(())
}
