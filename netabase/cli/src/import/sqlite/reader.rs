//! Reads the rows of a table as records. Each pass sees the same snapshot, so a row keeps its id.

use std::cell::RefCell;

use rusqlite::Statement;
use serde_json::{Map, Value, json};

use super::mapping::Mapping;
use super::staging::RowId;
use super::value::{Field, plain};
use crate::arguments::{DecimalMark, Spellings};
use crate::failure::Result;
use crate::import::spelling::{Marks, Speller};
use crate::sqlite::{Cell, Database};

/// A batch ends with the row that reaches this size. As JSON, it can take 32 times as much memory.
const BATCH_BYTES: usize = 256 << 10;
/// Each value adds this to the size of a batch, besides its text.
const VALUE_BYTES: usize = 16;

pub(super) struct Row {
    pub(super) id: RowId,
    /// The primary key in the file, by which the user finds the row.
    pub(super) key: Value,
    pub(super) record: Value,
    /// Why a value cannot be converted. `record` then has it as it is.
    pub(super) refusal: Option<String>,
}

pub(super) struct Reader<'r> {
    database: &'r Database,
    speller: Speller<'r>,
    /// The text that also means `None`.
    null: Option<&'r str>,
    record_bytes_max: usize,
}

impl<'r> Reader<'r> {
    pub(super) fn new(
        database: &'r Database,
        options: &'r Spellings,
        null: Option<&'r str>,
        record_bytes_max: usize,
    ) -> Self {
        let marks = Marks::new(options.decimal, DecimalMark::Point);
        let speller = Speller { options, marks, is_table: true, ignored: RefCell::default() };
        Reader { database, speller, null, record_bytes_max }
    }

    pub(super) fn select(&self, mapping: &Mapping) -> Result<Statement<'r>> {
        self.database.connection().prepare(mapping.scan.sql()).map_err(|error| self.database.failure(&error))
    }

    pub(super) fn batches(
        &self,
        select: &mut Statement<'_>,
        mapping: &Mapping,
        is_wanted: impl Fn(RowId) -> Result<bool>,
    ) -> impl Iterator<Item = Result<Vec<Row>>> {
        let mut rows = select.raw_query();
        let mut id = RowId::before(mapping.position);

        let mut next_batch = move || {
            let mut batch = Vec::new();
            let mut bytes = 0;
            while bytes < BATCH_BYTES
                && let Some(row) = rows.next().map_err(|error| self.database.failure(&error))?
            {
                id = id.next();
                if is_wanted(id)? {
                    let cells = mapping.scan.cells(row).map_err(|error| self.database.failure(&error))?;
                    bytes += cells.iter().map(|cell| VALUE_BYTES + cell.bytes()).sum::<usize>();
                    batch.push(self.row(mapping, id, &cells));
                }
            }
            Ok((!batch.is_empty()).then_some(batch))
        };
        std::iter::from_fn(move || next_batch().transpose())
    }

    fn row(&self, mapping: &Mapping, id: RowId, cells: &[Cell<'_>]) -> Row {
        let mut record = Map::new();
        let mut refusal = None;
        for field in &mapping.fields {
            let cell = cells[field.column];
            let value = self.value(field, cell).unwrap_or_else(|reason| {
                refusal.get_or_insert(format!("`{}`: {reason}", field.name));
                shown(cell)
            });
            record.insert(field.name.clone(), value);
        }

        let key = match &mapping.table.key[..] {
            [only] => shown(cells[*only]),
            several => several.iter().map(|column| shown(cells[*column])).collect(),
        };
        Row { id, key, record: record.into(), refusal }
    }

    fn value(&self, field: &Field, cell: Cell<'_>) -> Result<Value, String> {
        let bytes = cell.bytes();
        let stored = match cell {
            Cell::Value(stored) if bytes <= self.record_bytes_max => stored,
            _ => {
                let bytes_max = self.record_bytes_max;
                return Err(format!("the value has {bytes} bytes, but a record holds only {bytes_max}: split it"));
            }
        };

        if field.is_optional && self.null.is_some_and(|null| stored == null.into()) {
            return Ok(Value::Null);
        }
        field.convert(stored, &self.speller)
    }
}

/// Returns a cell for a message or for `--bad-rows`.
fn shown(cell: Cell<'_>) -> Value {
    match cell {
        Cell::Value(value) => plain(value),
        // No text or blob accepts an object. With `null`, an import of the bad rows would silently lose the value.
        Cell::Oversized { bytes } => json!({"omitted_bytes": bytes}),
    }
}
