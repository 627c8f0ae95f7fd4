//! Tests of what is special about this engine: its tables, its threads, and its damaged files.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use tempfile::TempDir;

use super::*;
use crate::storage::conformance::fixture::{Row, Scratch, files, key, mixed, write};
use crate::storage::{Scrubbed, Store};

pub(in crate::storage) fn scratch() -> Scratch<FjallEngine> {
    Scratch::new(|path| FjallEngine::open_directory(path, crate::memory::Budget::default().cache_bytes()))
}

/// An engine that begins a new memtable after each write. So its rows are in many tables, which its threads merge.
#[derive(Debug)]
pub(in crate::storage) struct Tables(Scratch<FjallEngine>);

impl Tables {
    pub(in crate::storage) fn new() -> Self {
        Tables(scratch())
    }
}

impl Engine for Tables {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        self.0.snapshot()
    }

    fn write(&self, rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>, sync: bool) -> Result<(), StoreError> {
        self.0.write(rows, sync)?;
        self.0.engine.database.rows().rotate_memtable().map(drop).map_err(from_fjall)
    }
}

fn open(path: &Path) -> Result<FjallEngine, StoreError> {
    FjallEngine::open_directory(path, crate::memory::Budget::default().cache_bytes())
}

fn read_all(engine: &dyn Engine) -> Result<Vec<Row>, StoreError> {
    engine.snapshot()?.scan(Bound::Unbounded, Bound::Unbounded, false)?.collect()
}

fn copy(files: &BTreeMap<PathBuf, Vec<u8>>, from: &Path, to: &Path) {
    for (path, content) in files {
        let copy = to.join(path.strip_prefix(from).expect("a file of this directory"));
        fs::create_dir_all(copy.parent().expect("it has one")).expect("a directory");
        fs::write(copy, content).expect("a file");
    }
}

/// The files of an open store are what a killed process leaves.
#[test]
fn a_killed_process_loses_no_write() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("first");
    let engine = open(&path).expect("a new store");
    for step in 0..6 {
        write(&engine, mixed(step), step % 2 == 0);
        if step == 3 {
            engine.database.rows().rotate_memtable_and_wait().expect("the disk works");
        }
        let killed = directory.path().join(step.to_string());
        copy(&files(&path), &path, &killed);
        let expected = read_all(&engine).expect("rows");
        assert_eq!(read_all(&open(&killed).expect("it opens")).expect("rows"), expected);
    }
}

/// The journal still has the first write, which must not hide the later one.
#[test]
fn a_large_write_is_atomic_and_replaces_the_rows_in_the_journal() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("first");
    let engine = open(&path).expect("a new store");
    let after_kill = |name: &str, files: &BTreeMap<PathBuf, Vec<u8>>| {
        copy(files, &path, &directory.path().join(name));
        let snapshot = open(&directory.path().join(name)).and_then(|engine| engine.snapshot()).expect("it opens");
        [1, 2, 3].map(|number| snapshot.get(&key(number)).expect("a row").map(|value| value[0]))
    };
    write(&engine, [(1, Some(1)), (2, Some(1))], false);
    engine.database.rows().rotate_memtable_and_wait().expect("the disk works");
    let before = files(&path);
    let large = |byte| Some(Bytes::from(vec![byte; INGESTED_BYTES_MIN / 2]));
    engine.write(&mut [(key(1), large(7)), (key(2), None), (key(1), large(2))].into_iter(), false).expect("a write");
    assert_eq!(engine.database.rows().table_count(), 2);
    let mut interrupted = files(&path);
    interrupted.extend(before);
    assert_eq!(after_kill("before the list of tables", &interrupted), [Some(1), Some(1), None]);
    write(&engine, [(3, Some(3))], true);
    assert_eq!(after_kill("afterwards", &files(&path)), [Some(2), None, Some(3)]);
}

/// As on a full disk: one of fjall's threads cannot write a table, and stops.
#[test]
fn a_write_fails_after_a_thread_has_failed() {
    let engine = scratch();
    write(&engine, mixed(0), true);
    let tables = engine.engine.database.rows().path().join("tables");
    fs::remove_dir_all(&tables).expect("the tables");
    let deadline = Instant::now() + Duration::from_secs(60);
    let error = loop {
        if let Err(error) = engine.write(&mut std::iter::once((Bytes::from("a"), None)), false) {
            break error;
        }
        assert!(Instant::now() < deadline, "no write has failed");
        engine.engine.database.rows().rotate_memtable().expect("the memtable can be replaced");
    };
    assert!(matches!(error, StoreError::Failed(_)), "{error:?}");
    read_all(&engine).expect("reads continue");
}

/// Inverts bytes in all files, and truncates and removes the files. fjall refuses to open, or silently returns to an
/// earlier write. It never shows a part of a write, and nothing panics.
///
/// Two kinds of bytes are left out. fjall does not protect the sequence numbers in its journal. And it allocates memory for
/// the table of contents at the end of a table before it checks the length, which can abort the process.
#[test]
fn a_damaged_database_is_refused_or_older_and_never_panics() {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("store");
    let journal = path.join("fjall/0.jnl");
    let (mut written, mut batches) = (vec![Vec::new()], Vec::new());
    for step in 0..4 {
        let engine = open(&path).expect("it opens");
        if step > 0 {
            // fjall has removed the unused part of the file.
            batches.push(fs::metadata(&journal).expect("the journal").len() as usize);
        }
        write(&engine, mixed(step), true);
        if step == 1 {
            engine.database.rows().rotate_memtable_and_wait().expect("the disk works");
        }
        written.push(read_all(&engine).expect("rows"));
    }
    drop(open(&path).expect("it opens"));
    let whole = files(&path);
    let is_unprotected = |path: &Path, at: usize, length: usize| {
        let in_batch = batches.iter().filter(|start| **start <= at).max().map_or(at, |start| at - start);
        (path == journal && in_batch < 13)
            || (path.parent().is_some_and(|path| path.ends_with("tables")) && at + 200 > length)
    };
    let (mut refused, mut older, mut same) = (0, 0, 0);
    for (damaged, content) in &whole {
        let places = (0..content.len()).step_by(content.len() / 40 + 1);
        let flips = places.filter(|at| !is_unprotected(damaged, *at, content.len())).map(|at| {
            let mut content = content.clone();
            content[at] ^= 0xff;
            Some(content)
        });
        let cuts = (0..content.len()).step_by(content.len() / 10 + 1).map(|length| Some(content[..length].to_vec()));
        for content in flips.chain(cuts).chain([None]) {
            let (length, directory) = (content.as_ref().map(Vec::len), TempDir::new().expect("a temporary directory"));
            copy(&whole, &path, directory.path());
            let damaged = directory.path().join(damaged.strip_prefix(&path).expect("a file of the store"));
            match content {
                Some(content) => fs::write(&damaged, content).expect("a file"),
                None => fs::remove_file(&damaged).expect("a file"),
            }
            match open(directory.path()).and_then(|engine| read_all(&engine)) {
                Ok(found) => {
                    assert!(written.contains(&found), "{damaged:?} {length:?}: {} rows, as of no write", found.len());
                    if found == written[4] { same += 1 } else { older += 1 }
                }
                Err(_) => refused += 1,
            }
        }
    }
    println!("{refused} refused, {older} older, {same} unharmed");
    assert!(refused > 20 && older > 0);
}

/// Regression test: the check in the background read cached blocks, so the damage showed only at the next start.
#[test]
fn a_changed_or_deleted_table_is_found_although_its_rows_are_cached() {
    use ::fjall::AbstractTree;

    let directory = TempDir::new().unwrap();
    let engine = Arc::new(open(directory.path()).unwrap());
    let store = Store::open(engine.clone()).unwrap();
    // One table comes from the memtable, and one from this large write. The checksum of the rows does not cover its key.
    engine.write(&mut [(Bytes::from("z"), Some(vec![7; INGESTED_BYTES_MIN].into()))].into_iter(), true).unwrap();
    let scrubbed = store.scrubbed().upgrade().unwrap();
    let pass = || {
        while scrubbed.step(u64::MAX)? == Scrubbed::Partly {}
        Ok::<(), StoreError>(())
    };
    pass().unwrap();

    // Afterwards, no thread of fjall replaces a table.
    engine.database.rows().major_compact().unwrap();
    pass().unwrap();
    let table = engine.database.rows().tree.current_version().iter_tables().next().unwrap().path.to_path_buf();
    let mut bytes = fs::read(&table).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&table, bytes).unwrap();
    assert!(matches!(pass(), Err(StoreError::Damaged(_))));
    fs::remove_file(&table).unwrap();
    assert!(matches!(pass(), Err(StoreError::Damaged(_))));

    // A node removes a replaced store like this.
    fs::remove_file(directory.path().join("lock")).unwrap();
    pass().unwrap();
}
