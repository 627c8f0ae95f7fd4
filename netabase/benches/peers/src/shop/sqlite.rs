//! The shop in SQLite, with its write-ahead log, a sync for each commit, foreign keys and prepared statements.

use std::ops::Range;
use std::path::Path;

use rusqlite::{Connection, Params, params};

use super::{CUSTOMERS, Fields, SHOPS, Write, note_id, order_id, shop_id};
use crate::Result;

const ORDERS_PER_COMMIT: u64 = 10_000;

const SCHEMA: &str = "
    PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -262144; PRAGMA foreign_keys = ON;
    CREATE TABLE shop (id INTEGER PRIMARY KEY, revenue INTEGER);
    CREATE TABLE customer (id INTEGER PRIMARY KEY, total INTEGER);
    CREATE TABLE orders (id INTEGER PRIMARY KEY, customer INTEGER REFERENCES customer, state INTEGER, price INTEGER, text TEXT);
    CREATE INDEX by_customer ON orders (customer);
    CREATE INDEX by_state ON orders (state);
    CREATE TABLE note (id INTEGER PRIMARY KEY, text TEXT);";

pub(super) struct Orders(Connection);

impl Orders {
    pub(super) fn open(directory: &Path) -> Result<Orders> {
        std::fs::create_dir(directory)?;
        let orders = Orders(Connection::open(directory.join("shop.sqlite"))?);
        orders.0.execute_batch(SCHEMA)?;
        orders.in_transaction(|| {
            (0..SHOPS as i64).try_for_each(|id| orders.execute("INSERT INTO shop VALUES (?, 0)", [id]).map(drop))?;
            (0..CUSTOMERS as i64)
                .try_for_each(|id| orders.execute("INSERT INTO customer VALUES (?, 0)", [id]).map(drop))
        })?;
        Ok(orders)
    }

    /// Ends with an empty write-ahead log, which would otherwise count towards the disk space.
    pub(super) fn load(&self, ids: Range<u64>) -> Result<()> {
        for first in ids.clone().step_by(ORDERS_PER_COMMIT as usize) {
            let mut ids = first..ids.end.min(first + ORDERS_PER_COMMIT);
            self.in_transaction(|| ids.try_for_each(|id| self.put(Some(id), Fields::of(id))))?;
        }
        Ok(self.0.execute_batch("PRAGMA wal_checkpoint(TRUNCATE)")?)
    }

    pub(super) fn write(&self, write: Write, orders: u64, number: u64) -> Result<()> {
        let fields = Fields::of(number);
        let id = order_id(number, orders);
        match write {
            Write::Put => self.put(Some(id), fields),
            Write::Update => self.execute("UPDATE orders SET price = price + 1 WHERE id = ?", [id as i64]).map(drop),
            Write::Create => self.put(None, fields),
            Write::Checkout => self.in_transaction(|| {
                let (price, shop, customer) = (fields.price, shop_id(number) as i64, fields.customer as i64);
                self.execute("UPDATE shop SET revenue = revenue + ? WHERE id = ?", params![price, shop])?;
                self.execute("UPDATE customer SET total = total + ? WHERE id = ?", params![price, customer])?;
                self.put(None, fields)
            }),
            Write::EventualPut => {
                self.execute("REPLACE INTO note VALUES (?, ?)", params![note_id(number) as i64, fields.text]).map(drop)
            }
        }
    }

    pub(super) fn remove(&self, state: u8) -> Result<u64> {
        self.execute("DELETE FROM orders WHERE state = ?", [state])
    }

    /// SQLite generates a missing key.
    fn put(&self, id: Option<u64>, Fields { customer, state, price, text }: Fields) -> Result<()> {
        let order = params![id.map(|id| id as i64), customer as i64, state, price, text];
        self.execute("REPLACE INTO orders VALUES (?, ?, ?, ?, ?)", order).map(drop)
    }

    fn in_transaction(&self, work: impl FnOnce() -> Result<()>) -> Result<()> {
        self.execute("BEGIN", [])?;
        work()?;
        self.execute("COMMIT", []).map(drop)
    }

    /// Returns the number of changed rows.
    fn execute(&self, sql: &str, parameters: impl Params) -> Result<u64> {
        Ok(self.0.prepare_cached(sql)?.execute(parameters)? as u64)
    }
}
