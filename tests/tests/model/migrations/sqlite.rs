//! The six releases in SQL.

use std::collections::BTreeMap;

use rusqlite::Connection;
use rusqlite::types::ValueRef;
use serde_json::Value;

use crate::Checked;

pub(super) type Row = serde_json::Map<String, Value>;
/// The rows of each table, in the order of their keys.
pub(super) type Tables = BTreeMap<String, Vec<Row>>;

/// The keys from 1 to this one exist in each table of release 1. Those notes and devices belong to the user with the same key.
pub(super) const COMMON_KEYS: u64 = 4;

/// User 5 has no account, user 6 has nothing at all, and account 9 has no user. The steps add thousands, and concurrent writes
/// add ones, so a write with an unknown outcome cannot hide a wrong step.
const RELEASES: [&str; 6] = [
    "CREATE TABLE user (id PRIMARY KEY, visits, quota, motto);
     CREATE TABLE note (id PRIMARY KEY, user, words);
     CREATE TABLE device (id PRIMARY KEY, user, logins);
     CREATE TABLE account (user PRIMARY KEY, credit);
     INSERT INTO user VALUES (1, 11, 1000, 'one'), (2, 12, 2000, NULL), (3, 13, 3000, ''), (4, 14, 4000, 'fünf - 1'),
                             (5, 15, 5000, 'five'), (6, 0, 0, NULL);
     INSERT INTO note VALUES (1, 1, 1000), (2, 2, 2000), (3, 3, 4000), (4, 4, 8000), (5, 4, 16000), (6, 5, 32000),
                             (7, 1, 64000), (300, 1, 128000);
     INSERT INTO device VALUES (1, 1, 21), (2, 2, 22), (3, 3, 23), (4, 4, 24), (5, 2, 25), (6, 5, 26), (300, 2, 27);
     INSERT INTO account VALUES (1, 31), (2, 32), (3, 33), (4, 4000000000), (9, 39);",
    "ALTER TABLE user ADD COLUMN words;
     UPDATE user SET words = (SELECT coalesce(sum(note.words), 0) FROM note WHERE note.user = user.id);",
    "ALTER TABLE device ADD COLUMN quota;
     UPDATE device SET quota = user.quota FROM user WHERE user.id = device.user;
     ALTER TABLE user DROP COLUMN quota;",
    "CREATE TABLE profile (user PRIMARY KEY, motto, words);
     INSERT INTO profile SELECT id, motto, words FROM user;
     ALTER TABLE user DROP COLUMN motto;
     ALTER TABLE user DROP COLUMN words;",
    "CREATE TABLE user_device (user, id, logins, quota, PRIMARY KEY (user, id));
     INSERT INTO user_device SELECT user, id, logins, quota FROM device;
     DROP TABLE device;",
    "ALTER TABLE account ADD COLUMN motto;
     ALTER TABLE account ADD COLUMN words DEFAULT 0;
     INSERT INTO account SELECT user, 0, motto, words FROM profile WHERE true
         ON CONFLICT DO UPDATE SET motto = excluded.motto, words = excluded.words;
     DROP TABLE profile;",
];

/// Returns the tables after the migrations up to this release, and after these further statements.
pub(super) fn tables(release: usize, statements: &str) -> Checked<Tables> {
    let sqlite = Connection::open_in_memory()?;
    sqlite.execute_batch(&RELEASES[..release].concat())?;
    sqlite.execute_batch(statements)?;
    tables_of(&sqlite)
}

pub(super) fn tables_of(sqlite: &Connection) -> Checked<Tables> {
    let mut tables = Tables::new();
    let mut names = sqlite.prepare("SELECT name FROM sqlite_schema WHERE type = 'table'")?;
    for name in names.query_map([], |row| row.get::<_, String>(0))? {
        let name = name?;
        let mut select = sqlite.prepare(&format!("SELECT * FROM {name} ORDER BY 1, 2"))?;
        let rows = select.query_map([], to_json)?.collect::<Result<_, _>>()?;
        tables.insert(name, rows);
    }
    Ok(tables)
}

fn to_json(row: &rusqlite::Row<'_>) -> rusqlite::Result<Row> {
    let mut json = Row::new();
    for column in row.as_ref().column_names() {
        let value = match row.get_ref(column)? {
            ValueRef::Integer(number) => number.into(),
            _ => row.get::<_, Option<String>>(column)?.into(),
        };
        json.insert(column.to_owned(), value);
    }
    Ok(json)
}
