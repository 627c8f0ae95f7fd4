//! Tests of what is special about this engine: its undo rows, and its damaged files.

use tempfile::TempDir;

use super::*;
use crate::storage::conformance::fixture::{Row, Scratch, files, key, mixed, rows, write};
use crate::storage::layout::ROWS_TABLE;

pub(in crate::storage) fn scratch() -> Scratch<SledEngine> {
    Scratch::new(|path| SledEngine::open_directory(path, crate::memory::Budget::default().cache_bytes()))
}

fn open(directory: &TempDir) -> Result<SledEngine, StoreError> {
    SledEngine::open_directory(&directory.path().join("store.sled"), crate::memory::Budget::default().cache_bytes())
}

/// The undo rows of a write are freed with the last snapshot from before the write.
#[test]
fn undo_rows_live_as_long_as_a_snapshot_needs_them() {
    let engine = scratch();
    let old = engine.snapshot().expect("a snapshot");
    let revision = Arc::downgrade(&engine.engine.now());
    for turn in 0..20_000 {
        write(&engine, [(turn % 10, Some(1))], false);
    }
    assert!(revision.upgrade().is_some_and(|revision| revision.get(&key(0)) == Some(&None)));
    assert_eq!(rows(&*old, false), []);
    // Frees twenty thousand linked revisions.
    drop(old);
    assert!(revision.upgrade().is_none());
}

/// sled treats an unreadable file as an empty one.
#[test]
fn a_database_that_lost_its_tree_is_reported_as_damaged() {
    let directory = TempDir::new().expect("a temporary directory");
    write(&open(&directory).expect("a new store"), mixed(0), true);
    let rows = directory.path().join("store.sled/rows");
    std::fs::write(rows.join("db"), "").expect("a file");
    for entry in std::fs::read_dir(&rows).expect("a directory") {
        let entry = entry.expect("an entry");
        if entry.file_name().to_string_lossy().starts_with("snap.") {
            std::fs::remove_file(entry.path()).expect("a snapshot of sled's");
        }
    }
    let error = open(&directory).expect_err("its rows are gone");
    assert!(matches!(&error, StoreError::Damaged(what) if what.contains(ROWS_TABLE)), "{error:?}");
}

/// Inverts bytes and truncates the files at many positions. sled refuses to open, or silently returns to an earlier
/// write. It never shows a part of a write, and nothing panics.
#[test]
fn a_damaged_database_is_refused_or_older_and_never_panics() {
    let directory = TempDir::new().expect("a temporary directory");
    let mut written = vec![Vec::new()];
    for step in 0..3 {
        let engine = open(&directory).expect("it opens");
        write(&engine, mixed(step), true);
        written.push(rows(&*engine.snapshot().expect("a snapshot"), false));
    }
    let folder = directory.path().join("store.sled/rows");
    let whole = files(&folder);
    let log = folder.join("db");
    let used = whole[&log].iter().rposition(|byte| *byte != 0).expect("it has rows");
    let flips = (0..used).step_by(used / 60 + 1).map(|at| {
        let mut file = whole[&log].clone();
        file[at] ^= 0xff;
        file
    });
    let cuts = (0..used).step_by(used / 20 + 1).map(|length| whole[&log][..length].to_vec());
    let (mut refused, mut older) = (0, 0);
    for damaged in flips.chain(cuts) {
        for path in files(&folder).keys() {
            std::fs::remove_file(path).expect("a file");
        }
        for (path, content) in &whole {
            std::fs::write(path, content).expect("a file");
        }
        std::fs::write(&log, damaged).expect("a file");
        let found: Result<Vec<Row>, _> = open(&directory).and_then(|engine| {
            let snapshot = engine.snapshot()?;
            snapshot.scan(Bound::Unbounded, Bound::Unbounded, false)?.collect()
        });
        match found {
            Ok(found) => {
                assert!(written.contains(&found), "{} rows, as of no write", found.len());
                older += usize::from(found != written[3]);
            }
            Err(_) => refused += 1,
        }
    }
    println!("{refused} refused, {older} older");
    assert!(refused + older > 0);
}
