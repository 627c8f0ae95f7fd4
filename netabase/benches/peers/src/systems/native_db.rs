//! native_db: Rust structs in a local file.

use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use native_db::{Builder, Database, Models, ToKey, native_db};
use native_model::{Model, native_model};
use serde::{Deserialize, Serialize};

use crate::Result;
use crate::load::Store;
use crate::order::Order;
use crate::process::Worker;
use crate::running::Running;
use crate::worker::Role;

#[derive(Clone, Serialize, Deserialize)]
#[native_model(id = 1, version = 1)]
#[native_db]
struct Blob {
    #[primary_key]
    id: u64,
    value: Vec<u8>,
}

#[derive(Clone, Serialize, Deserialize)]
#[native_model(id = 2, version = 1)]
#[native_db]
struct StoredOrder {
    #[primary_key]
    id: u128,
    #[secondary_key(unique)]
    number: String,
    #[secondary_key]
    customer: u32,
    #[secondary_key]
    city: String,
    note: String,
}

static MODELS: LazyLock<Models> = LazyLock::new(|| {
    let mut models = Models::new();
    models.define::<Blob>().expect("the model is defined once");
    models.define::<StoredOrder>().expect("the model is defined once");
    models
});

#[derive(Serialize, Deserialize)]
pub(crate) struct File(PathBuf);

#[derive(Clone)]
pub(crate) struct Handle(Arc<Database<'static>>);

pub(crate) async fn start(directory: &Path) -> Result<Running> {
    Running::new(Vec::new(), vec![Worker::start(&Role::NativeDb(File(directory.join("native_db"))))?]).await
}

impl File {
    pub(crate) fn open(self) -> Result<Handle> {
        Ok(Handle(Arc::new(Builder::new().create(&MODELS, self.0)?)))
    }
}

impl Store for Handle {
    async fn put(&self, id: u64, value: Vec<u8>) -> Result<()> {
        self.put_all(vec![(id, value)]).await
    }

    async fn put_all(&self, records: Vec<(u64, Vec<u8>)>) -> Result<()> {
        // Writers wait for each other, and block their thread.
        tokio::task::block_in_place(|| {
            let transaction = self.0.rw_transaction()?;
            for (id, value) in records {
                transaction.upsert(Blob { id, value })?;
            }
            // Syncs the file.
            Ok(transaction.commit()?)
        })
    }

    async fn put_orders(&self, orders: Vec<Order>) -> Result<()> {
        tokio::task::block_in_place(|| {
            let transaction = self.0.rw_transaction()?;
            for Order { id, number, customer, city, note } in orders {
                transaction.insert(StoredOrder { id: id.as_u128(), number, customer, city, note })?;
            }
            Ok(transaction.commit()?)
        })
    }

    async fn get(&self, id: u64, _linearizable: bool) -> Result<Option<Vec<u8>>> {
        let found: Option<Blob> = self.0.r_transaction()?.get().primary(id)?;
        Ok(found.map(|blob| blob.value))
    }
}
