//! A `Store` on sled after a kill or a power cut.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use netabase::StoreKind;
use netabase::prelude::*;
use netabase::store::Store;
use netabase_tests::Note;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn open(path: &Path) -> netabase::Result<Store<Note>> {
    Store::open(path, StoreKind::Sled)
}

/// sled keeps the page of the first note in a blob.
fn write_all(path: &Path, letter: &str) -> netabase::Result<()> {
    let note = |id| Note { text: letter.repeat(if id == 0 { 200_000 } else { 10 }), ..Note::of(id) };
    open(path)?.transaction(|tx| (0..40).try_for_each(|id| tx.put_record(note(id))))
}

fn blobs(path: &Path) -> Result<BTreeSet<PathBuf>> {
    Ok(path.join("rows/blobs").read_dir()?.flatten().map(|file| file.path()).collect())
}

/// Regression test: sled took the unfinished file for its newest snapshot, and each later open reported damage.
#[test]
fn it_opens_after_a_kill_during_an_open() -> Result {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("notes");
    write_all(&path, "a")?;
    fs::remove_file(path.join("closed"))?;
    fs::write(path.join("rows/snap.0000000001000000.generating"), "")?;

    assert_eq!(open(&path)?.count(Note::all())?, 40);
    Ok(())
}

/// Regression test: sled skipped a blob that had not reached the disk, and opened with the rest of that transaction.
#[test]
fn a_part_of_a_transaction_is_reported_at_each_open() -> Result {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("notes");
    write_all(&path, "a")?;
    let synced = blobs(&path)?;
    write_all(&path, "b")?;
    blobs(&path)?.difference(&synced).try_for_each(fs::remove_file)?;

    for _ in 0..2 {
        let error = open(&path).expect_err("it is damaged").to_string();
        assert!(error.contains("damaged"), "{error}");
    }
    Ok(())
}
