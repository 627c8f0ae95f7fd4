//! Reads a SQLite file, for `netabase schema` and `netabase import`.

mod catalog;
mod condition;
mod definition;
mod names;
mod program;
mod scan;
mod table;
mod tokens;
mod unix_time;

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, ErrorCode, OpenFlags, ffi};

pub(crate) use self::catalog::Catalog;
pub(crate) use self::names::quoted;
pub(crate) use self::program::program;
pub(crate) use self::scan::{Cell, Scan};
pub(crate) use self::table::{Column, ForeignKey, Table};
pub(crate) use self::unix_time::{TimeUnit, UnitEvidence};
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

/// A private copy of one state of a file, with the committed part of its write-ahead log.
pub(crate) struct Database {
    connection: Connection,
    path: PathBuf,
}

impl Database {
    /// Copies the file, and checks the pages of the copy.
    pub(crate) fn open(path: &Path) -> Result<Database> {
        let connection = snapshot(path)?;

        // Without a collation of the app, SQLite cannot even scan a table `WITHOUT ROWID` that is sorted by it. The stand-in
        // has another order, so each query that compares texts must name its collation.
        let stand_in = |connection: &Connection, name: &str| connection.create_collation(name, str::cmp);
        connection.collation_needed(stand_in).map_err(|error| failure(path, &error))?;

        // Otherwise `quick_check` would evaluate each CHECK, and load oversized values for that.
        connection.pragma_update(None, "ignore_check_constraints", true).map_err(|error| failure(path, &error))?;

        match connection.query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0)) {
            // Other findings concern constraints and search indexes, and leave the rows readable.
            Ok(finding) if finding.starts_with("*** in database") => return Err(damaged(path)),
            Ok(_) => {}
            // The check needs the functions of the app, but reading the rows does not.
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

/// Returns a copy of the file. Outside of WAL mode, a reader of the file itself would block each commit of the app.
fn snapshot(path: &Path) -> Result<Connection> {
    // SQLite would take a relative name such as `:memory:` or `file:a` for something else.
    let absolute = path.canonicalize().map_err(Failure::io(format!("`{}` cannot be read", path.display())))?;
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let original = Connection::open_with_flags(absolute, flags).map_err(|error| failure(path, &error))?;

    // The first read takes the lock. So the errors of the file come here, and those of the copy later.
    original.execute_batch("BEGIN; SELECT count(*) FROM sqlite_schema").map_err(|error| failure(path, &error))?;

    copy(&original).map_err(|error| match error.sqlite_error_code() {
        Some(ErrorCode::CannotOpen | ErrorCode::DiskFull | ErrorCode::SystemIoFailure) => {
            let what =
                format!("`{}` cannot be copied to a temporary file (`TMPDIR` sets its directory)", path.display());
            Failure::io(what)(io::Error::other(error))
        }
        _ => failure(path, &error),
    })
}

fn copy(original: &Connection) -> rusqlite::Result<Connection> {
    const ALL_PAGES: i32 = -1;

    // Without a name, only this process can read the file, and it is removed also after a crash.
    let mut copy = Connection::open("")?;
    let outcome = Backup::new(original, &mut copy)?.step(ALL_PAGES)?;
    if outcome != StepResult::Done {
        return Err(rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_BUSY), None));
    }
    Ok(copy)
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
