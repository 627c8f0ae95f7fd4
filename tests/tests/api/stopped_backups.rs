//! The backup of a stopped or killed node has each acknowledged write, or fails. Each test follows the advice of the error.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use netabase::tools::{Inspector, restore, restore_with};
use netabase::{Error, Netabase, Role, Start, StoreKind};
use netabase_tests::{DEADLINE, Memo, Note, NoteV2, Records};
use tempfile::TempDir;

use crate::damage::change_text;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const RECORDS: u64 = 30;
const KINDS: [StoreKind; 4] = [StoreKind::Redb, StoreKind::Fjall, StoreKind::Sled, StoreKind::Memory];
const USE_TYPES: &str = "Inspector::open_as::<YourSchema>(dir).await?.backup(file, |_| ())";
const ACCEPT_LOSS: &str = "call `allow_incomplete_backup` on this inspector";

/// The test that acts as the node in a child process, and the variable with its kind of store.
const CHILD_TEST: &str = "stopped_backups::the_record_types_save_all_writes_without_the_key";
const CHILD_KIND: &str = "NETABASE_KILLED_STORE";

fn note(id: u64) -> Note {
    Note { text: format!("<note {id}>"), ..Note::of(id) }
}

fn memo(id: u64) -> Memo {
    Memo { id, text: format!("<memo {id}>") }
}

fn start(dir: impl AsRef<Path>) -> Start<Records> {
    Netabase::start().data_dir(dir.as_ref()).listen("/ip4/127.0.0.1/tcp/0")
}

async fn write(db: &Netabase<Records>) -> Result {
    for id in 0..RECORDS {
        db.put_record(memo(id)).await?;
        db.put_record(note(id)).await?;
    }
    Ok(())
}

/// Returns the directory of a node whose process has ended right after its last write.
fn killed(kind: StoreKind) -> Result<TempDir> {
    killed_in(TempDir::new()?, kind)
}

fn killed_in(dir: TempDir, kind: StoreKind) -> Result<TempDir> {
    let mut child = Command::new(env::current_exe()?);
    child.args(["--exact", CHILD_TEST]).env(CHILD_KIND, format!("{kind:?}")).current_dir(&dir);
    let output = child.output()?;
    assert!(output.status.success(), "{output:?}");
    Ok(dir)
}

async fn write_and_exit_if_child() -> Result {
    let Ok(name) = env::var(CHILD_KIND) else { return Ok(()) };
    let kind = KINDS.into_iter().find(|kind| format!("{kind:?}") == name).ok_or("an unknown kind")?;
    let db = start(env::current_dir()?).store(kind).await?;
    write(&db).await?;
    std::process::exit(0)
}

fn files(dir: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut found = BTreeMap::new();
    for entry in dir.read_dir()? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(&path)?);
        } else {
            found.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(found)
}

/// Checks that both forms of a backup fail with these words, and leave no file.
async fn assert_refused(inspector: &Inspector, words: &[&str]) -> Result {
    let target = TempDir::new()?;
    let of_file = inspector.backup(target.path().join("backup"), |_| ()).await.err();
    let of_stream = inspector.backup_to(Vec::new(), |_| ()).await.err();
    for error in [of_file, of_stream] {
        let Some(Error::DataDirectory { reason }) = error else { panic!("not refused: {error:?}") };
        assert!(words.iter().all(|word| reason.contains(word)), "{reason}");
    }
    assert!(files(target.path())?.is_empty());
    Ok(())
}

/// Checks that both forms of a backup restore exactly the first notes and memos.
async fn assert_restores(inspector: &Inspector, notes: u64, memos: u64) -> Result {
    let root = TempDir::new()?;
    let [file, of_file, of_stream] = ["backup", "of-file", "of-stream"].map(|name| root.path().join(name));
    inspector.backup(&file, |_| ()).await?;
    restore(&file, &of_file).await?;
    let (_, stream) = inspector.backup_to(Vec::new(), |_| ()).await?;
    restore_with(netabase::Restore::reader(Cursor::new(stream)), &of_stream).await?;

    for dir in [of_file, of_stream] {
        let db = start(dir).await?;
        for id in 0..RECORDS {
            assert_eq!(db.get_record::<Note>(id).await?, (id < notes).then(|| note(id)));
            assert_eq!(db.get_record::<Memo>(id).await?, (id < memos).then(|| memo(id)));
        }
        assert_eq!(db.count(Note::by_writer("writer 0")).await?, notes.div_ceil(16));
        db.shutdown().await?;
    }
    Ok(())
}

/// Regression test: the backup succeeded without the writes of the last minute, and without the key no call could save them.
#[tokio::test]
async fn the_record_types_save_all_writes_without_the_key() -> Result {
    write_and_exit_if_child().await?;
    for kind in KINDS {
        let dir = killed(kind)?;
        fs::remove_file(dir.path().join("identity.key"))?;
        let before = files(dir.path())?;
        match Inspector::open(&dir).await {
            Ok(inspector) => assert_refused(&inspector, &[USE_TYPES]).await?,
            Err(error) => assert!(kind == StoreKind::Memory && error.to_string().contains("open_as"), "{error}"),
        }

        let inspector = Inspector::open_as::<Records>(&dir).await?;
        inspector.catch_up().await?;
        assert_eq!(inspector.overview().await?.findings, []);
        assert_eq!(inspector.verify(|_| ()).await?.findings, []);
        assert_restores(&inspector, RECORDS, RECORDS).await?;
        drop(inspector);
        assert!(files(dir.path())? == before, "{kind:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_start_and_a_shutdown_make_the_backup_complete() -> Result {
    let dir = killed(StoreKind::Redb)?;
    assert_refused(&Inspector::open(&dir).await?, &["Start the node", "use the running node", "`shutdown`"]).await?;
    let db = start(&dir).await?;
    let invite = db.shared_invite(Role::Admin, 10 * DEADLINE).await?;
    let running = Inspector::connect(&invite, DEADLINE).await?;
    assert_restores(&running, RECORDS, RECORDS).await?;
    running.disconnect().await;

    db.shutdown().await?;
    assert_restores(&Inspector::open(&dir).await?, RECORDS, RECORDS).await
}

#[tokio::test]
async fn another_schema_cannot_apply_the_log() -> Result {
    let dir = killed(StoreKind::Redb)?;
    let opened = Inspector::open_as::<Memo>(&dir).await.map(drop);
    assert!(matches!(opened, Err(Error::SchemaMismatch { .. })), "{opened:?}");
    Ok(())
}

#[tokio::test]
async fn damaged_journals_are_named_and_their_valid_writes_are_saved() -> Result {
    let dir = TempDir::new()?;
    start(&dir).await?.shutdown().await?;
    let store = fs::read(dir.path().join("store.redb"))?;
    let dir = killed_in(dir, StoreKind::Redb)?;
    // On a slow machine, the node has flushed between its writes. They must be in the log alone.
    fs::write(dir.path().join("store.redb"), store)?;

    change_text(&dir.path().join("log.journal"), "<note 20>")?;
    change_text(&dir.path().join("eventual.journal"), "<memo 25>")?;
    assert_refused(&Inspector::open(&dir).await?, &[USE_TYPES]).await?;

    let inspector = Inspector::open_as::<Records>(&dir).await?;
    assert_refused(&inspector, &["`log.journal`", "`eventual.journal`", ACCEPT_LOSS]).await?;
    assert_restores(&inspector.allow_incomplete_backup(), 20, 25).await
}

#[tokio::test]
async fn a_missing_file_is_named_and_can_be_put_back() -> Result {
    let dir = killed(StoreKind::Redb)?;
    let moved = dir.path().join("moved");
    for name in ["log.redb", "log.journal", "eventual.redb", "eventual.journal"] {
        fs::rename(dir.path().join(name), &moved)?;
        assert_refused(&Inspector::open_as::<Records>(&dir).await?, &[name, "put the right files back"]).await?;
        fs::rename(&moved, dir.path().join(name))?;
    }
    assert_restores(&Inspector::open_as::<Records>(&dir).await?, RECORDS, RECORDS).await
}

#[tokio::test]
async fn faults_that_cost_no_write_do_not_prevent_a_backup() -> Result {
    let dir = TempDir::new()?;
    let db = start(&dir).await?;
    write(&db).await?;
    db.shutdown().await?;
    let store = fs::read(dir.path().join("store.redb"))?;

    let db = start(&dir).await?;
    db.invite(Role::Voter).await?;
    db.shutdown().await?;
    fs::write(dir.path().join("store.redb"), store)?;
    fs::write(dir.path().join("node.copy"), "damaged")?;
    assert_restores(&Inspector::open(&dir).await?, RECORDS, RECORDS).await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_voters_has_all_writes_across_an_epoch() -> Result {
    let dirs = [TempDir::new()?, TempDir::new()?];
    start(&dirs[0]).await?.shutdown().await?;
    let store = fs::read(dirs[0].path().join("store.redb"))?;

    let first = start(&dirs[0]).await?;
    let second = start(&dirs[1]).join(first.invite(Role::Voter).await?).await?;
    write(&first).await?;
    second.shutdown().await?;
    first.shutdown().await?;

    fs::write(dirs[0].path().join("store.redb"), store)?;
    assert_refused(&Inspector::open(&dirs[0]).await?, &[USE_TYPES]).await?;
    assert_restores(&Inspector::open_as::<Records>(&dirs[0]).await?, RECORDS, RECORDS).await?;

    fs::remove_file(dirs[1].path().join("eventual.redb"))?;
    assert_refused(&Inspector::open_as::<Records>(&dirs[1]).await?, &["Back up another node"]).await
}

#[tokio::test]
async fn a_backup_has_the_version_that_only_the_log_has_activated() -> Result {
    let root = TempDir::new()?;
    let [dir, backup, restored] = ["node", "backup", "restored"].map(|name| root.path().join(name));
    let db = Netabase::<Note>::start().data_dir(&dir).await?;
    db.put_record(note(0)).await?;
    db.shutdown().await?;
    let store = fs::read(dir.join("store.redb"))?;

    let db = Netabase::<NoteV2>::start().data_dir(&dir).await?;
    db.finish_upgrade().await?;
    let new = NoteV2 { bytes: 77, ..note(1).into() };
    db.put_record(new.clone()).await?;
    db.shutdown().await?;
    fs::write(dir.join("store.redb"), store)?;

    assert!(matches!(Inspector::open_as::<Note>(&dir).await, Err(Error::SchemaMismatch { .. })));
    Inspector::open_as::<NoteV2>(&dir).await?.backup(&backup, |_| ()).await?;
    restore(&backup, &restored).await?;
    let db = Netabase::<NoteV2>::start().data_dir(&restored).await?;
    assert_eq!(db.get_record::<NoteV2>(0_u64).await?, Some(note(0).into()));
    assert_eq!(db.get_record::<NoteV2>(1_u64).await?, Some(new));
    Ok(db.shutdown().await?)
}
