//! Reads ids from SQLite, which is the oracle of the tests of queries.

use rusqlite::Connection;

pub(super) fn select(sqlite: &Connection, sql: &str) -> Vec<u64> {
    let mut statement = sqlite.prepare(sql).unwrap_or_else(|error| panic!("{error}"));
    statement
        .query_map([], |row| row.get::<_, i64>(0))
        .expect("valid SQL")
        .map(|id| id.expect("an id") as u64)
        .collect()
}
