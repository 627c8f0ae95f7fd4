//! The articles in SQLite, with statistics for its planner, and FTS5 for the words. It searches for whole words, which is faster
//! there than a prefix.

use std::ops::Range;
use std::path::Path;

use rusqlite::{Connection, Params, params, params_from_iter};

use super::{FOLLOWED, Fields, Found, PAGE, RANGE, Read};
use crate::Result;

const SETUP: &str = "
    PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -262144;
    CREATE VIRTUAL TABLE word USING fts5(title, content = '', detail = none, tokenize = 'unicode61 remove_diacritics 2');";

const SCHEMA: &str = "
    CREATE TABLE article (id INTEGER PRIMARY KEY, author INTEGER, state INTEGER, score INTEGER, title TEXT, body TEXT);
    CREATE INDEX by_author ON article (author);
    CREATE INDEX by_state ON article (state);";

pub(super) fn connect(path: &Path, schema: &str) -> Result<Connection> {
    let connection = Connection::open(path)?;
    connection.execute_batch(SETUP)?;
    connection.execute_batch(schema)?;
    // Otherwise it plans a statement again for each value of a parameter, once it has statistics.
    connection.set_db_config(rusqlite::config::DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    Ok(connection)
}

pub(super) fn tidy_up(connection: &Connection) -> Result<()> {
    Ok(connection
        .execute_batch("INSERT INTO word (word) VALUES ('optimize'); ANALYZE; PRAGMA wal_checkpoint(TRUNCATE)")?)
}

/// Returns all values of a result, row by row.
pub(super) fn numbers(connection: &Connection, sql: &str, parameters: impl Params) -> Result<Vec<u64>> {
    let mut statement = connection.prepare_cached(sql)?;
    let columns = statement.column_count();
    let mut rows = statement.query(parameters)?;
    let mut numbers = Vec::new();
    while let Some(row) = rows.next()? {
        for column in 0..columns {
            numbers.push(row.get::<_, i64>(column)? as u64);
        }
    }
    Ok(numbers)
}

pub(super) struct Articles {
    connection: Connection,
    // A limit that is a parameter would make SQLite plan a statement again for each call.
    newest: String,
    page: String,
    feed: String,
    words: String,
}

impl Articles {
    pub(super) fn open(path: &Path) -> Result<Articles> {
        let connection = connect(path, SCHEMA)?;
        let newest = |condition: &str| format!("SELECT * FROM article {condition} ORDER BY id DESC LIMIT {PAGE}");
        let authors = ["?"; FOLLOWED as usize].join(", ");
        Ok(Articles {
            connection,
            newest: newest(""),
            page: newest("WHERE author = ?"),
            feed: newest(&format!("WHERE author IN ({authors})")),
            words: format!(
                "SELECT article.* FROM word JOIN article ON id = word.rowid WHERE word MATCH ? ORDER BY word.rowid LIMIT {PAGE}"
            ),
        })
    }

    pub(super) fn add(&self, ids: Range<u64>) -> Result<()> {
        let transaction = self.connection.unchecked_transaction()?;
        for Fields { id, author, state, score, title, body } in ids.map(Fields::of) {
            let article = params![id as i64, author as i64, state, score, title, body];
            transaction.prepare_cached("INSERT INTO article VALUES (?, ?, ?, ?, ?, ?)")?.execute(article)?;
            transaction
                .prepare_cached("INSERT INTO word (rowid, title) VALUES (?, ?)")?
                .execute(params![id as i64, title])?;
        }
        transaction.commit()?;
        tidy_up(&self.connection)
    }

    pub(super) fn read(&self, read: &Read) -> Result<Found> {
        match *read {
            Read::Get(id) => self.select("SELECT * FROM article WHERE id = ?", [id as i64]),
            Read::Page(author) => self.select(&self.page, [author as i64]),
            Read::Range(first) => {
                self.select("SELECT * FROM article WHERE id >= ? AND id < ?", [first as i64, (first + RANGE) as i64])
            }
            Read::CountAll => self.count("SELECT COUNT(*) FROM article", []),
            Read::NewestWithTotal => {
                Ok(Found { ids: self.select(&self.newest, [])?.ids, ..self.read(&Read::CountAll)? })
            }
            Read::Feed(ref authors) => self.select(&self.feed, params_from_iter(authors.iter().map(|id| *id as i64))),
            Read::StateAndAuthor(state, author) => {
                self.select("SELECT * FROM article WHERE state = ? AND author = ?", params![state, author as i64])
            }
            Read::AuthorAndState(author, state) => {
                self.select("SELECT * FROM article WHERE author = ? AND state = ?", params![author as i64, state])
            }
            Read::Words(ref words) => self.select(&self.words, [words]),
            Read::Scan(score) => self.select("SELECT * FROM article WHERE score = ?", [score]),
            Read::CountState(state) => self.count("SELECT COUNT(*) FROM article WHERE state = ?", [state]),
        }
    }

    fn select(&self, sql: &str, parameters: impl Params) -> Result<Found> {
        let mut statement = self.connection.prepare_cached(sql)?;
        let rows = statement.query_map(parameters, |row| row.try_into())?;
        let articles: Vec<(i64, i64, u8, u32, String, String)> = rows.collect::<rusqlite::Result<_>>()?;
        Ok(Found { ids: articles.iter().map(|(id, ..)| *id as u64).collect(), count: 0 })
    }

    fn count(&self, sql: &str, parameters: impl Params) -> Result<Found> {
        let count: i64 = self.connection.prepare_cached(sql)?.query_row(parameters, |row| row.get(0))?;
        Ok(Found { ids: Vec::new(), count: count as u64 })
    }
}
