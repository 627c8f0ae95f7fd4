//! Continuous backups to a folder, and restores from there. The simulation `backups` has the failing uploads, and `processes` a real bucket.

mod damage;
mod history;
mod numbers;
mod outages;
mod successors;

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use netabase::encryption::{BackupEncryption, BackupIdentity};
use netabase::prelude::*;
use netabase::{BackupStatus, Migrations, NetworkKey, Restore, Restored, Schema, Start, Text, Tuning, tools};
use netabase_tests::{Memo, Note, NoteV2, Records, wait_until};
use serde::{Deserialize, Serialize};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const HOUR: Duration = Duration::from_secs(3_600);
const DELAY: Duration = Duration::from_millis(50);
/// Recipients, each with its identity.
const KEYS: [(&str, &str); 2] = [
    (
        "age18xe9acv94f3wpfqgw8nz99e7kdxxjg9yf7kn82hpydcqjhfy33rsp636s7",
        "AGE-SECRET-KEY-1A8W4MA0SYDZEPTJJHR63HUQXT0V0L04S6M40496JN9LKNLMF7XHQYDACW2",
    ),
    (
        "age1jzdn9g6asd4pepy782gpx57rkh4wxq6vedjx4dkr8m2da95dddxqxvat97",
        "AGE-SECRET-KEY-1PM4GTFWT4CDQVN43L4HXUV4WE4YYFRPNDLJJPGMNWNS2E5JJYX3S2UX6H4",
    ),
];

/// The directories of some nodes, and one folder for their backups.
struct Site(tempfile::TempDir);

impl Site {
    fn new() -> Result<Self> {
        let site = Site(tempfile::tempdir()?);
        fs::create_dir(site.folder())?;
        Ok(site)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn folder(&self) -> PathBuf {
        self.path("backups")
    }

    fn start<S: Schema>(&self, node: &str) -> Start<S> {
        let start = Netabase::start().data_dir(self.path(node)).tuning(Tuning::default().backup_delay(DELAY));
        start.backups(self.folder(), HOUR, 2).continuous_backup()
    }

    fn files(&self, extension: &str) -> Result<Vec<PathBuf>> {
        let mut files = Vec::from_iter(self.folder().read_dir()?.flatten().map(|file| file.path()));
        files.retain(|file| file.extension() == Some(extension.as_ref()));
        files.sort();
        Ok(files)
    }

    fn newest(&self) -> Restore {
        Restore::scheduled(self.folder())
    }

    /// Restores without the record types, and starts a node without backups.
    async fn restore<S: Schema>(&self, backup: Restore) -> Result<(Netabase<S>, Restored)> {
        let dir = tempfile::tempdir_in(self.0.path())?.keep();
        let restored = tools::restore_with(backup, &dir).await?;
        Ok((Netabase::start().data_dir(dir).await?, restored))
    }

    async fn restored_notes(&self, backup: Restore) -> Result<(Vec<Note>, Restored)> {
        let (db, restored) = self.restore::<Note>(backup).await?;
        let notes = db.query(Note::all()).await?;
        db.shutdown().await?;
        Ok((notes, restored))
    }
}

async fn backups<S: Schema>(db: &Netabase<S>) -> BackupStatus {
    db.status().await.ok().and_then(|status| status.backups).expect("the node runs, and has backups")
}

async fn saved<S: Schema>(db: &Netabase<S>) {
    wait_until(async || backups(db).await.continuous.is_some_and(|continuous| continuous.lag.is_zero())).await;
}

/// Returns a time after all saved writes, and before any later one.
async fn mark<S: Schema>(db: &Netabase<S>, site: &Site) -> Result<SystemTime> {
    saved(db).await;
    let all = tools::list_backups(site.folder()).await?;
    let end = all.iter().flat_map(|series| &series.spans).map(|span| span.last).max().ok_or("no backup")?;
    wait_until(async || netabase::testing::now() > end).await;
    Ok(end)
}

fn notes(count: u64) -> Vec<Note> {
    (0..count).map(Note::of).collect()
}

#[tokio::test]
async fn a_restore_has_both_kinds_of_records_and_says_what_it_has() -> Result {
    let site = Site::new()?;
    let db = site.start::<Records>("node").await?;
    saved(&db).await;
    db.put_records(notes(5)).await?;
    db.put_records((0..3).map(|id| Memo { id, text: "memo".into() })).await?;
    saved(&db).await;
    db.remove_record::<Memo>(0).await?;
    let round = db.remove_record::<Note>(4).await?.round();
    saved(&db).await;
    assert!(backups(&db).await.continuous.and_then(|continuous| continuous.round) >= round);
    assert_eq!(site.files("backup")?.len(), 1);

    let (restored, report) = site.restore::<Records>(site.newest()).await?;
    assert_eq!(restored.content_hash().await?, db.content_hash().await?);
    assert_eq!(restored.query(Note::all()).await?, notes(4));
    assert_eq!(Vec::from_iter(report.records), [("memo".to_owned(), 2), ("note".to_owned(), 4)]);
    assert!(Some(report.round) >= round && report.time.is_some() && report.warnings.is_empty());

    // Its history begins with its own writes.
    let mut changes = restored.watch(Note::all()).await?;
    restored.put_record(Note::of(9)).await?;
    netabase_tests::next_change(&mut changes).await?;
    Ok(())
}

#[tokio::test]
async fn each_time_before_a_mistake_restores_across_a_restart_a_migration_and_a_new_key() -> Result {
    let site = Site::new()?;
    let encrypted = |key: usize| BackupEncryption::recipients([KEYS[key].0]);
    let at = |time, key: usize| {
        KEYS[key].1.parse::<BackupIdentity>().map(|key| site.newest().before(time).backup_identity(key))
    };
    let spoiled = |id| Note { text: "mistake".into(), ..Note::of(id) };

    let mut marks = Vec::new();
    for (run, key) in [(1, 0), (2, 0), (3, 1)] {
        let db = site.start::<Note>("node").backup_encryption(encrypted(key)?).await?;
        saved(&db).await;
        db.put_records(notes(run)).await?;
        marks.push((mark(&db, &site).await?, run, key));
        db.put_records((0..run).map(spoiled)).await?;
        db.shutdown().await?;
        assert_eq!(site.files("backup")?.len(), 1 + key, "only new recipients need a full backup");
    }

    let repair = Migrations::new()
        .for_each("repair", |tx, note: NoteV2| tx.put_record(NoteV2 { text: "repaired".into(), ..note }).map(drop));
    let db = site.start::<NoteV2>("node").backup_encryption(encrypted(1)?).migrations(repair).await?;
    db.wait_for_migrations().await?;
    let migrated = db.query(NoteV2::all()).await?;
    let after_migration = mark(&db, &site).await?;
    db.remove_records(NoteV2::all()).await?;
    db.shutdown().await?;

    for (time, run, key) in marks {
        assert_eq!(site.restored_notes(at(time, key)?).await?.0, notes(run), "run {run}");
    }
    let (restored, _) = site.restore::<NoteV2>(at(after_migration, 1)?).await?;
    assert_eq!(restored.query(NoteV2::all()).await?, migrated);

    // The old identity must not silently give an old state.
    let refused = tools::restore_with(at(after_migration, 0)?, site.path("refused")).await;
    assert!(matches!(refused, Err(Error::EncryptionKey { .. })), "{refused:?}");
    Ok(())
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Page {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    body: Text,
}

#[tokio::test]
async fn a_private_node_with_long_texts_restores_itself() -> Result {
    let site = Site::new()?;
    let key = NetworkKey::generate()?;
    let start = || site.start::<Page>("node").private_network(key.clone()).restore_if_empty();

    let mut expected = "word ".repeat(1_000);
    let db = start().await?;
    db.put_record(Page { id: 1, body: expected.as_str().into() }).await?;
    db.shutdown().await?;
    for word in ["one", "two"] {
        fs::remove_dir_all(site.path("node"))?;
        let db = start().await?;
        saved(&db).await;
        let page = db.get_record::<Page>(1).await?.ok_or("the page is lost")?;
        assert_eq!(page.body.to_string(), expected);

        expected += word;
        db.update_record::<Page>(1, move |page| page.body.push_str(word)).await?;
        db.shutdown().await?;
    }
    fs::remove_dir_all(site.path("node"))?;
    assert_eq!(start().await?.get_record::<Page>(1).await?.map(|page| page.body.to_string()), Some(expected));
    Ok(())
}

#[tokio::test]
async fn options_that_cannot_take_effect_are_refused() -> Result {
    let site = Site::new()?;
    let plain = || Netabase::<Note>::start().data_dir(site.path("node"));
    let restoring = || site.start::<Note>("node").restore_if_empty();
    let encrypted = BackupEncryption::recipients([KEYS[0].0])?;
    let peer = format!("/ip4/127.0.0.1/tcp/1/p2p/{}", netabase::Identity::generate().peer_id());
    let setting = |place: &str, name: &str| netabase::BackupPlace::from(place).setting(name, "secret");

    for (start, expected) in [
        (plain().continuous_backup(), "continuous_backup"),
        (plain().restore_if_empty(), "restore_if_empty"),
        (plain().backups("gs://bucket", HOUR, 1), "backups"),
        (plain().backups("s3://key:secret@bucket", HOUR, 1), "backups"),
        (plain().backups(setting("s3://bucket", "AWS_REGOIN"), HOUR, 1), "backups"),
        (plain().backups(setting("folder", "AWS_REGION"), HOUR, 1), "backups"),
        (site.start("node").backup_identity(KEYS[0].1.parse()?), "backup_identity"),
        (plain().backups(site.folder(), HOUR, 1).restore_if_empty(), "restore_if_empty"),
        (plain().backups("s3:/bucket", HOUR, 1), "backups"),
        (restoring().peers([peer]), "restore_if_empty"),
        (restoring().store(StoreKind::Memory), "restore_if_empty"),
        (restoring().backup_encryption(encrypted.clone()), "restore_if_empty"),
        (restoring().backup_encryption(encrypted).backup_identity(KEYS[1].1.parse()?), "restore_if_empty"),
    ] {
        let Err(Error::Configuration { option, reason }) = start.await else { panic!("{expected} is accepted") };
        assert!(option == expected && !reason.contains("secret") && !site.path("node").exists(), "{option}: {reason}");
    }

    let file = Restore::file(site.path("file")).before(SystemTime::UNIX_EPOCH);
    assert!(matches!(tools::restore_with(file, site.path("node")).await, Err(Error::InvalidCall { .. })));
    Ok(())
}

/// The recipe of the guide: the peers would undo a restore, so the old records are written again at a running node.
#[tokio::test]
async fn a_mistake_in_a_private_network_is_undone_with_a_restored_node_without_peers() -> Result {
    let site = Site::new()?;
    let key = NetworkKey::generate()?;
    let memo = |text: &str| Memo { id: 1, text: text.into() };
    let running = site.start::<Memo>("node").private_network(key.clone()).await?;
    running.put_record(memo("right")).await?;
    saved(&running).await;
    let mistake = mark(&running, &site).await?;
    running.put_record(memo("wrong")).await?;
    saved(&running).await;

    tools::restore_with(site.newest().before(mistake), site.path("earlier")).await?;
    let earlier = Netabase::<Memo>::start().data_dir(site.path("earlier")).private_network(key).await?;
    running.put_records(earlier.query(Memo::all()).await?).await?;
    assert_eq!(running.query(Memo::all()).await?, [memo("right")]);
    Ok(())
}
