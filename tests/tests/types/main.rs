//! Structs as programs have them: each one is stored and read right, or refused with a remedy.
//!
//! These tests declare hundreds of record types. They have their own executable, so that an edit of `api` does not compile them.

mod changes;
mod embedded;
mod hidden;
mod hints;
mod key_types;
mod matrix;
mod old_edits;
mod pairs;
mod random_schemas;
mod releases;
mod retyped;
#[path = "../api/select.rs"]
mod select;
mod untraced;
mod usual_types;
mod wide;

use std::path::PathBuf;

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{RecordOf, Result, Schema};
use netabase_tests::plain;
use serde::{Deserialize, Serialize};

/// Declares record types.
macro_rules! records {
    ($($item:item)*) => { $(
        #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize, netabase::NetabaseSchema)]
        $item
    )* };
}
use records;

/// Accepts none of the values with which Netabase traces a type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Sku(String);

impl TryFrom<String> for Sku {
    type Error = &'static str;

    fn try_from(text: String) -> std::result::Result<Sku, &'static str> {
        if text.starts_with("SKU-") { Ok(Sku(text)) } else { Err("not an article number") }
    }
}

impl From<Sku> for String {
    fn from(sku: Sku) -> String {
        sku.0
    }
}

fn sku() -> Sku {
    Sku("SKU-7".to_owned())
}

/// The file of a `Store`, which one program after the other opens.
struct StoreFile {
    path: PathBuf,
    _directory: tempfile::TempDir,
}

impl StoreFile {
    fn new() -> StoreFile {
        let directory = tempfile::tempdir().expect("a directory");
        StoreFile { path: directory.path().join("store.redb"), _directory: directory }
    }

    fn with<R: Schema + RecordOf<R>>(records: impl IntoIterator<Item = R>) -> Result<StoreFile> {
        let file = StoreFile::new();
        let store = file.open::<R>()?;
        records.into_iter().try_for_each(|record| store.put_record(record).map(drop))?;
        Ok(file)
    }

    fn open<S: Schema>(&self) -> Result<Store<S>> {
        Store::open(&self.path, StoreKind::Redb)
    }

    fn read<R: Schema + RecordOf<R>>(&self) -> Result<Vec<R>> {
        self.open::<R>()?.query(R::all())
    }
}

#[track_caller]
fn assert_refused<T>(outcome: Result<T>, parts: &[&str]) {
    let Err(error) = outcome else { panic!("it was accepted, instead of a refusal with {parts:?}") };
    assert!(parts.iter().all(|part| error.to_string().contains(part)), "{parts:?} in: {error}");
}
