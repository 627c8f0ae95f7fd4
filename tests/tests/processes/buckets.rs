//! Backups to a real server of S3, `rclone serve s3`, on loopback.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use netabase::prelude::*;
use netabase::{BackupPlace, Restore, Schema, Start, Tuning, tools};
use netabase_tests::{DEADLINE, Memo, Note, Random, Records, free_port, wait_until};
use tokio::time::sleep;

use crate::scheduled_backups::KillOnDrop;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const HOUR: Duration = Duration::from_secs(3_600);
const KILLS: usize = 30;
/// With these variables, the test is the process of the node.
const DIR: &str = "NETABASE_BUCKET_DIR";
const PORT: &str = "NETABASE_BUCKET_PORT";

struct Server {
    _process: KillOnDrop,
    port: u16,
    root: tempfile::TempDir,
}

impl Server {
    async fn start() -> Result<Self> {
        let root = tempfile::tempdir()?;
        std::fs::create_dir_all(root.path().join("objects/bucket"))?;
        let port = free_port();
        let mut rclone = Command::new("rclone");
        rclone.args([
            "serve",
            "s3",
            "--quiet",
            "--config=",
            "--auth-key=key,secret",
            &format!("--addr=127.0.0.1:{port}"),
        ]);
        let process = KillOnDrop(rclone.arg(root.path().join("objects")).spawn()?);
        wait_until(async || TcpStream::connect(("127.0.0.1", port)).is_ok()).await;
        Ok(Server { _process: process, port, root })
    }
}

/// With credentials and an endpoint, the client contacts no other address.
fn place(port: u16, url: &str) -> BackupPlace {
    let place = BackupPlace::from(url).setting("AWS_ENDPOINT_URL_S3", format!("http://127.0.0.1:{port}"));
    place.setting("AWS_ACCESS_KEY_ID", "key").setting("AWS_SECRET_ACCESS_KEY", "secret")
}

fn start<S: Schema>(dir: &Path, place: BackupPlace, delay: Duration) -> Start<S> {
    let start = Netabase::start().data_dir(dir).tuning(Tuning::default().backup_delay(delay));
    start.backups(place, HOUR, 2).continuous_backup().restore_if_empty()
}

async fn lag<S: Schema>(db: &Netabase<S>) -> Result<Duration> {
    Ok(db.status().await?.backups.and_then(|status| status.continuous).ok_or("no increments")?.lag)
}

/// Only the last ten notes and memos exist.
async fn last_steps(db: &Netabase<Records>) -> Result<[u64; 2]> {
    let notes = Vec::from_iter(db.query(Note::all()).await?.into_iter().map(|note| note.id));
    let last_note = notes.last().copied().unwrap_or(0);
    assert_eq!(notes, Vec::from_iter(last_note.saturating_sub(9).max(1)..=last_note), "no transaction has left this");

    let mut memos = Vec::new();
    for memo in db.query(Memo::all()).await? {
        memos.push(memo.text.parse::<u64>()?);
    }
    memos.sort_unstable();
    let last_memo = memos.last().copied().unwrap_or(0);
    assert_eq!(memos, Vec::from_iter(last_memo.saturating_sub(9).max(1)..=last_memo), "no write has left this");
    Ok([last_note, last_memo])
}

/// Restores itself, and writes until it is killed. Prints what it has found, and what the status reports as saved.
async fn run_node(dir: &Path, port: u16) -> Result {
    let db = start::<Records>(dir, place(port, "s3://bucket/a node"), Duration::from_millis(100)).await?;
    let [mut note, mut memo] = last_steps(&db).await?;
    println!("\nrestored {note} {memo}");

    let mut written = Vec::new();
    for _ in 0..10_000 {
        note += 1;
        db.transaction(async |tx: Tx<Records>| {
            tx.put_record(Note::of(note))?;
            tx.remove_record::<Note>(note.saturating_sub(10))
        })
        .await?;
        memo += 1;
        db.put_record(Memo { id: memo % 10, text: memo.to_string() }).await?;
        written.push((Instant::now(), note, memo));

        let saved_until = Instant::now() - lag(&db).await?;
        if let Some((_, note, memo)) = written.iter().rfind(|(time, ..)| *time < saved_until) {
            println!("saved {note} {memo}");
        }
    }
    Ok(())
}

fn steps(line: &str, word: &str) -> Option<[u64; 2]> {
    let (note, memo) = line.strip_prefix(word)?.trim().split_once(' ')?;
    Some([note.parse().ok()?, memo.parse().ok()?])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs rclone 1.65 or later: `.ci/run` runs it"]
async fn a_node_that_loses_its_directory_at_each_kill_keeps_all_saved_writes() -> Result {
    if let Some(dir) = std::env::var_os(DIR) {
        return run_node(dir.as_ref(), std::env::var(PORT)?.parse()?).await;
    }
    let (seed, mut random) = Random::from_environment();
    let server = Server::start().await?;
    let name = std::thread::current().name().ok_or("the test has no name")?.to_owned();

    let mut saved = [0, 0];
    for run in 0..=KILLS {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--exact", &name, "--nocapture", "--ignored"]).stdout(Stdio::piped());
        let mut node = KillOnDrop(
            command.env(DIR, server.root.path().join(run.to_string())).env(PORT, server.port.to_string()).spawn()?,
        );
        let mut lines = BufReader::new(node.0.stdout.take().ok_or("no output")?).lines().map_while(std::io::Result::ok);

        let restored = lines.find_map(|line| steps(&line, "restored")).ok_or("the node has not started")?;
        assert!(
            restored[0] >= saved[0] && restored[1] >= saved[1],
            "seed {seed}, run {run}: {restored:?} lacks {saved:?}"
        );
        saved = restored;
        // The other kills come during the first full backup.
        if run % 4 != 3 {
            saved = lines.find_map(|line| steps(&line, "saved")).ok_or("nothing is saved")?;
            sleep(random.duration(Duration::ZERO..Duration::from_millis(400))).await;
        }
        drop(node);
        saved = lines.filter_map(|line| steps(&line, "saved")).last().unwrap_or(saved);
    }
    println!("{KILLS} kills, and {saved:?} saved steps (seed {seed})");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs rclone 1.65 or later: `.ci/run` runs it"]
async fn a_backup_of_several_parts_and_more_increments_than_a_page_restore() -> Result {
    const INCREMENTS: u64 = 1_010;
    let server = Server::start().await?;
    let place = || place(server.port, "s3://bucket");
    let dir = server.root.path().join("node");

    // With their history, they outweigh all increments.
    let db = Netabase::<Note>::start().data_dir(&dir).await?;
    db.put_records((0..10).map(|id| Note::sized(id, 1_000_000))).await?;
    db.shutdown().await?;

    let db = start::<Note>(&dir, place(), Duration::ZERO).await?;
    for id in 10..10 + INCREMENTS {
        db.put_record(Note::of(id)).await?;
        let began = Instant::now();
        while !lag(&db).await?.is_zero() {
            assert!(began.elapsed() < DEADLINE, "{:?}", db.status().await?.backups);
            sleep(Duration::from_millis(2)).await;
        }
    }
    let notes = db.query(Note::all()).await?;
    db.shutdown().await?;
    let spans = tools::list_backups(place()).await?.remove(0).spans;
    assert!(spans.len() == 1 && spans[0].increments > 1_000, "{spans:?}");

    let restored = start::<Note>(&server.root.path().join("restored"), place(), HOUR).await?;
    assert!(restored.query(Note::all()).await? == notes);
    Ok(restored.shutdown().await?)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs rclone 1.65 or later: `.ci/run` runs it"]
async fn a_bucket_that_cannot_be_used_fails_a_restore_and_no_running_node() -> Result {
    let server = Server::start().await?;
    let dir = server.root.path().join("node");
    let used = server.root.path().join("used");
    Netabase::<Note>::start().data_dir(&used).await?.shutdown().await?;

    for (place, cause) in [
        (place(server.port, "s3://missing"), "NoSuchBucket"),
        (place(server.port, "s3://bucket").setting("AWS_SECRET_ACCESS_KEY", "wrong"), "SignatureDoesNotMatch"),
        (place(free_port(), "s3://bucket"), "refused"),
    ] {
        let started = start::<Note>(&dir, place.clone(), HOUR).await.map(drop);
        for result in [started, tools::restore_with(Restore::scheduled(place.clone()), &dir).await.map(drop)] {
            let message = result.err().ok_or("it has succeeded")?.to_string();
            assert!(message.contains(cause) && message.contains("AWS_ENDPOINT_URL") && !dir.exists(), "{message}");
        }

        let db = start::<Note>(&used, place, HOUR).await?;
        db.put_record(Note::of(0)).await?;
        let names_cause =
            |status: netabase::Status| status.backups.and_then(|it| it.failure).is_some_and(|it| it.contains(cause));
        wait_until(async || db.status().await.is_ok_and(names_cause)).await;
        assert!(matches!(db.shutdown().await, Err(Error::Storage { .. })));
    }
    Ok(())
}
