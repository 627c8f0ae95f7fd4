//! Damage to the real files of a single node: what the doctor and the start say, and what a recovery keeps.

#[cfg(unix)]
mod running;

use std::fs;
use std::io::{Seek, SeekFrom, Write};
use std::path::Path;
use std::time::Duration;

use netabase::tools::{Fault, Inspector, examine};
use netabase::{JsonQuery, Netabase, NetworkKey, Recovery, Role, Start, StoreKind, Tuning};
use netabase_tests::{Memo, Note, wait_until};
use tempfile::TempDir;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const NOTES: u64 = 40;

fn start(dir: &Path) -> Start<Note> {
    Netabase::start().data_dir(dir)
}

fn note(id: u64) -> Note {
    Note { text: format!("<note {id}>{}", "x".repeat(300)), ..Note::of(id) }
}

/// Changes the first bit of this text wherever the file has it.
pub(super) fn change_text(path: &Path, text: &str) -> Result {
    let bytes = fs::read(path)?;
    let places: Vec<usize> = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(text.as_bytes())).collect();
    assert!(!places.is_empty());

    let mut file = fs::File::options().write(true).open(path)?;
    for at in places {
        file.seek(SeekFrom::Start(at as u64))?;
        file.write_all(&[bytes[at] ^ 1])?;
    }
    Ok(())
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

    fn change_note(&self, name: &str, id: u64) -> Result {
        change_text(&self.dir.path().join(name), &format!("<note {id}>"))
    }

    /// Checks that the doctor and the start both give this advice.
    async fn advises(&self, advice: &str) -> Result {
        let findings = examine(None, Some(self.dir.path()), Duration::from_secs(10)).await?.findings;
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
        let findings = examine(None, Some(site.dir.path()), Duration::from_secs(10)).await?.findings;
        assert!(findings.iter().any(|finding| finding.fault == Fault::DamagedFile), "{findings:?}");
        check_and_stop(start(site.dir.path()).await?, NOTES).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_store_and_a_log_from_before_the_last_start_are_detected() -> Result {
    let site = Site::new().await?;
    ["log.redb", "log.journal", "store.redb"].iter().try_for_each(|name| site.put_back(name))?;
    assert!(site.recover(0).await?.without_log);
    Ok(())
}

#[tokio::test]
async fn a_lost_key_is_reported_and_not_replaced() -> Result {
    let site = Site::new().await?;
    let key = site.dir.path().join("identity.key");
    fs::remove_file(&key)?;
    site.advises("`netabase backup` and `netabase restore`").await?;
    assert!(!key.exists());
    Ok(())
}

/// Regression test: the doctor took a store in memory for a lost one, and so did not check the log.
#[tokio::test]
async fn the_doctor_tells_a_store_in_memory_from_a_lost_one() -> Result {
    let dir = TempDir::new()?;
    let doctor = || examine(None, Some(dir.path()), Duration::from_secs(10));
    let db = start(dir.path()).store(StoreKind::Memory).await?;
    db.put_record(note(0)).await?;
    db.shutdown().await?;
    assert_eq!(doctor().await?.findings, []);
    assert!(Inspector::open(dir.path()).await.is_err(), "an export would be empty");

    fs::rename(dir.path().join("log.redb"), dir.path().join("moved"))?;
    assert!(doctor().await?.findings[0].problem.contains("log.redb"));
    fs::rename(dir.path().join("moved"), dir.path().join("log.redb"))?;

    start(dir.path()).await?.shutdown().await?;
    fs::remove_file(dir.path().join("store.redb"))?;
    assert_eq!(doctor().await?.findings[0].fault, Fault::DamagedFile);
    Ok(())
}

/// Regression test: the error had the text of a panic in redb, and named no file.
#[tokio::test]
async fn readers_of_a_directory_name_the_file_with_an_undecodable_page() -> Result {
    let site = Site::new().await?;
    let path = site.dir.path().join("store.redb");
    let mut bytes = fs::read(&path)?;
    for page in bytes.chunks_mut(4_096).filter(|page| page.windows(9).any(|text| text == b"<note 20>")) {
        page.fill(0xff);
    }
    fs::write(&path, bytes)?;

    let inspector = Inspector::open(site.dir.path()).await?;
    let backup = site.older.path().join("backup");
    for error in [
        inspector.records().get_record("note", &20.into()).await.err(),
        inspector.records().page("note", &JsonQuery::all().limit(100), None).await.err(),
        inspector.backup(&backup, |_| ()).await.err(),
        inspector.backup_to(Vec::new(), |_| ()).await.err(),
    ] {
        let error = error.ok_or("the page was read")?.to_string();
        assert!(
            error.contains("store.redb` is damaged (a page cannot be decoded)") && error.contains("Keep a copy"),
            "{error}"
        );
    }
    assert!(!backup.exists());
    Ok(())
}

#[tokio::test]
async fn a_check_of_a_directory_finds_a_changed_record() -> Result {
    let site = Site::new().await?;
    Inspector::open(site.dir.path()).await?.check_directory(&["note"]).await?;
    site.change_note("store.redb", 30)?;
    let checked = Inspector::open(site.dir.path()).await?.check_directory(&["note"]).await;
    assert!(checked.is_err_and(|error| error.to_string().contains("store.redb` is damaged (its rows")));
    Ok(())
}

fn memo(id: u64) -> Memo {
    Memo { id, text: format!("<memo {id}>{}", "x".repeat(10_000)) }
}

#[tokio::test]
async fn eventual_records_that_are_lost_after_a_restore_are_reported() -> Result {
    let root = TempDir::new()?;
    let [first, backup, restored] = ["first", "backup", "restored"].map(|name| root.path().join(name));
    let db = Netabase::<Memo>::start().data_dir(first).await?;
    db.put_record(memo(1)).await?;
    db.backup(&backup).await?;
    db.shutdown().await?;
    Netabase::<Memo>::restore(&backup, &restored).await?;

    fs::write(restored.join("eventual.redb"), [])?;
    let start = || Netabase::<Memo>::start().data_dir(&restored);
    assert!(start().await.is_err_and(|error| error.to_string().contains("move `eventual.redb` away")));
    fs::remove_file(restored.join("eventual.redb"))?;
    let db = start().await?;
    assert_eq!(db.status().await?.damage.len(), 1);
    Ok(db.shutdown().await?)
}

#[cfg(unix)]
#[tokio::test]
async fn a_tool_reads_the_journal_of_a_killed_node_up_to_its_damage() -> Result {
    let (running, killed) = (TempDir::new()?, TempDir::new()?);
    let db =
        Netabase::<Memo>::start().data_dir(running.path()).private_network(NetworkKey::from_secret([1; 32])).await?;
    for id in 0..30 {
        db.put_record(memo(id)).await?;
    }
    for name in ["eventual.redb", "eventual.journal", "identity.key"] {
        fs::copy(running.path().join(name), killed.path().join(name))?;
    }
    db.shutdown().await?;

    let export = async || {
        let inspector = Inspector::open(killed.path()).await?;
        let count = inspector.records().count("memo", &JsonQuery::all()).await?;
        Result::Ok((count, inspector.check_directory(&["memo"]).await))
    };
    assert!(matches!(export().await?, (30, Ok(()))));

    change_text(&killed.path().join("eventual.journal"), "<memo 25>")?;
    let (count, checked) = export().await?;
    assert_eq!(count, 25);
    assert!(checked.is_err_and(|error| error.to_string().contains("`eventual.journal`")));
    assert_eq!(examine(None, Some(killed.path()), Duration::ZERO).await?.findings[0].fault, Fault::DamagedFile);
    Ok(())
}

/// Regression test: of two values for one write, an audit chose the greater one, and so copied the damage to the intact node.
#[cfg(unix)]
#[tokio::test(flavor = "multi_thread")]
async fn an_audit_spreads_no_damage_and_the_doctor_reports_it() -> Result {
    let root = TempDir::new()?;
    let start = |name| Netabase::<Memo>::start().data_dir(root.path().join(name)).listen("/ip4/127.0.0.1/tcp/0");
    let tuning = Tuning::default().cache_bytes(0).scrub_interval(Duration::from_secs(3));
    let damaged = start("damaged").tuning(tuning).await?;
    let intact = start("intact").join(damaged.invite(Role::Learner).await?).await?;
    damaged.put_records((0..3).map(memo)).await?;
    wait_until(async || matches!(intact.get_record::<Memo>(2).await, Ok(Some(_)))).await;
    change_text(&root.path().join("damaged/eventual.redb"), "<memo 1>")?;
    assert!(damaged.get_record::<Memo>(1).await? != Some(memo(1)));

    for db in [&damaged, &intact] {
        assert_eq!(db.audit().await?.compared.len(), 1);
        assert!(intact.get_record::<Memo>(1).await? == Some(memo(1)));
    }

    wait_until(async || damaged.status().await.is_ok_and(|status| !status.damage.is_empty())).await;
    let invite = intact.shared_invite(Role::Admin, Duration::from_secs(3_600)).await?;
    let findings = examine(Some(&invite), None, Duration::from_secs(10)).await?.findings;
    assert!(findings.iter().any(|finding| finding.fault == Fault::RecordsDiffer), "{findings:?}");
    intact.shutdown().await?;
    Ok(damaged.shutdown().await?)
}
