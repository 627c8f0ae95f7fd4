//! The tables in SQLite, with its write-ahead log, a sync for each commit, and prepared statements.

mod transactions;

use std::collections::btree_map::{BTreeMap, Entry};

use rusqlite::types::Value;
use rusqlite::{Connection, Error, Params, Result, Row, Statement, params_from_iter};

use super::input::{Answer, Call};
use super::sql::{INDEXES, Table};
use super::tables::{Customer, District, History, Item, NewOrder, Order, OrderLine, Stock, Warehouse};

const SETTINGS: &str = "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -262144";

pub(super) struct Sqlite<'connection> {
    connection: &'connection Connection,
    /// The key is the address of the text. `prepare_cached` would hash the text for each use, in SQLite's time.
    statements: BTreeMap<*const str, Statement<'connection>>,
}

impl<'connection> Sqlite<'connection> {
    pub(super) fn create(connection: &'connection Connection) -> Result<Self> {
        connection.execute_batch(SETTINGS)?;

        // Tables with wide rows or with one key column are faster with a rowid.
        for table in [
            definition::<Warehouse>(),
            definition::<Customer>(),
            definition::<History>(),
            definition::<Item>(),
            definition::<Stock>(),
        ] {
            connection.execute_batch(&format!("CREATE TABLE {table}"))?;
        }
        for table in
            [definition::<District>(), definition::<Order>(), definition::<NewOrder>(), definition::<OrderLine>()]
        {
            connection.execute_batch(&format!("CREATE TABLE {table} WITHOUT ROWID"))?;
        }

        connection.execute_batch(INDEXES)?;
        Ok(Sqlite { connection, statements: BTreeMap::new() })
    }

    pub(super) fn insert_all<T: Table>(&self, records: &[T]) -> Result<()> {
        let placeholders = vec!["?"; T::KEY_COLUMNS.len() + T::OTHER_COLUMNS.len()].join(", ");
        let mut insert = self.connection.prepare(&format!("INSERT INTO {} VALUES ({placeholders})", T::SQL_NAME))?;

        let transaction = self.connection.unchecked_transaction()?;
        for record in records {
            insert.execute(params_from_iter(record.to_sqlite_row()))?;
        }
        transaction.commit()
    }

    /// Collects the statistics for the query planner.
    pub(super) fn analyze(&self) -> Result<()> {
        self.connection.execute_batch("ANALYZE")
    }

    /// Returns whether the table has these records and no others. They must be in the order of their keys.
    pub(super) fn has_exactly<T: Table>(&self, records: &[T]) -> Result<bool> {
        let sql = format!("SELECT * FROM {} ORDER BY {}", T::SQL_NAME, T::KEY_COLUMNS.join(", "));
        let mut select = self.connection.prepare(&sql)?;
        let columns = select.column_count();
        let mut rows = select.query_map([], |row| (0..columns).map(|column| row.get(column)).collect())?;

        for record in records {
            let row: Option<Vec<Value>> = rows.next().transpose()?;
            if row != Some(record.to_sqlite_row()) {
                return Ok(false);
            }
        }
        Ok(rows.next().is_none())
    }

    pub(super) fn transact(&mut self, call: &Call) -> Result<Answer> {
        self.execute("BEGIN", [])?;
        let answer = transactions::run(self, call)?;
        match answer {
            Answer::Committed(_) => self.execute("COMMIT", [])?,
            Answer::RolledBack => self.execute("ROLLBACK", [])?,
        }
        Ok(answer)
    }

    fn execute(&mut self, sql: &'static str, parameters: impl Params) -> Result<()> {
        self.prepared(sql)?.execute(parameters).map(drop)
    }

    /// Returns the first row as a tuple.
    fn row<T>(&mut self, sql: &'static str, parameters: impl Params) -> Result<T>
    where
        T: for<'row> TryFrom<&'row Row<'row>, Error = Error>,
    {
        self.prepared(sql)?.query_row(parameters, |row| T::try_from(row))
    }

    fn rows<T>(&mut self, sql: &'static str, parameters: impl Params) -> Result<Vec<T>>
    where
        T: for<'row> TryFrom<&'row Row<'row>, Error = Error>,
    {
        self.prepared(sql)?.query_map(parameters, |row| T::try_from(row))?.collect()
    }

    fn prepared(&mut self, sql: &'static str) -> Result<&mut Statement<'connection>> {
        match self.statements.entry(sql) {
            Entry::Occupied(entry) => Ok(entry.into_mut()),
            Entry::Vacant(entry) => Ok(entry.insert(self.connection.prepare(sql)?)),
        }
    }
}

/// Returns the name and the columns of a table, for `CREATE TABLE`.
fn definition<T: Table>() -> String {
    let mut columns: Vec<_> = T::KEY_COLUMNS.iter().map(|key| format!("{key} INTEGER")).collect();
    columns.extend(T::OTHER_COLUMNS.iter().map(ToString::to_string));
    format!("{} ({}, PRIMARY KEY ({}))", T::SQL_NAME, columns.join(", "), T::KEY_COLUMNS.join(", "))
}
