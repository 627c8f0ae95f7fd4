//! Damage to the real files of a single node: what the doctor and the start say, and what a recovery keeps.

use std::fs;
use std::path::Path;
use std::time::Duration;

use netabase::tools::{Fault, diagnose};
use netabase::{Netabase, Recovery, Start};
use netabase_tests::Note;
use tempfile::TempDir;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const NOTES: u64 = 40;

fn start(dir: &Path) -> Start<Note> {
    Netabase::start().data_dir(dir)
}

fn note(id: u64) -> Note {
    Note { text: format!("<note {id}>{}", "x".repeat(300)), ..Note::of(id) }
}

/// A stopped node with notes, and the files that it had before them.
struct Site {
    dir: TempDir,
    older: TempDir,
    cluster: String,
    /// The round of each note.
    rounds: Vec<u64>,
}

impl Site {
    async fn new() -> Result<Self> {
        let dir = TempDir::new()?;
        let older = TempDir::new()?;
        start(dir.path()).await?.shutdown().await?;
        for name in ["log.redb", "log.journal", "store.redb"] {
            fs::copy(dir.path().join(name), older.path().join(name))?;
        }

        let db = start(dir.path()).await?;
        let cluster = db.status().await?.cluster;
        let mut rounds = Vec::new();
        for id in 0..NOTES {
            rounds.push(db.put_record(note(id)).await?.round().ok_or("a note has a round")?);
        }
        db.shutdown().await?;
        Ok(Site { dir, older, cluster, rounds })
    }

    fn put_back(&self, name: &str) -> Result {
        fs::copy(self.older.path().join(name), self.dir.path().join(name))?;
        Ok(())
    }

    /// Changes a bit wherever the file has this note.
    fn change_note(&self, name: &str, id: u64) -> Result {
        let text = format!("<note {id}>");
        let mut file = fs::read(self.dir.path().join(name))?;
        let places: Vec<usize> = (0..file.len()).filter(|at| file[*at..].starts_with(text.as_bytes())).collect();
        assert!(!places.is_empty());
        for at in places {
            file[at] ^= 1;
        }
        Ok(fs::write(self.dir.path().join(name), file)?)
    }

    /// Checks that the doctor and the start both give this advice.
    async fn advises(&self, advice: &str) -> Result {
        let findings = diagnose(None, Some(self.dir.path()), Duration::from_secs(10)).await?;
        assert!(findings.iter().any(|finding| finding.advice.contains(advice)), "{findings:?}");
        let error = start(self.dir.path()).await.err().ok_or("the node has started")?;
        assert!(error.to_string().contains(advice), "{error}");
        Ok(())
    }

    /// Follows the advice, and checks that exactly the first notes remain.
    async fn recover(&self, notes: u64) -> Result<Recovery> {
        self.advises(&format!("recover_alone(\"{}\")", self.cluster)).await?;
        let db = start(self.dir.path()).recover_alone(&self.cluster).await?;
        let recovery = db.status().await?.recovery.ok_or("the node was not recovered")?;
        check_and_stop(db, notes).await?;
        Ok(recovery)
    }
}

async fn check_and_stop(db: Netabase<Note>, notes: u64) -> Result {
    for id in 0..NOTES {
        assert_eq!(db.get_record::<Note>(id).await?, (id < notes).then(|| note(id)));
    }
    Ok(db.shutdown().await?)
}

/// Regression test: one bit made `recover_alone` discard the whole log.
#[tokio::test]
async fn a_recovery_keeps_the_rounds_before_a_damaged_one_and_names_the_others() -> Result {
    let site = Site::new().await?;
    // As after a crash, only the log has the notes.
    site.put_back("store.redb")?;
    fs::remove_file(site.dir.path().join("log.journal"))?;
    site.change_note("log.redb", 30)?;

    let recovery = site.recover(30).await?;
    assert!(recovery.without_log && recovery.dropped >= 9 && recovery.heard >= site.rounds[39], "{recovery:?}");
    assert_eq!(recovery.first_missing_round(), site.rounds[30]);
    Ok(())
}

/// Regression test: the start advised `recover_alone`, which advised to start without it.
#[tokio::test]
async fn a_log_that_is_older_than_the_store_is_recovered() -> Result {
    for names in [&["log.redb"][..], &["log.redb", "log.journal"]] {
        let site = Site::new().await?;
        names.iter().try_for_each(|name| site.put_back(name))?;
        site.recover(NOTES).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_damaged_store_is_built_again_from_a_complete_log() -> Result {
    let site = Site::new().await?;
    site.change_note("store.redb", 30)?;
    site.advises("move the store away").await?;
    fs::remove_file(site.dir.path().join("store.redb"))?;
    check_and_stop(start(site.dir.path()).await?, NOTES).await
}

#[tokio::test]
async fn either_metadata_file_restores_the_other() -> Result {
    let site = Site::new().await?;
    for name in ["node", "node.copy", "node"] {
        fs::write(site.dir.path().join(name), [0; 100])?;
        let findings = diagnose(None, Some(site.dir.path()), Duration::from_secs(10)).await?;
        assert!(findings.iter().any(|finding| finding.fault == Fault::DamagedFile), "{findings:?}");
        check_and_stop(start(site.dir.path()).await?, NOTES).await?;
    }
    Ok(())
}
