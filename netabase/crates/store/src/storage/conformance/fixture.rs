//! Rows with numbers as keys, for the tests of all engines.

use std::ops::Bound;
#[cfg(any(feature = "fjall", feature = "sled"))]
use std::{collections::BTreeMap, path::Path, path::PathBuf, sync::Arc};

use bytes::Bytes;
#[cfg(any(feature = "fjall", feature = "sled"))]
use tempfile::TempDir;

#[cfg(any(feature = "fjall", feature = "sled"))]
use crate::storage::StoreError;
use crate::storage::{Engine, Snapshot};

pub(in crate::storage) type Row = (Bytes, Bytes);

pub(in crate::storage) fn key(number: u16) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

pub(in crate::storage) fn write(engine: &dyn Engine, rows: impl IntoIterator<Item = (u16, Option<u8>)>, sync: bool) {
    let mut rows =
        rows.into_iter().map(|(number, value)| (key(number), value.map(|value| Bytes::from(vec![value; 40]))));
    engine.write(&mut rows, sync).expect("the engine takes the rows");
}

pub(in crate::storage) fn rows(snapshot: &dyn Snapshot, reverse: bool) -> Vec<Row> {
    let rows = snapshot.scan(Bound::Unbounded, Bound::Unbounded, reverse).expect("a scan");
    rows.collect::<Result<_, _>>().expect("rows")
}

/// Changes, removes and adds rows everywhere, differently for each `step`.
pub(in crate::storage) fn mixed(step: u16) -> impl Iterator<Item = (u16, Option<u8>)> {
    (0..600_u16).filter(move |number| (number * 7 + step).is_multiple_of(3)).map(move |number| {
        let value = u8::try_from((number + step) % 251).expect("below 251");
        (number, (!(number + step).is_multiple_of(4)).then_some(value))
    })
}

/// An engine in its own temporary directory.
#[cfg(any(feature = "fjall", feature = "sled"))]
#[derive(Debug)]
pub(in crate::storage) struct Scratch<E> {
    pub(in crate::storage) engine: E,
    _directory: TempDir,
}

#[cfg(any(feature = "fjall", feature = "sled"))]
impl<E> Scratch<E> {
    pub(in crate::storage) fn new(open: impl FnOnce(&Path) -> Result<E, StoreError>) -> Self {
        let directory = TempDir::new().expect("a temporary directory");
        Scratch { engine: open(&directory.path().join("store")).expect("a new store"), _directory: directory }
    }
}

#[cfg(any(feature = "fjall", feature = "sled"))]
impl<E: Engine> Engine for Scratch<E> {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        self.engine.snapshot()
    }

    fn write(&self, rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>, sync: bool) -> Result<(), StoreError> {
        self.engine.write(rows, sync)
    }
}

/// Returns the contents of all files in a directory and those below it.
#[cfg(any(feature = "fjall", feature = "sled"))]
pub(in crate::storage) fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = std::fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path());
    let (directories, files): (Vec<_>, Vec<_>) = entries.partition(|path| path.is_dir());
    let files = files.into_iter().map(|path| (path.clone(), std::fs::read(path).expect("a file")));
    files.chain(directories.iter().flat_map(|directory| self::files(directory))).collect()
}
