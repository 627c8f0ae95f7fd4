//! SQLite: a local file with a write-ahead log that is synced at each commit.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use rusqlite::{Connection, OptionalExtension, Params};
use serde::{Deserialize, Serialize};

use crate::Result;
use crate::load::Store;
use crate::order::Order;
use crate::process::Worker;
use crate::running::Running;
use crate::worker::Role;

pub(super) const TABLES: [&str; 4] = [
    "CREATE TABLE IF NOT EXISTS blobs (id INTEGER PRIMARY KEY, value BLOB NOT NULL)",
    "CREATE TABLE IF NOT EXISTS orders (id BLOB PRIMARY KEY, number TEXT NOT NULL UNIQUE, customer INTEGER NOT NULL, \
     city TEXT NOT NULL, note TEXT NOT NULL) WITHOUT ROWID",
    "CREATE INDEX IF NOT EXISTS by_customer ON orders (customer)",
    "CREATE INDEX IF NOT EXISTS by_city ON orders (city)",
];
pub(super) const PUT: &str = "INSERT OR REPLACE INTO blobs (id, value) VALUES ($1, $2)";
pub(super) const GET: &str = "SELECT value FROM blobs WHERE id = $1";
pub(super) const INSERT_ORDER: &str = "INSERT INTO orders VALUES ($1, $2, $3, $4, $5)";

/// The cache has the size of that of Netabase.
const SETTINGS: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -262144";

#[derive(Serialize, Deserialize)]
pub(crate) struct File(PathBuf);

#[derive(Clone)]
pub(crate) struct Handle(Arc<Mutex<Connection>>);

pub(crate) async fn start(directory: &Path) -> Result<Running> {
    Running::new(Vec::new(), vec![Worker::start(&Role::Sqlite(File(directory.join("sqlite"))))?]).await
}

impl File {
    pub(crate) fn open(self) -> Result<Handle> {
        let connection = Connection::open(self.0)?;
        connection.execute_batch(SETTINGS)?;
        TABLES.iter().try_for_each(|table| connection.execute_batch(table))?;
        Ok(Handle(Arc::new(Mutex::new(connection))))
    }
}

impl Handle {
    /// Runs a statement for each row, in one transaction. Writers wait for each other, and block their thread.
    fn write(&self, statement: &str, rows: impl Iterator<Item = impl Params>) -> Result<()> {
        tokio::task::block_in_place(|| {
            let mut connection = self.0.lock().map_err(|_| "another caller has panicked")?;
            let transaction = connection.transaction()?;
            for row in rows {
                transaction.prepare_cached(statement)?.execute(row)?;
            }
            Ok(transaction.commit()?)
        })
    }
}

impl Store for Handle {
    async fn put(&self, id: u64, value: Vec<u8>) -> Result<()> {
        self.put_all(vec![(id, value)]).await
    }

    async fn put_all(&self, records: Vec<(u64, Vec<u8>)>) -> Result<()> {
        self.write(PUT, records.into_iter().map(|(id, value)| (id as i64, value)))
    }

    async fn put_orders(&self, orders: Vec<Order>) -> Result<()> {
        let row = |order: Order| (order.id.into_bytes(), order.number, order.customer, order.city, order.note);
        self.write(INSERT_ORDER, orders.into_iter().map(row))
    }

    async fn get(&self, id: u64, _linearizable: bool) -> Result<Option<Vec<u8>>> {
        let connection = self.0.lock().map_err(|_| "another caller has panicked")?;
        Ok(connection.prepare_cached(GET)?.query_row([id as i64], |row| row.get(0)).optional()?)
    }
}
