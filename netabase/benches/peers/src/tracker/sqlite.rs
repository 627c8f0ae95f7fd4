//! The issues in SQLite, with a table of labels, and FTS5 for the words. It searches for a whole word, which is faster there than
//! a prefix.

use std::ops::Range;
use std::path::Path;

use rusqlite::types::Value;
use rusqlite::{Connection, params};

use super::{Fields, Index, PAGE, Page, label, word};
use crate::Result;

const SCHEMA: &str = "
    PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -262144;
    CREATE TABLE issue (id INTEGER PRIMARY KEY, project INTEGER, priority INTEGER, labels TEXT, title TEXT);
    CREATE INDEX by_project ON issue (project, priority, id);
    CREATE TABLE label (label TEXT, id INTEGER, PRIMARY KEY (label, id)) WITHOUT ROWID;
    CREATE VIRTUAL TABLE word USING fts5(title, content = '', detail = none, tokenize = 'unicode61 remove_diacritics 2');";

const BY_LABEL: &str =
    "SELECT issue.* FROM label JOIN issue USING (id) WHERE label = ?1 AND label.id > ?2 ORDER BY label.id LIMIT ?3";
const BY_PROJECT: &str =
    "SELECT * FROM issue WHERE project = ?1 AND (priority, id) > (0, ?2) ORDER BY priority, id LIMIT ?3";
const BY_WORD: &str = "SELECT issue.* FROM word JOIN issue ON id = word.rowid WHERE word MATCH ?1 AND word.rowid > ?2 ORDER BY word.rowid LIMIT ?3";

pub(super) struct Issues(Connection);

impl Issues {
    pub(super) fn open(path: &Path) -> Result<Issues> {
        let connection = Connection::open(path)?;
        connection.execute_batch(SCHEMA)?;
        Ok(Issues(connection))
    }

    pub(super) fn add(&self, ids: Range<u64>) -> Result<()> {
        let transaction = self.0.unchecked_transaction()?;
        for fields in ids.map(Fields::of) {
            let (id, labels, title) = (fields.id as i64, fields.labels.map(label), fields.title());
            let issue = params![id, fields.project as i64, fields.priority, labels.join(","), title];
            transaction.prepare_cached("INSERT INTO issue VALUES (?, ?, ?, ?, ?)")?.execute(issue)?;
            transaction.prepare_cached("INSERT INTO word (rowid, title) VALUES (?, ?)")?.execute(params![id, title])?;
            for label in labels {
                transaction.prepare_cached("INSERT OR IGNORE INTO label VALUES (?, ?)")?.execute(params![label, id])?;
            }
        }
        transaction.commit()?;
        Ok(self.0.execute_batch("INSERT INTO word (word) VALUES ('optimize'); PRAGMA wal_checkpoint(TRUNCATE)")?)
    }

    pub(super) fn page(&self, Page { index, value, after }: Page) -> Result<Vec<u64>> {
        let (sql, value): (_, Value) = match index {
            Index::Label => (BY_LABEL, label(value).into()),
            Index::ProjectAndPriority => (BY_PROJECT, (value as i64).into()),
            Index::Word => (BY_WORD, word(value).into()),
        };
        // A limit that is a parameter would make SQLite plan the statement again for each page.
        let mut statement = self.0.prepare_cached(&sql.replace("?3", &PAGE.to_string()))?;
        let rows = statement.query_map(params![value, after.map_or(-1, |id| id as i64)], |row| {
            let (id, _, _, labels, _): (i64, i64, u8, String, String) = row.try_into()?;
            std::hint::black_box(labels.split(',').map(str::to_owned).collect::<Vec<_>>());
            Ok(id as u64)
        })?;
        Ok(rows.collect::<rusqlite::Result<_>>()?)
    }
}
