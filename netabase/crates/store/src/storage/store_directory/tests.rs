//! The directories of all engines that have one.

use bytes::Bytes;
use tempfile::TempDir;

use super::*;
use crate::Error;
use crate::storage::Engine;
use crate::storage::conformance::fixture::{key, mixed, rows, write};

type Open = fn(&Path) -> Result<Box<dyn Engine>, StoreError>;

/// The name of each engine's own files, and a function that opens a store.
const OPENERS: &[(&str, Open)] = &[
    #[cfg(feature = "sled")]
    (SLED, |path| {
        Ok(Box::new(crate::storage::SledEngine::open_directory(path, crate::memory::Budget::default().cache_bytes())?))
    }),
    #[cfg(feature = "fjall")]
    (FJALL, |path| {
        Ok(Box::new(crate::storage::FjallEngine::open_directory(path, crate::memory::Budget::default().cache_bytes())?))
    }),
];

#[test]
fn writes_survive_reopening() {
    for (_, open) in OPENERS {
        let directory = TempDir::new().expect("a temporary directory");
        let path = directory.path().join("store");
        let mut expected = Vec::new();
        for step in 0..8 {
            let engine = open(&path).expect("it opens");
            assert_eq!(rows(&*engine.snapshot().expect("a snapshot"), false), expected);
            write(&*engine, mixed(step), true);
            // Larger than a page of sled: it is stored in its own file.
            let large = (key(1_000), Some(Bytes::from(vec![u8::try_from(step).expect("small"); 700_000])));
            engine.write(&mut std::iter::once(large), true).expect("a write");
            expected = rows(&*engine.snapshot().expect("a snapshot"), false);
        }
    }
}

#[test]
fn a_store_that_is_open_elsewhere_is_reported_as_locked() {
    for (_, open) in OPENERS {
        let directory = TempDir::new().expect("a temporary directory");
        let path = directory.path().join("store");
        let first = open(&path).expect("a new store");
        assert!(matches!(open(&path), Err(StoreError::Locked)));
        // A snapshot also keeps the store open.
        let snapshot = first.snapshot().expect("a snapshot");
        drop(first);
        assert!(matches!(open(&path), Err(StoreError::Locked)));
        drop(snapshot);
        open(&path).expect("it is no longer open");
    }
}

#[test]
fn an_unfinished_database_is_created_again() {
    for (name, open) in OPENERS {
        let directory = TempDir::new().expect("a temporary directory");
        let unfinished = directory.path().join(format!("{name}.unfinished"));
        fs::create_dir(&unfinished).expect("a directory");
        fs::write(directory.path().join(LOCK), "").expect("a file");
        for file in ["db", "version", "0.jnl"] {
            fs::write(unfinished.join(file), [7; 3_000]).expect("a file");
        }
        write(&*open(directory.path()).expect("a new store"), mixed(0), true);
        assert!(!unfinished.exists());
    }
}

#[test]
fn other_files_are_refused_and_not_changed() {
    for (_, open) in OPENERS {
        let directory = TempDir::new().expect("a temporary directory");
        let file = directory.path().join("store.redb");
        fs::write(&file, "a file").expect("a file");
        for path in [file.as_path(), directory.path()] {
            let error = open(path).expect_err("the directory is foreign");
            assert!(matches!(error, StoreError::Foreign(_)), "{error:?}");
            assert!(matches!(error.into_error(), Error::DataDirectory { .. }));
        }
        assert_eq!(fs::read(&file).expect("still there"), b"a file");
        assert_eq!(fs::read_dir(directory.path()).expect("still there").count(), 1);
    }
}

#[test]
fn a_store_of_another_engine_is_refused() {
    for (name, open) in OPENERS {
        for (_, other) in OPENERS.iter().filter(|(other, _)| other != name) {
            let directory = TempDir::new().expect("a temporary directory");
            drop(open(directory.path()).expect("a new store"));
            let before = fs::read_dir(directory.path()).expect("a directory").count();
            assert!(matches!(other(directory.path()), Err(StoreError::Foreign(_))));
            assert_eq!(fs::read_dir(directory.path()).expect("a directory").count(), before);
        }
    }
}
