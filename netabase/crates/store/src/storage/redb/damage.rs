//! The errors that a damaged directory, file or disk causes.

use std::fs;
use std::io;
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};

use redb::backends::InMemoryBackend;
use tempfile::TempDir;

use super::*;
use crate::Error;
use crate::sealing::Encryption;

fn scratch() -> (TempDir, PathBuf) {
    let directory = TempDir::new().expect("a temporary directory");
    let path = directory.path().join("store.redb");
    (directory, path)
}

fn fill(engine: &RedbEngine) {
    let mut rows = (0..2_000_u32).map(|n| (Bytes::copy_from_slice(&n.to_be_bytes()), Some(Bytes::from(vec![7; 64]))));
    engine.write(&mut rows, true).expect("a write");
}

#[test]
fn a_store_that_is_open_elsewhere_is_reported_as_locked() {
    let (_directory, path) = scratch();
    let _open = RedbEngine::open_file(&path, &crate::memory::Memory::default(), &Encryption::OFF).expect("a new file");
    let error = RedbEngine::open_file(&path, &crate::memory::Memory::default(), &Encryption::OFF)
        .expect_err("the file is locked");
    assert!(matches!(error, StoreError::Locked), "{error:?}");
    let Error::DataDirectory { reason } = error.into_error() else { panic!("not about the directory") };
    assert!(reason.contains("another process") && reason.contains("has this directory open"), "{reason}");
}

/// redb writes its magic number last. Once it refused, forever, the file of a process that was killed while creating
/// it.
#[test]
fn an_unfinished_database_is_created_again() {
    let (_directory, path) = scratch();
    fs::write(unfinished_path(&path), vec![0; 10_000]).expect("a file");
    fill(&RedbEngine::open_file(&path, &crate::memory::Memory::default(), &Encryption::OFF).expect("a new file"));
    assert!(!unfinished_path(&path).exists());
    let engine =
        RedbEngine::open_file(&path, &crate::memory::Memory::default(), &Encryption::OFF).expect("the same file");
    let row = engine.snapshot().expect("a snapshot").get(&7_u32.to_be_bytes()).expect("a get");
    assert_eq!(row, Some(Bytes::from(vec![7; 64])));
}

/// Two processes start in one new directory: the second finds the first one's file and leaves it alone.
#[test]
fn a_store_being_created_elsewhere_is_locked() {
    let (_directory, path) = scratch();
    let making = File::create(unfinished_path(&path)).expect("a file");
    making.lock().expect("no other process has the file open");
    assert!(matches!(
        RedbEngine::open_file(&path, &crate::memory::Memory::default(), &Encryption::OFF),
        Err(StoreError::Locked)
    ));
}

#[test]
fn a_foreign_file_is_refused_and_not_changed() {
    let (_directory, path) = scratch();
    fs::write(&path, "not a database, but longer than a magic number").expect("a file");
    let error = RedbEngine::open_file(&path, &crate::memory::Memory::default(), &Encryption::OFF)
        .expect_err("the file is foreign");
    assert!(matches!(error, StoreError::Foreign(_)), "{error:?}");
    assert!(matches!(error.into_error(), Error::DataDirectory { .. }));
    assert_eq!(fs::read(&path).expect("still there").len(), 46, "a foreign file must not be touched");
}

#[test]
fn a_redb_file_of_another_program_is_refused() {
    let (_directory, path) = scratch();
    let database = Database::create(&path).expect("a file");
    let writing = database.begin_write().expect("a transaction");
    writing.open_table(redb::TableDefinition::<u64, u64>::new("theirs")).expect("a table");
    writing.commit().expect("a commit");
    drop(database);
    let error = RedbEngine::open_file(&path, &crate::memory::Memory::default(), &Encryption::OFF)
        .expect_err("the file is foreign");
    assert!(matches!(error, StoreError::Foreign(_)), "{error:?}");
}

/// Inverts every byte of the header and samples of the rest, and truncates the file at many lengths. Some of these
/// cases make redb panic, in its own checks or with an index out of bounds.
#[test]
fn a_damaged_file_never_panics() {
    let (_directory, path) = scratch();
    fill(&RedbEngine::open_file(&path, &crate::memory::Memory::default(), &Encryption::OFF).expect("a new file"));
    let whole = fs::read(&path).expect("the file");
    let flips = (0..512).chain((512..whole.len()).step_by(1_543));
    let cuts = (0..whole.len()).step_by(whole.len() / 40);
    let flipped = flips.map(|at| {
        let mut file = whole.clone();
        file[at] ^= 0xff;
        file
    });
    let (mut refused, mut opened) = (0, 0);
    for file in flipped.chain(cuts.map(|length| whole[..length].to_vec())) {
        let backend = InMemoryBackend::new();
        backend.set_len(file.len() as u64).expect("memory");
        backend.write(0, &file).expect("memory");
        match read_all(backend) {
            Ok(_) => opened += 1,
            Err(_) => refused += 1,
        }
    }
    assert!(refused > 20 && opened > 20, "{refused} refused, {opened} opened");
}

fn read_all(backend: InMemoryBackend) -> Result<usize, StoreError> {
    let engine = RedbEngine::open_backend(backend, &Encryption::OFF)?;
    let snapshot = engine.snapshot()?;
    let mut rows = 0;
    for row in snapshot.scan(Bound::Unbounded, Bound::Unbounded, false)? {
        row?;
        rows += 1;
    }
    Ok(rows)
}

/// A disk that fills up.
#[derive(Debug)]
struct FullDisk {
    file: InMemoryBackend,
    writes_left: AtomicU64,
}

impl StorageBackend for FullDisk {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read(offset, out)
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let left = self.writes_left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        left.map_err(|_| io::Error::from(io::ErrorKind::StorageFull))?;
        self.file.write(offset, data)
    }
}

#[test]
fn a_full_disk_is_reported_and_earlier_rows_stay_readable() {
    let disk = FullDisk { file: InMemoryBackend::new(), writes_left: AtomicU64::new(500) };
    let engine = RedbEngine::open_backend(disk, &Encryption::OFF).expect("room enough");
    let write = |key: u32| {
        let row = (Bytes::copy_from_slice(&key.to_be_bytes()), Some(Bytes::from(vec![1; 500])));
        engine.write(&mut std::iter::once(row), true)
    };
    let written = (0..).take_while(|key| write(*key).is_ok()).count();
    assert!(written > 3, "{written}");
    let error = write(u32::MAX).expect_err("redb takes no more after a failed write");
    assert!(matches!(error.into_error(), Error::Storage { .. }));
    let snapshot = engine.snapshot().expect("reads still work");
    let rows = snapshot.scan(Bound::Unbounded, Bound::Unbounded, false).expect("a scan");
    assert_eq!(rows.filter(Result::is_ok).count(), written);
}

#[test]
fn the_advice_matches_the_error() {
    let says = |kind: io::ErrorKind, advice: &str| {
        let Error::Storage { reason, source } = from_redb(redb::Error::Io(kind.into())).into_error() else {
            panic!("not a storage error")
        };
        assert!(reason.contains(advice) && source.is_some(), "{reason}");
    };
    says(io::ErrorKind::StorageFull, "free some space");
    says(io::ErrorKind::PermissionDenied, "owner and the mode");
    says(io::ErrorKind::Other, "check it and the system log");
    let error = from_redb(redb::Error::Corrupted("a page".into())).into_error();
    assert!(error.to_string().contains("restore a backup"), "{error}");
}
