//! Encrypted files and backups.

mod backups;
mod conversions;
mod keys;
#[cfg(target_os = "linux")]
mod markers;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use netabase::encryption::{BackupEncryption, BackupIdentity, EncryptionKey};
use netabase::store::{Store, StoreOptions};
use netabase::{Error, KeyProblem, Netabase, Record as _, Start};
use netabase_tests::{Memo, Note, Records};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const MARKER: &str = "a secret of a user";
/// Enough for the eventually consistent records to use their journal.
const RECORDS: u64 = 12;

const RECIPIENT: &str = "age18xe9acv94f3wpfqgw8nz99e7kdxxjg9yf7kn82hpydcqjhfy33rsp636s7";
const IDENTITY: &str = "AGE-SECRET-KEY-1A8W4MA0SYDZEPTJJHR63HUQXT0V0L04S6M40496JN9LKNLMF7XHQYDACW2";

fn key(byte: u8) -> EncryptionKey {
    EncryptionKey::from([byte; 32])
}

fn recipients() -> Result<BackupEncryption> {
    Ok(BackupEncryption::recipients([RECIPIENT])?)
}

fn identity() -> Result<BackupIdentity> {
    Ok(IDENTITY.parse()?)
}

fn note(id: u64) -> Note {
    Note { id, writer: MARKER.into(), text: MARKER.into() }
}

fn memo(id: u64) -> Memo {
    Memo { id, text: MARKER.into() }
}

fn start(dir: impl AsRef<Path>) -> Start<Records> {
    Netabase::start().data_dir(dir.as_ref()).listen("/ip4/127.0.0.1/tcp/0")
}

fn store_with(key: impl Into<EncryptionKey>) -> StoreOptions<Note> {
    Store::options().encryption_key(key)
}

async fn write(db: &Netabase<Records>) -> Result {
    for id in 0..RECORDS {
        db.put_record(memo(id)).await?;
        db.put_record(note(id)).await?;
    }
    Ok(())
}

/// Starts a node, compares its records with those of [`write`], and stops it.
async fn check(start: Start<Records>) -> Result {
    let db = start.await?;
    assert_eq!(db.query(Note::by_writer(MARKER)).await?, Vec::from_iter((0..RECORDS).map(note)));
    assert_eq!(db.query(Memo::all()).await?, Vec::from_iter((0..RECORDS).map(memo)));
    assert_eq!(db.status().await?.damage, [""; 0]);
    Ok(db.shutdown().await?)
}

/// Fills `dir` with the files that a node has right after its last write, so that both journals matter.
async fn leave_killed_node(dir: &Path, with_key: Option<EncryptionKey>) -> Result {
    let running = tempfile::tempdir()?;
    let db = with_key.into_iter().fold(start(&running), Start::encryption_key).await?;
    write(&db).await?;

    // A flush may run in the background, so the copy counts only if nothing has changed meanwhile.
    let mut copied = files(running.path())?;
    loop {
        let again = files(running.path())?;
        if std::mem::replace(&mut copied, again) == copied {
            break;
        }
    }
    fs::create_dir(dir)?;
    for name in copied.keys() {
        // This also copies the mode.
        fs::copy(running.path().join(name), dir.join(name))?;
        fs::write(dir.join(name), &copied[name])?;
    }
    Ok(db.shutdown().await?)
}

/// Returns the contents of the files of a directory by their names, without the large reserve file.
fn files(dir: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut found = BTreeMap::new();
    for entry in dir.read_dir()? {
        let entry = entry?;
        if entry.file_name() != "reserve" && entry.path().is_file() {
            found.insert(entry.file_name().into(), fs::read(entry.path())?);
        }
    }
    Ok(found)
}

fn has_marker(bytes: &[u8]) -> bool {
    memchr::memmem::find(bytes, MARKER.as_bytes()).is_some()
}

fn problem_of<T>(result: netabase::Result<T>) -> KeyProblem {
    match result.map(drop) {
        Err(Error::EncryptionKey { problem, .. }) => problem,
        other => panic!("not about the key: {other:?}"),
    }
}

fn message_of<T>(result: netabase::Result<T>) -> String {
    result.map(drop).expect_err("the call is refused").to_string()
}
