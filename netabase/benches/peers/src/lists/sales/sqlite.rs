//! The sales in SQLite, with the same indexes and with statistics for its planner.

use std::ops::Range;
use std::path::Path;

use rusqlite::{Connection, Params, params};

use super::{Fields, PAGE, PRODUCTS, Read, STREAMED, USERS, user_name};
use crate::Result;
use crate::lists::sqlite::{connect, numbers, tidy_up};

const SCHEMA: &str = "
    CREATE TABLE user (id INTEGER PRIMARY KEY, name TEXT UNIQUE);
    CREATE TABLE sale (id INTEGER PRIMARY KEY, seller INTEGER, buyer INTEGER, product INTEGER, time INTEGER, paid INTEGER,
        is_open INTEGER, total INTEGER, tag TEXT, title TEXT);
    CREATE INDEX by_seller ON sale (seller);
    CREATE INDEX by_buyer ON sale (buyer);
    CREATE INDEX by_product ON sale (product);
    CREATE INDEX by_time ON sale (time);
    CREATE INDEX by_paid ON sale (paid);
    CREATE INDEX by_is_open ON sale (is_open);
    CREATE INDEX by_tag ON sale (tag);";

type SaleRow = (i64, i64, i64, i64, i64, Option<i64>, bool, i64, String, String);

pub(super) struct Sales(Connection);

impl Sales {
    pub(super) fn open(path: &Path) -> Result<Sales> {
        let connection = connect(path, SCHEMA)?;
        let transaction = connection.unchecked_transaction()?;
        for id in 0..USERS {
            transaction.execute("INSERT INTO user VALUES (?, ?)", params![id as i64, user_name(id)])?;
        }
        transaction.commit()?;
        Ok(Sales(connection))
    }

    pub(super) fn add(&self, ids: Range<u64>) -> Result<()> {
        let transaction = self.0.unchecked_transaction()?;
        for Fields { id, seller, buyer, product, time, paid, is_open, total, tag } in ids.map(Fields::of) {
            let [id, seller, buyer, product, time, total] =
                [id, seller, buyer, product, time, total].map(u64::cast_signed);
            let sale = params![id, seller, buyer, product, time, paid.map(u64::cast_signed), is_open, total, tag, tag];
            transaction.prepare_cached("INSERT INTO sale VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)")?.execute(sale)?;
            transaction.prepare_cached("INSERT INTO word (rowid, title) VALUES (?, ?)")?.execute(params![id, tag])?;
        }
        transaction.commit()?;
        tidy_up(&self.0)
    }

    /// A `+` keeps SQLite from scanning all sales to save a sort.
    pub(super) fn read(&self, read: Read, sale: &Fields) -> Result<Vec<u64>> {
        let [seller, buyer, time] = [sale.seller, sale.buyer, sale.time].map(u64::cast_signed);
        match read {
            Read::FromAndTo => self.select("WHERE time >= ? AND time < ? ORDER BY time", [time, time + PAGE as i64]),
            Read::OpenFrom => self.select(&format!("WHERE is_open AND time >= ? ORDER BY time LIMIT {PAGE}"), [time]),
            Read::BothDirections => self
                .select("WHERE seller = ?1 AND buyer = ?2 OR seller = ?2 AND buyer = ?1 ORDER BY +id", [seller, buyer]),
            Read::OpenOfSellerOrBuyer => {
                self.select("WHERE is_open AND seller = ? OR buyer = ? ORDER BY +id", [seller, buyer])
            }
            Read::NamedSellerOrBuyer => self.select(
                "WHERE seller IN (SELECT id FROM user WHERE name = ?) OR buyer = ? ORDER BY +id",
                params![user_name(sale.seller), buyer],
            ),
            Read::LastPaid => self.select(&format!("ORDER BY paid DESC LIMIT {PAGE}"), []),
            Read::SortedStream => self.select("WHERE id < ? ORDER BY total, id", [STREAMED as i64]),
            Read::ProductsOfBuyer => {
                numbers(&self.0, "SELECT product, COUNT(*) FROM sale WHERE buyer = ? GROUP BY product", [buyer])
            }
            Read::LateProducts => numbers(
                &self.0,
                &format!("SELECT product, COUNT(*) FROM sale GROUP BY product LIMIT {PAGE} OFFSET {}", PRODUCTS / 2),
                [],
            ),
            Read::CountOfTag => numbers(&self.0, "SELECT COUNT(*) FROM sale WHERE tag = ?", [&sale.tag]),
            Read::CountOfWord => numbers(&self.0, "SELECT COUNT(*) FROM word WHERE word MATCH ?", [&sale.tag]),
            Read::SumPerProduct => numbers(&self.0, "SELECT product, SUM(total) FROM sale GROUP BY product", []),
        }
    }

    fn select(&self, clauses: &str, parameters: impl Params) -> Result<Vec<u64>> {
        let mut statement = self.0.prepare_cached(&format!("SELECT * FROM sale {clauses}"))?;
        let rows = statement.query_map(parameters, |row| SaleRow::try_from(row).map(|(id, ..)| id as u64))?;
        Ok(rows.collect::<rusqlite::Result<_>>()?)
    }
}
