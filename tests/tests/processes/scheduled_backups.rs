//! A node is killed during its scheduled backups, and the newest complete one restores each time.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use netabase::prelude::*;
use netabase_tests::{DEADLINE, Note, Random};
use tokio::time::sleep;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const KILLS: usize = 50;
/// With these variables, the test is the process of the node.
const ROOT: &str = "NETABASE_BACKUPS_ROOT";
const SKEW_S: &str = "NETABASE_BACKUPS_SKEW_S";

pub(crate) struct KillOnDrop(pub(crate) Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn note(id: u64) -> Note {
    Note::sized(id, 1_000)
}

/// Writes notes in the order of their ids. Keeps only one backup, so deleting it too early would leave none.
async fn run_node(root: &Path) -> Result {
    netabase::testing::skew_clock(std::env::var(SKEW_S)?.parse()?);
    let start = Netabase::<Note>::start().data_dir(root.join("node"));
    let db = start.backups(root.join("backups"), Duration::from_secs(1), 1).await?;
    let first = db.count(Note::all()).await?;
    for id in first..first + 3_000 {
        db.put_record(note(id)).await?;
        println!("acknowledged {}", id + 1);
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// The clock of each run is an hour later, so that a backup is due at once.
fn spawn_node(root: &Path, run: usize) -> Result<KillOnDrop> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["--exact", std::thread::current().name().ok_or("the test has no name")?, "--nocapture"]);
    command.env(ROOT, root).env(SKEW_S, (run * 3_600).to_string());
    Ok(KillOnDrop(command.stdout(Stdio::piped()).spawn()?))
}

/// Returns the number of notes that the node has last acknowledged.
fn kill(mut node: KillOnDrop) -> Result<Option<u64>> {
    let output = BufReader::new(node.0.stdout.take().ok_or("no output")?);
    drop(node);
    let lines = output.lines().collect::<std::io::Result<Vec<_>>>()?;
    Ok(lines.iter().rev().find_map(|line| line.strip_prefix("acknowledged ")?.parse().ok()))
}

fn files(root: &Path, extension: &str) -> Vec<PathBuf> {
    let all = root.join("backups").read_dir().into_iter().flatten().flatten().map(|file| file.path());
    let mut files: Vec<_> = all.filter(|file| file.extension() == Some(extension.as_ref())).collect();
    files.sort();
    files
}

async fn wait_for_new_file(root: &Path, extension: &str, known: &[PathBuf]) {
    let began = Instant::now();
    while files(root, extension).iter().all(|file| known.contains(file)) {
        assert!(began.elapsed() < DEADLINE, "no new file ends in `{extension}`");
        sleep(Duration::from_millis(1)).await;
    }
}

async fn restored_notes(backup: &Path) -> Result<u64> {
    let dir = tempfile::tempdir()?;
    Netabase::<Note>::restore(backup, dir.path()).await?;
    let db = Netabase::<Note>::start().data_dir(dir.path()).await?;
    let notes = db.query(Note::all()).await?;
    db.shutdown().await?;
    assert!(notes.iter().zip(0..).all(|(stored, id)| *stored == note(id)), "a note is missing or wrong");
    Ok(notes.len() as u64)
}

#[tokio::test]
async fn the_newest_backup_restores_after_each_kill() -> Result {
    if let Some(root) = std::env::var_os(ROOT) {
        return run_node(root.as_ref()).await;
    }
    let (seed, mut random) = Random::from_environment();
    let dir = tempfile::tempdir()?;
    let root = dir.path();

    let mut acknowledged = 200;
    let db = Netabase::<Note>::start().data_dir(root.join("node")).await?;
    db.put_records((0..acknowledged).map(note)).await?;
    db.shutdown().await?;

    let mut backed_up = 0;
    let mut interrupted = 0;
    let mut backup_time = Duration::ZERO;
    for run in 0..10 * KILLS {
        let complete = files(root, "backup");
        let unfinished = files(root, "unfinished");
        let node = spawn_node(root, run)?;
        wait_for_new_file(root, "unfinished", &unfinished).await;
        if run % 8 == 0 {
            // This kill comes at about the time of the deletion.
            let began = Instant::now();
            wait_for_new_file(root, "backup", &complete).await;
            backup_time = began.elapsed();
        } else {
            sleep(backup_time * random.below(100) as u32 / 100).await;
        }
        let acknowledged_in_run = kill(node)?;

        let newest = files(root, "backup").pop().ok_or("no backup is left")?;
        if !complete.contains(&newest) {
            backed_up = acknowledged;
        }
        assert!(restored_notes(&newest).await? >= backed_up, "seed {seed}, run {run}");
        acknowledged = acknowledged_in_run.unwrap_or(acknowledged);

        let leftovers = files(root, "unfinished").len();
        assert!(leftovers <= 1, "the partial file of an earlier run is left");
        interrupted += leftovers;
        if interrupted == KILLS {
            println!("{} kills, {KILLS} of them with a partial file; {backed_up} notes (seed {seed})", run + 1);
            return Ok(());
        }
    }
    Err(format!("only {interrupted} kills have interrupted a backup").into())
}
