//! Keeps the checked rows until they are stored. It is a temporary SQLite database, which sorts and joins on the disk.

use std::io;

use rusqlite::types::{FromSql, FromSqlResult, ToSqlOutput, ValueRef};
use rusqlite::{Connection, Params, Row, Statement, ToSql};
use serde_json::Value;

use super::constraint::Kind;
use crate::failure::{Failure, Result};

/// `source` and `target` are positions of tables, and `rule` is that of a constraint. Keys are JSON.
const TABLES: &str = "
    PRAGMA journal_mode = OFF;
    PRAGMA temp_store = FILE;
    PRAGMA cache_size = -16000;
    BEGIN;
    CREATE TABLE records (id INTEGER PRIMARY KEY, source INT, key TEXT, value BLOB);
    CREATE TABLE uniques (id INT, source INT, rule INT, key TEXT);
    CREATE TABLE links (id INT, source INT, rule INT, key TEXT, target INT);
    -- The rows whose keys the cluster already has.
    CREATE TABLE replacing (id INTEGER PRIMARY KEY);
    CREATE TABLE refused (id INTEGER PRIMARY KEY, reason TEXT);
    -- The writes that wait for others in their group of tables, in their order.
    CREATE TABLE steps (position INTEGER PRIMARY KEY, id INT, first_table INT, is_draft INT);
    CREATE INDEX steps_by_id ON steps (id);
    CREATE TABLE drafts (id INTEGER PRIMARY KEY, value BLOB);
";

/// JSON shows greater integers in keys as strings.
const EXACT_INTEGER_MAX: u64 = (1 << 53) - 1;

/// The position of a table in the upper bits, and the number of a row in the lower ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowId(i64);

impl RowId {
    const ROW_BITS: u32 = 40;

    pub(super) fn before(table: usize) -> RowId {
        RowId((table as i64) << Self::ROW_BITS)
    }

    /// Returns two ids between which the rows of a table lie.
    pub(super) fn bounds(table: usize) -> [RowId; 2] {
        [RowId::before(table), RowId::before(table + 1)]
    }

    pub(super) fn next(self) -> RowId {
        RowId(self.0 + 1)
    }

    pub(super) fn table(self) -> usize {
        (self.0 >> Self::ROW_BITS) as usize
    }
}

impl ToSql for RowId {
    fn to_sql(&self) -> rusqlite::Result<ToSqlOutput<'_>> {
        self.0.to_sql()
    }
}

impl FromSql for RowId {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        value.as_i64().map(RowId)
    }
}

pub(super) struct Staging(Connection);

impl Staging {
    pub(super) fn new() -> Result<Staging> {
        // Without a name, only this process can read the file, and it is removed also after a crash.
        let connection = Connection::open("").map_err(failed)?;
        connection.execute_batch(TABLES).map_err(failed)?;
        Ok(Staging(connection))
    }

    pub(super) fn execute(&self, sql: &str, parameters: impl Params) -> Result {
        self.0.prepare(sql).and_then(|mut statement| statement.execute(parameters)).map(drop).map_err(failed)
    }

    pub(super) fn prepare(&self, sql: &str) -> Result<Query<'_>> {
        self.0.prepare(sql).map(Query).map_err(failed)
    }

    fn exists(&self, sql: &str, parameters: impl Params) -> Result<bool> {
        self.prepare(sql)?.0.exists(parameters).map_err(failed)
    }

    pub(super) fn inserts(&self) -> Result<Inserts<'_>> {
        Ok(Inserts {
            records: self.prepare("INSERT INTO records VALUES (?, ?, ?, ?)")?,
            uniques: self.prepare("INSERT INTO uniques VALUES (?, ?, ?, ?)")?,
            links: self.prepare("INSERT INTO links VALUES (?, ?, ?, ?, ?)")?,
        })
    }

    /// A row keeps its first reason.
    pub(super) fn refuse(&self, id: RowId, reason: &str) -> Result {
        self.execute("INSERT OR IGNORE INTO refused VALUES (?, ?)", (id, reason))
    }

    /// Refuses the rows that refer to a refused one, also through others.
    pub(super) fn refuse_referrers(&self, reason: &str) -> Result {
        if !self.exists("SELECT 1 FROM refused", [])? {
            return Ok(());
        }

        self.execute("CREATE INDEX links_by_target ON links (target, key)", [])?;
        let sql = "
            WITH RECURSIVE lost (id) AS (
                SELECT id FROM refused
                UNION SELECT links.id FROM lost CROSS JOIN records ON records.id = lost.id
                CROSS JOIN links ON links.target = records.source AND links.key = records.key
                WHERE lost.id NOT IN replacing
            )
            INSERT OR IGNORE INTO refused SELECT id, ? FROM lost";
        self.execute(sql, [reason])
    }

    pub(super) fn has_refusals(&self, table: usize) -> Result<bool> {
        self.exists("SELECT 1 FROM refused WHERE id BETWEEN ? AND ?", RowId::bounds(table))
    }

    pub(super) fn is_refused(&self, id: RowId) -> Result<bool> {
        self.exists("SELECT 1 FROM refused WHERE id = ?", [id])
    }

    /// Removes a refused row, and returns its reason.
    pub(super) fn take_refusal(&self, id: RowId) -> Result<String> {
        self.execute("DELETE FROM records WHERE id = ?", [id])?;
        self.0.query_row("DELETE FROM refused WHERE id = ? RETURNING reason", [id], |row| row.get(0)).map_err(failed)
    }

    pub(super) fn has_drafts(&self, table: usize) -> Result<bool> {
        self.exists("SELECT 1 FROM steps WHERE id BETWEEN ? AND ? AND is_draft", RowId::bounds(table))
    }

    pub(super) fn needs_draft(&self, id: RowId) -> Result<bool> {
        self.exists("SELECT 1 FROM steps WHERE id = ? AND is_draft", [id])
    }

    pub(super) fn set_draft(&self, id: RowId, value: &[u8]) -> Result {
        self.execute("INSERT INTO drafts VALUES (?, ?)", (id, value))
    }
}

pub(super) struct Query<'s>(Statement<'s>);

impl Query<'_> {
    pub(super) fn execute(&mut self, parameters: impl Params) -> Result {
        self.0.execute(parameters).map(drop).map_err(failed)
    }

    pub(super) fn rows<T>(&mut self, parameters: impl Params) -> Result<impl Iterator<Item = Result<T>>>
    where
        T: for<'r> TryFrom<&'r Row<'r>, Error = rusqlite::Error>,
    {
        let rows = self.0.query_map(parameters, |row| T::try_from(row)).map_err(failed)?;
        Ok(rows.map(|row| row.map_err(failed)))
    }
}

pub(super) struct Inserts<'s> {
    records: Query<'s>,
    uniques: Query<'s>,
    links: Query<'s>,
}

impl Inserts<'_> {
    pub(super) fn add_row(&mut self, id: RowId, key: &Value, value: &[u8]) -> Result {
        self.records.execute((id, id.table() as i64, key_text(key), value))
    }

    /// Notes the value that a row has in the constraint at this position.
    pub(super) fn add_value(&mut self, id: RowId, constraint: usize, kind: &Kind, value: &Value) -> Result {
        let source = id.table() as i64;
        let rule = constraint as i64;
        match kind {
            Kind::Unique => self.uniques.execute((id, source, rule, key_text(value))),
            Kind::Reference { table, .. } => {
                self.links.execute((id, source, rule, key_text(value), table.map(|table| table as i64)))
            }
        }
    }
}

/// Returns JSON that is equal for equal keys.
pub(super) fn key_text(key: &Value) -> String {
    match key {
        Value::Array(parts) => format!("[{}]", parts.iter().map(key_text).collect::<Vec<_>>().join(",")),
        _ if key.as_i64().is_some_and(|number| number.unsigned_abs() > EXACT_INTEGER_MAX) => format!("\"{key}\""),
        _ => key.to_string(),
    }
}

pub(super) fn parse_json(staged: impl AsRef<[u8]>) -> Result<Value> {
    serde_json::from_slice(staged.as_ref()).map_err(failed)
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> Failure {
    Failure::io("the temporary file for the checked rows cannot be used (`TMPDIR` sets its directory)")(
        io::Error::other(error),
    )
}
