//! Reads a SQLite file, for `netabase schema` and `netabase import`.

mod catalog;
mod names;
mod program;
mod table;

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use rusqlite::{Connection, ErrorCode, OpenFlags};

pub(crate) use self::catalog::Catalog;
pub(crate) use self::names::quoted;
pub(crate) use self::program::program;
pub(crate) use self::table::{Column, ForeignKey, Table};
use crate::failure::{Failure, Result};

const HEADER: &[u8; 16] = b"SQLite format 3\0";

/// An encrypted file has no header, so only its name shows what it is.
const EXTENSIONS: [&str; 5] = ["db", "db3", "s3db", "sqlite", "sqlite3"];

/// Whether the file has the header of a SQLite database, or the name of one and binary content. Does not read from a pipe.
pub(crate) fn is_database(path: &Path) -> bool {
    let mut start = Vec::new();
    if !path.is_file() || File::open(path).and_then(|file| file.take(512).read_to_end(&mut start)).is_err() {
        return false;
    }

    let extension = path.extension().unwrap_or_default();
    let has_name = EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known));
    let is_binary = start.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace());
    start.starts_with(HEADER) || has_name && is_binary
}

/// One snapshot of a file, with the committed part of its write-ahead log.
pub(crate) struct Database {
    connection: Connection,
    path: PathBuf,
}

impl Database {
    /// Opens the file read-only, and checks its pages.
    pub(crate) fn open(path: &Path) -> Result<Database> {
        // SQLite would take a relative name such as `:memory:` or `file:a` for something else.
        let absolute = path.canonicalize().map_err(Failure::io(format!("`{}` cannot be read", path.display())))?;
        let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(absolute, flags).map_err(|error| failure(path, &error))?;

        // The snapshot begins with the first read of the transaction.
        let begin = "BEGIN; SELECT count(*) FROM sqlite_schema";
        connection.execute_batch(begin).map_err(|error| failure(path, &error))?;

        match connection.query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0)) {
            // Other findings concern constraints and search indexes, and leave the rows readable.
            Ok(finding) if finding.starts_with("*** in database") => return Err(damaged(path)),
            Ok(_) => {}
            // The check needs the collations and functions of the app, but reading the rows does not.
            Err(error) if matches!(error.sqlite_error_code(), Some(ErrorCode::Unknown) | None) => {}
            Err(error) => return Err(failure(path, &error)),
        }
        Ok(Database { connection, path: path.to_owned() })
    }

    pub(crate) fn connection(&self) -> &Connection {
        &self.connection
    }

    pub(crate) fn catalog(&self) -> Result<Catalog> {
        Catalog::read(&self.connection).map_err(|error| self.failure(&error))
    }

    /// Explains an error of the connection.
    pub(crate) fn failure(&self, error: &rusqlite::Error) -> Failure {
        failure(&self.path, error)
    }
}

fn failure(path: &Path, error: &rusqlite::Error) -> Failure {
    let file = path.display();
    Failure::Usage(match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseCorrupt) => return damaged(path),
        Some(ErrorCode::NotADatabase) => format!(
            "`{file}` is encrypted, damaged or not a SQLite database: if it is encrypted, make a decrypted copy, for example \
             with `sqlcipher_export`. For a `Store` of Netabase, use `--dir`"
        ),
        Some(ErrorCode::DatabaseBusy) => format!("another program has locked `{file}`: stop it, or retry later"),
        Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly) => format!(
            "SQLite cannot open `{file}` for reading: copy it and its `-wal` or `-journal` file into a writable directory, \
             and run `sqlite3 COPY .tables` once"
        ),
        _ => format!("SQLite cannot read `{file}`: {error}"),
    })
}

fn damaged(path: &Path) -> Failure {
    Failure::Usage(format!(
        "the SQLite file `{}` is damaged: use a backup, or save its rows with `sqlite3 FILE .recover | sqlite3 NEW_FILE`",
        path.display()
    ))
}
