//! Reads all rows of a table, but none of the values that are far too large for a record.

use rusqlite::types::ValueRef;
use rusqlite::{Connection, Result, Row};

use super::names::quoted;
use super::table::Table;

/// Twice the highest limit for records, and the same as for a row of CSV or JSON.
const VALUE_BYTES_MAX: u32 = 32 << 20;

#[derive(Clone, Copy)]
pub(crate) enum Cell<'r> {
    Value(ValueRef<'r>),
    Oversized { bytes: usize },
}

impl Cell<'_> {
    /// Returns the size of a text or a blob.
    pub(crate) fn bytes(self) -> usize {
        match self {
            Cell::Value(value) => value.as_bytes().map_or(0, <[u8]>::len),
            Cell::Oversized { bytes } => bytes,
        }
    }
}

pub(crate) struct Scan {
    /// Selects all columns in their order, and then the size of each guarded one.
    sql: String,
    column_count: usize,
    /// The columns that have an oversized value.
    guarded: Vec<usize>,
}

impl Scan {
    pub(crate) fn new(connection: &Connection, table: &Table) -> Result<Scan> {
        let guarded = columns_with_oversized_values(connection, table)?;

        let mut selected: Vec<_> = table.columns.iter().map(|column| column.sql.clone()).collect();
        for &position in &guarded {
            let column = &table.columns[position].sql;
            selected[position] = format!("iif(octet_length({column}) > {VALUE_BYTES_MAX}, NULL, {column})");
            selected.push(format!("ifnull(octet_length({column}), 0)"));
        }

        let sql = format!("SELECT {} FROM {}", selected.join(", "), quoted(&table.name));
        Ok(Scan { sql, column_count: table.columns.len(), guarded })
    }

    pub(crate) fn sql(&self) -> &str {
        &self.sql
    }

    /// Returns one cell for each column.
    pub(crate) fn cells<'r>(&self, row: &'r Row<'_>) -> Result<Vec<Cell<'r>>> {
        let values = (0..self.column_count).map(|column| row.get_ref(column).map(Cell::Value));
        let mut cells = values.collect::<Result<Vec<_>>>()?;

        for (size_column, &column) in (self.column_count..).zip(&self.guarded) {
            let bytes: u32 = row.get(size_column)?;
            if bytes > VALUE_BYTES_MAX {
                cells[column] = Cell::Oversized { bytes: bytes as usize };
            }
        }
        Ok(cells)
    }
}

/// Unlike `length`, `octet_length` reads only the header of a row.
fn columns_with_oversized_values(connection: &Connection, table: &Table) -> Result<Vec<usize>> {
    // An added column is the last one, so the others keep their positions.
    let stored = table.columns.iter().filter(|column| !column.is_added);
    let sizes: Vec<_> = stored.map(|column| format!("max(octet_length({}))", column.sql)).collect();
    if sizes.is_empty() {
        return Ok(Vec::new());
    }

    let sql = format!("SELECT {} FROM {}", sizes.join(", "), quoted(&table.name));
    connection.query_row(&sql, [], |row| {
        let mut columns = Vec::new();
        for column in 0..sizes.len() {
            if row.get::<_, Option<u32>>(column)? > Some(VALUE_BYTES_MAX) {
                columns.push(column);
            }
        }
        Ok(columns)
    })
}
