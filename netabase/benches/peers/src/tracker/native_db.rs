//! The issues in native_db. It has one key per record in each index, so a second record type holds the rows of all three.

use std::ops::Range;
use std::path::Path;
use std::sync::LazyLock;

use native_db::{Builder, Database, Models, ToKey, native_db};
use native_model::{Model, native_model};
use serde::{Deserialize, Serialize};

use super::{Fields, Index, PAGE, Page, label};
use crate::Result;

#[derive(Serialize, Deserialize)]
#[native_model(id = 1, version = 1)]
#[native_db]
struct Issue {
    #[primary_key]
    id: u64,
    project: u64,
    priority: u8,
    labels: Vec<String>,
    title: String,
}

#[derive(Serialize, Deserialize)]
#[native_model(id = 2, version = 1)]
#[native_db]
struct Row {
    #[primary_key]
    key: u128,
}

fn key(index: Index, value: u64, priority: u8, id: u64) -> u128 {
    (index as u128) << 120 | u128::from(value) << 72 | u128::from(priority) << 64 | u128::from(id)
}

static MODELS: LazyLock<Models> = LazyLock::new(|| {
    let mut models = Models::new();
    models.define::<Issue>().expect("the model is defined once");
    models.define::<Row>().expect("the model is defined once");
    models
});

pub(super) struct Issues(Database<'static>);

impl Issues {
    pub(super) fn open(path: &Path) -> Result<Issues> {
        Ok(Issues(Builder::new().set_cache_size(256 << 20).create(&MODELS, path)?))
    }

    pub(super) fn add(&self, ids: Range<u64>) -> Result<()> {
        let (transaction, mut keys) = (self.0.rw_transaction()?, Vec::new());
        for fields @ Fields { id, project, priority, labels, words } in ids.map(Fields::of) {
            transaction.insert(Issue {
                id,
                project,
                priority,
                labels: labels.map(label).into(),
                title: fields.title(),
            })?;
            keys.push(key(Index::ProjectAndPriority, project, priority, id));
            keys.extend(labels.map(|label| key(Index::Label, label, 0, id)));
            keys.extend(words.map(|word| key(Index::Word, word, 0, id)));
        }
        keys.sort_unstable();
        keys.dedup();
        for key in keys {
            transaction.insert(Row { key })?;
        }
        Ok(transaction.commit()?)
    }

    pub(super) fn page(&self, Page { index, value, after }: Page) -> Result<Vec<u64>> {
        let (transaction, mut ids) = (self.0.r_transaction()?, Vec::new());
        let range = key(index, value, 0, after.map_or(0, |id| id + 1))..key(index, value + 1, 0, 0);
        for row in transaction.scan().primary::<Row>()?.range(range)?.take(PAGE) {
            ids.push(transaction.get().primary::<Issue>(row?.key as u64)?.ok_or("a row has no issue")?.id);
        }
        Ok(ids)
    }
}
