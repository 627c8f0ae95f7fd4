//! Disk problems are reported and cause no damage, and the node recovers when the problem is solved.
//!
//! The tests mount real file systems, so they need root.

mod pruning;

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use netabase::{Error, Event, Events, Netabase, Record as _};
use netabase_tests::{DEADLINE, Note, Processes, TestError};

/// A file system in memory with a fixed size.
struct Mounted(tempfile::TempDir);

impl Mounted {
    fn of(mebibytes: u64) -> Mounted {
        let dir = tempfile::tempdir().expect("a temporary directory can be created");
        let size = format!("size={mebibytes}m");
        let mount = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(dir.path()).output();
        let mount = mount.expect("`mount` is installed");
        assert!(mount.status.success(), "`mount` failed: run this test as root. {mount:?}");
        Mounted(dir)
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn remount(&self, how: &str) {
        let output = Command::new("mount").args(["-o", &format!("remount,{how}")]).arg(self.path()).output();
        assert!(output.is_ok_and(|output| output.status.success()), "the file system can be remounted {how}");
    }

    /// Creates a file that leaves only `left` bytes free.
    fn fill_up_to(&self, left: u64) {
        let free = || {
            let out = Command::new("df").args(["--output=avail", "-B1"]).arg(self.path()).output().expect("df runs");
            String::from_utf8_lossy(&out.stdout).lines().nth(1).and_then(|line| line.trim().parse().ok()).unwrap_or(0)
        };
        let surplus: u64 = u64::saturating_sub(free(), left);
        fs::write(self.path().join("filler"), vec![1; usize::try_from(surplus).expect("the size fits into memory")])
            .expect("the disk has enough space");
    }

    fn empty(&self) {
        fs::remove_file(self.path().join("filler")).expect("the file exists");
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.path()).output();
    }
}

async fn wait_until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !holds().await {
        assert!(Instant::now() < deadline, "{what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn told(events: &mut Events, wanted: impl Fn(&Event) -> bool) {
    let reading = async { while !events.next().await.is_some_and(|event| wanted(&event)) {} };
    tokio::time::timeout(DEADLINE, reading).await.expect("the event arrives in time");
}

#[tokio::test]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn writes_are_refused_while_the_disk_is_nearly_full() -> netabase::Result<()> {
    let disk = Mounted::of(256);
    let dir = disk.path().join("node");
    let db = Netabase::<Note>::start().data_dir(&dir).await?;
    let mut events = db.events();
    db.put_record(Note::of(1)).await?;
    wait_until("the reserve file is not created", async || dir.join("reserve").exists()).await;

    disk.fill_up_to(60 << 20);
    wait_until("writes are not refused", async || db.put_record(Note::of(2)).await.is_err()).await;
    let refused = db.put_record(Note::of(2)).await;
    assert!(matches!(&refused, Err(Error::Storage { reason, .. }) if reason.contains("MiB free")), "{refused:?}");
    assert!(refused.is_err_and(|error| !error.may_have_happened()));
    assert_eq!(db.get_record::<Note>(1).await?, Some(Note::of(1)), "reads still work");
    assert!(dir.join("reserve").exists(), "the reserve file is not needed yet");
    told(&mut events, |event| matches!(event, Event::DiskNearlyFull { .. })).await;

    disk.empty();
    wait_until("writes are not accepted again", async || db.put_record(Note::of(3)).await.is_ok()).await;
    told(&mut events, |event| matches!(event, Event::DiskHasRoom { .. })).await;

    disk.fill_up_to(8 << 20);
    told(&mut events, |event| matches!(event, Event::DiskNearlyFull { .. })).await;
    assert!(db.remove_record::<Note>(1).await?.existed());
    assert!(dir.join("reserve").exists(), "the next start needs it");
    db.shutdown().await
}

#[tokio::test]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn a_node_starts_on_a_full_disk_by_removing_its_reserve_file() -> netabase::Result<()> {
    let disk = Mounted::of(256);
    let dir = disk.path().join("node");
    let db = Netabase::<Note>::start().data_dir(&dir).await?;
    db.put_record(Note::of(1)).await?;
    wait_until("the reserve file is not created", async || dir.join("reserve").exists()).await;
    db.shutdown().await?;
    disk.fill_up_to(0);
    let db = Netabase::<Note>::start().data_dir(&dir).await?;
    assert_eq!(db.get_record::<Note>(1).await?, Some(Note::of(1)));
    wait_until("writes are not refused", async || db.put_record(Note::of(2)).await.is_err()).await;
    disk.empty();
    wait_until("writes are not accepted again", async || db.put_record(Note::of(2)).await.is_ok()).await;
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn a_client_learns_of_a_full_disk_and_frees_it() -> netabase::Result<()> {
    let disk = Mounted::of(100);
    let db = Netabase::<Note>::start().data_dir(disk.path().join("node")).listen("/ip4/127.0.0.1/tcp/0").await?;
    let client = Netabase::<Note>::connect(db.invite(netabase::Role::Client).await?).await?;
    for id in 0.. {
        if let Err(error) = client.put_record(Note { text: format!("{id:60000}"), ..Note::of(id) }).await {
            assert!(matches!(&error, Error::Storage { reason, .. } if reason.contains("MiB free")), "{error:?}");
            break;
        }
    }

    assert!(client.remove_records(Note::all()).await? > 100);
    wait_until("the files do not shrink", async || bytes_on_disk(&disk.path().join("node")) < 20 << 20).await;
    wait_until("writes are not accepted again", async || client.put_record(Note::of(1)).await.is_ok()).await;
    client.shutdown().await?;
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn a_watch_moves_on_from_a_node_without_room_for_its_history() -> netabase::Result<()> {
    let disks = [Mounted::of(128), Mounted::of(2_048)];
    let start =
        |disk: &Mounted| Netabase::<Note>::start().data_dir(disk.path().join("node")).listen("/ip4/127.0.0.1/tcp/0");
    let small = start(&disks[0]).await?;
    let client = Netabase::<Note>::connect(small.invite(netabase::Role::Client).await?).await?;
    let mut changes = client.watch(Note::all()).await?;
    let cursor = changes.cursor().expect("the watch has no current records");

    let large = start(&disks[1]).join(small.invite(netabase::Role::Voter).await?).await?;
    let routes = |status: netabase::Status| status.connections.iter().flat_map(|it| &it.route).count();
    wait_until("the client knows only one node", async || client.status().await.map_or(0, routes) == 2).await;

    let mut records = 0;
    wait_until("the history stays", async || {
        large.put_record(Note::sized(records, 200_000)).await.expect("the node has room");
        records += 1;
        matches!(small.watch(Note::all()).after(cursor).await, Err(Error::Compacted { .. }))
    })
    .await;

    for id in 0..records {
        let change = tokio::time::timeout(DEADLINE, changes.next()).await.expect("the change arrives in time");
        assert!(matches!(change.transpose()?, Some(netabase::Change::Put { record, .. }) if record.id == id));
    }
    client.shutdown().await?;
    large.shutdown().await?;
    small.shutdown().await
}

/// Returns the disk space of the files in a directory.
fn bytes_on_disk(dir: &Path) -> u64 {
    let files = fs::read_dir(dir).expect("the directory exists");
    files.map(|file| file.and_then(|file| file.metadata()).map_or(0, |metadata| metadata.blocks() * 512)).sum()
}

#[tokio::test]
async fn a_directory_with_one_record_takes_less_than_2_mb() -> netabase::Result<()> {
    let dir = tempfile::tempdir().expect("a temporary directory can be created");
    let db = Netabase::<Note>::start().data_dir(dir.path()).await?;
    db.put_record(Note::of(1)).await?;
    wait_until("the reserve file is not created", async || dir.path().join("reserve").exists()).await;
    let running = bytes_on_disk(dir.path());
    db.shutdown().await?;
    let stopped = bytes_on_disk(dir.path());
    assert!(running < 2_000_000 && stopped < 2_000_000, "{running} bytes while it runs, {stopped} bytes afterwards");
    Ok(())
}

/// After a crash, the store lacks records that only the log holds. A shutdown writes them, which needs more space than
/// a start.
#[tokio::test]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn the_reserve_file_of_a_larger_store_suffices_for_a_start_and_a_shutdown() -> Result<(), TestError> {
    restart_on_a_full_disk(9_000, 1_000).await
}

/// These records stay in the journal until the start moves them into `log.redb`, where they take up to twice the space.
#[tokio::test]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn the_reserve_file_suffices_for_the_journal_of_a_killed_node() -> Result<(), TestError> {
    for (records, bytes) in [(1_400, 1_000), (380, 4_200), (14, 33_000)] {
        println!("{records} records of {bytes} bytes");
        restart_on_a_full_disk(records, bytes).await?;
    }
    Ok(())
}

/// Kills a node with these records and fills its disk. It must then start, count them, and shut down.
async fn restart_on_a_full_disk(records: u64, bytes: u64) -> Result<(), TestError> {
    let disk = Mounted::of(256);
    let mut node = Processes::start(Path::new(env!("CARGO_BIN_EXE_netabase-test-node")), disk.path(), 1)?;
    let (reserve, journal) = (node.dir(0).join("reserve"), node.dir(0).join("log.journal"));
    assert_eq!(node.ask(0, &format!("fill 1 {records} {bytes}"))?, "ok");
    let size = |path| fs::metadata(path).map_or(0, |file| file.len());
    wait_until("the reserve file does not grow", async || size(&reserve) >= 2 * size(&journal) + (512 << 10)).await;
    node.kill(0)?;

    let reserved = || fs::metadata(&reserve).ok().map(|file| file.ino());
    let before = reserved();
    disk.fill_up_to(0);
    node.restart(0)?;
    assert_ne!(reserved(), before, "the start removes the reserve, and may create one for the next start");
    assert_eq!(node.ask(0, "counted 0")?, records.to_string());
    node.stop(0)?;
    node.ended(0)
}

#[tokio::test]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn a_read_only_directory_is_refused_and_not_changed() -> netabase::Result<()> {
    let disk = Mounted::of(64);
    let (used, new) = (disk.path().join("used"), disk.path().join("new"));
    let db = Netabase::<Note>::start().data_dir(&used).await?;
    // The disk has less than 64 MiB free. The write succeeds only before the node checks the free space for the first
    // time.
    let _ = db.put_record(Note::of(1)).await;
    let there = db.get_record::<Note>(1).await?;
    db.shutdown().await?;
    disk.remount("ro");
    for dir in [&used, &new] {
        match Netabase::<Note>::start().data_dir(dir).await {
            Err(error @ (Error::DataDirectory { .. } | Error::Storage { .. })) => {
                let message = format!("{error:?}");
                assert!(message.to_lowercase().contains("read-only"), "{message}");
            }
            other => panic!("expected an error about the directory, got {other:?}"),
        }
    }
    disk.remount("rw");
    let db = Netabase::<Note>::start().data_dir(&used).await?;
    assert_eq!(db.get_record::<Note>(1).await?, there);
    db.shutdown().await
}

#[test]
fn a_second_process_cannot_use_the_directory() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let binary = Path::new(env!("CARGO_BIN_EXE_netabase-test-node"));
    let mut node = Processes::start(binary, dir.path(), 1)?;
    assert_eq!(node.ask(0, "put 1")?, "ok");
    let second = || {
        let listen = "/ip4/127.0.0.1/tcp/0";
        let output = Command::new(binary).arg(node.dir(0)).arg(listen).args(node.told(0)).output();
        String::from_utf8_lossy(&output.expect("the process starts").stdout).into_owned()
    };
    let said = second();
    assert!(said.contains("failed") && said.contains("another process"), "{said}");
    assert_eq!(node.ask(0, "put 2")?, "ok", "the first process still works");
    node.kill(0)?;
    node.restart(0)?;
    assert_eq!(node.ask(0, "put 3")?, "ok", "the directory is intact");
    Ok(())
}

async fn wait_for_backups(db: &Netabase<Note>, failure: Option<&str>) {
    wait_until(failure.unwrap_or("no backup succeeds"), async || {
        let backups = db.status().await.expect("the node runs").backups.expect("the node has a schedule");
        match failure {
            Some(expected) => backups.failure.is_some_and(|failure| failure.contains(expected)),
            None => backups.failure.is_none() && backups.last.is_some(),
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn scheduled_backups_outlast_a_full_or_read_only_disk() -> netabase::Result<()> {
    let disk = Mounted::of(256);
    let folder = Mounted::of(4);
    let start = || Netabase::<Note>::start().data_dir(disk.path()).backups(folder.path(), Duration::from_secs(1), 1);
    let db = start().await?;
    wait_for_backups(&db, None).await;
    db.shutdown().await?;

    folder.fill_up_to(0);
    folder.remount("ro");
    let db = start().await?;
    wait_for_backups(&db, Some("Read-only")).await;
    folder.remount("rw");
    wait_for_backups(&db, Some("No space left")).await;
    let backups = db.status().await?.backups.expect("the node has a schedule");
    assert!(backups.last.is_some_and(|last| last.exists()) && !backups.is_on_data_disk);

    // The full disk of the node does not prevent a backup to another one.
    db.put_record(Note::of(1)).await?;
    disk.fill_up_to(1 << 20);
    folder.empty();
    wait_for_backups(&db, None).await;
    db.shutdown().await
}

#[tokio::test]
#[ignore = "needs root to mount a file system: `.ci/run` runs it"]
async fn scheduled_backups_leave_room_on_the_disk_of_their_node() -> netabase::Result<()> {
    let disk = Mounted::of(256);
    let dir = disk.path().join("node");
    let db = Netabase::<Note>::start().data_dir(&dir).backups(disk.path(), Duration::from_secs(1), 100).await?;
    wait_until("the reserve file is not created", async || dir.join("reserve").exists()).await;
    db.put_record(Note::sized(1, 900_000)).await?;

    disk.fill_up_to(82 << 20);
    wait_for_backups(&db, Some("that the node needs")).await;
    assert!(db.status().await?.backups.is_some_and(|backups| backups.is_on_data_disk));
    db.put_record(Note::of(2)).await?;
    db.shutdown().await
}
