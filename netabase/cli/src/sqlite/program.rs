//! `netabase schema FILE`: writes a Rust program with a struct for each table.
//!
//! ```text
//! catalog, values -> fields and their types -> references -> indexes, checks -> names of the structs -> text
//! ```

mod checks;
mod field_type;
mod functions;
mod indexes;
mod logic;
mod record;
mod references;
mod text;

use std::path::Path;

use rusqlite::Connection;

use self::record::Record;
use super::names::Names;
use super::{Database, Table};
use crate::failure::{Failure, Result};

/// The maximum number of record types in a schema.
const TABLES_MAX: usize = 1_024;

/// Returns a `main.rs` that starts a node into which the file can be imported.
pub(crate) fn program(path: &Path) -> Result<String> {
    let database = Database::open(path)?;
    let catalog = database.catalog()?;
    let count = catalog.tables.len();
    if !(1..=TABLES_MAX).contains(&count) {
        let remedy = if count == 0 { "if it is a copy, also copy its `-wal` file" } else { "split it up" };
        let file = path.display();
        return Err(Failure::Usage(format!(
            "`{file}` has {count} tables, but a schema needs 1 to {TABLES_MAX}: {remedy}"
        )));
    }

    let left_out = [catalog.skipped_tables, catalog.left_out].concat();
    let records = records(database.connection(), &catalog.tables).map_err(|error| database.failure(&error))?;
    Ok(text::Program { records, left_out }.to_string())
}

fn records<'a>(connection: &Connection, tables: &'a [Table]) -> rusqlite::Result<Vec<Record<'a>>> {
    let mut records = tables.iter().map(|table| Record::read(connection, table)).collect::<Result<Vec<_>, _>>()?;
    references::add(connection, &mut records)?;

    let mut functions = Names::default();
    for record in &mut records {
        indexes::add(connection, record, &mut functions)?;
        checks::add(connection, record, &mut functions)?;
    }

    record::make_names_distinct(&mut records);
    Ok(records)
}
