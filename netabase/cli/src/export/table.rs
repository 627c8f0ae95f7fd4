//! Exports one record type as CSV.

use std::io::{self, IsTerminal};

use futures::future::join_all;
use indicatif::ProgressBar;
use netabase::tools::ValueType;
use netabase::{JsonEntry, JsonQuery, JsonRecords};
use serde_json::Value;

use crate::cell::{DEFAULT, is_text, marked};
use crate::failure::{Failure, Result};
use crate::output::{counted, note, printable, write};
use crate::records::read_pages;

#[derive(Clone)]
enum Cell {
    Missing,
    /// It gets an apostrophe if it could be misread.
    Text(String),
    /// It never gets one.
    Literal(String),
}

impl Cell {
    fn is_blank(&self) -> bool {
        match self {
            Cell::Missing => true,
            Cell::Text(_) => false,
            Cell::Literal(text) => text.is_empty(),
        }
    }
}

pub(super) async fn export_csv(
    records: &JsonRecords,
    types: &[String],
    has_marks: bool,
    progress: &ProgressBar,
) -> Result {
    let [name] = types else {
        return Err(Failure::Usage(format!("CSV holds one record type: name one of {}", types.join(", "))));
    };
    // A directory has no example.
    let example = records.example(name).await.ok().flatten().unwrap_or_default();
    let version = records.describe(name)?.version;
    let ValueType::Struct(fields) = records.field_types(name).await? else {
        return Err(Failure::Usage("CSV needs a struct with field names and without `flatten`: omit `--csv`".into()));
    };
    let omitted = join_all(fields.iter().map(|field| omitted_cell(records, name, field, &example))).await;
    if has_marks && !io::stdout().is_terminal() {
        // Without the byte order mark, Excel does not read UTF-8.
        write("\u{feff}".as_bytes())?;
    }

    let mut printer = Printer { has_marks, marked_cells: 0 };
    printer.print([fields.iter().map(|(name, _)| Cell::Text(name.clone())).collect()])?;
    let row = |JsonEntry { key, version: stored, record, .. }: &JsonEntry| {
        let has_column = |name: &String| fields.iter().any(|(known, _)| known == name);
        if *stored != version || !record.as_object().is_some_and(|record| record.keys().all(has_column)) {
            return Err(Failure::Usage(format!(
                "the record {key} is unreadable or has another version, so the export is incomplete: omit `--csv`"
            )));
        }
        let mut cells: Vec<_> = fields
            .iter()
            .zip(&omitted)
            .map(|((name, kind), omitted)| record.get(name).map_or_else(|| omitted.clone(), |value| cell(value, kind)))
            .collect();
        // An import skips empty rows.
        if cells.iter().all(Cell::is_blank)
            && let Some(text) = fields.iter().position(|(_, kind)| is_text(kind))
        {
            cells[text] = Cell::Text(String::new());
        }
        Ok(cells)
    };
    let print = |page: Vec<JsonEntry>| {
        progress.inc(page.len() as u64);
        printer.print(page.iter().map(row).collect::<Result<Vec<_>>>()?)
    };
    read_pages(records, name, &JsonQuery::all(), None, print).await?;

    if printer.marked_cells > 0 {
        let cells = counted(printer.marked_cells, "cell");
        let advice = "`netabase import` removes it. For another database, add `--no-apostrophes`.";
        progress.suspend(|| note(&format!("Added an apostrophe to {cells}, to protect spreadsheets. {advice}")));
    }
    Ok(())
}

/// Returns the cell for a field that `skip_serializing_if` has left out. It is empty if an import of that leaves the field out, too.
async fn omitted_cell(
    records: &JsonRecords,
    record_type: &str,
    (name, field): &(String, ValueType),
    example: &Value,
) -> Cell {
    let empty = match field {
        ValueType::Option(_) => Value::Null,
        field if is_text(field) => "".into(),
        _ => return Cell::Missing,
    };
    let Some(mut probe) = example.as_object().cloned() else { return Cell::Literal(DEFAULT.into()) };
    probe.insert(name.clone(), empty.clone());
    let stored = records.as_stored(record_type, &probe.into()).await;
    if stored.is_ok_and(|stored| stored.get(name).is_none()) {
        cell(&empty, field)
    } else {
        Cell::Literal(DEFAULT.into())
    }
}

fn cell(value: &Value, value_type: &ValueType) -> Cell {
    match (value_type, value) {
        (ValueType::Option(_), Value::Null) => Cell::Missing,
        (_, Value::String(text)) if is_text(value_type) && text.is_empty() => Cell::Literal(String::new()),
        (ValueType::Option(inner), Value::String(text)) if is_text(inner) => Cell::Text(text.clone()),
        (ValueType::Option(inner), _) => cell(value, inner),
        // In such a field, `7` is a number.
        (ValueType::Other, Value::String(text)) if serde_json::from_str::<Value>(text).is_ok() => {
            Cell::Literal(value.to_string())
        }
        (_, Value::String(text)) => Cell::Text(text.clone()),
        _ => Cell::Literal(value.to_string()),
    }
}

struct Printer {
    has_marks: bool,
    marked_cells: u64,
}

impl Printer {
    fn print(&mut self, rows: impl IntoIterator<Item = Vec<Cell>>) -> Result {
        let mut lines = String::new();
        for row in rows {
            let cells: Vec<_> = row.into_iter().map(|cell| self.spell(cell)).collect();
            lines += &cells.join(",");
            lines.push('\n');
        }
        if io::stdout().is_terminal() { write(printable(&lines).as_bytes()) } else { write(lines.as_bytes()) }
    }

    fn spell(&mut self, cell: Cell) -> String {
        let text = match cell {
            // Only the quotes then tell the empty text from a missing one. `csv::Writer` cannot omit them for one cell.
            Cell::Missing if !self.has_marks => return String::new(),
            Cell::Missing => String::new(),
            Cell::Text(text) if self.has_marks => {
                let marked = marked(&text);
                self.marked_cells += u64::from(marked != text);
                marked
            }
            Cell::Text(text) | Cell::Literal(text) => text,
        };
        // The quotes keep the spaces around a text.
        if csv_core::is_non_numeric(text.as_bytes()) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text }
    }
}
