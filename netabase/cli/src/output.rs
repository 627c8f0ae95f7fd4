//! Prints results for people or as JSON. Results go to standard output; progress, hints and errors go to standard error.

use std::borrow::Cow;
use std::io::{self, Write};
use std::time::Duration;

use comfy_table::{Table, presets};
use indicatif::{HumanCount, ProgressBar, ProgressFinish, ProgressStyle};
use netabase::console::is_hidden;
use netabase::tools::ValueType;
use serde::Serialize;
use serde_json::Value;

use crate::arguments::Options;
use crate::failure::{Failure, Result};

/// A longer value is cut off in tables and messages.
const CELL_CHARS_MAX: usize = 60;

impl Options {
    /// Prints `value` with `--json`, and otherwise the text.
    pub(crate) fn print(&self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result {
        if self.json { print_json([value]) } else { print_text(&text()) }
    }
}

pub(crate) fn print_text(text: &str) -> Result {
    write(format!("{}\n", printable(text)).as_bytes())
}

/// Prints one line for each value.
pub(crate) fn print_json(values: impl IntoIterator<Item = impl Serialize>) -> Result {
    let mut lines = Vec::new();
    for value in values {
        serde_json::to_writer(&mut lines, &value).map_err(|error| Failure::Output(error.into()))?;
        lines.push(b'\n');
    }
    write(printable(&String::from_utf8_lossy(&lines)).as_bytes())
}

/// Prints a line to standard error.
pub(crate) fn note(text: &str) {
    // If that fails, there is no place to report it.
    let _ = writeln!(io::stderr(), "{}", printable(text));
}

pub(crate) fn write(bytes: &[u8]) -> Result {
    io::stdout().write_all(bytes).map_err(Failure::Output)
}

/// Escapes the characters with which a record could send commands to the terminal, or reorder the text around it. JSON stays valid,
/// and keeps its meaning.
pub(crate) fn printable(text: &str) -> Cow<'_, str> {
    let is_escaped = |letter| letter != '\n' && is_hidden(letter);
    if !text.contains(is_escaped) {
        return text.into();
    }
    let shown = |letter| if is_escaped(letter) { format!("\\u{:04x}", u32::from(letter)) } else { letter.to_string() };
    text.chars().map(shown).collect()
}

pub(crate) fn table(header: &[impl ToString], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header.iter().map(ToString::to_string)).add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt()
}

/// A table with a column for each field. During an upgrade, records have the fields of different versions.
pub(crate) struct RecordTable {
    fields: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl RecordTable {
    pub(crate) fn new(fields: Vec<String>) -> Self {
        RecordTable { fields, rows: Vec::new() }
    }

    pub(crate) fn add(&mut self, record: &Value) {
        let has_columns = self.fields.iter().any(|field| record.get(field).is_some());
        let Some(values) = record.as_object().filter(|_| has_columns) else {
            return self.rows.push(vec![cell(record)]);
        };

        for name in values.keys() {
            if !self.fields.contains(name) {
                self.fields.push(name.clone());
            }
        }
        self.rows.push(self.fields.iter().map(|field| values.get(field).map(cell).unwrap_or_default()).collect());
    }

    pub(crate) fn into_text(self) -> String {
        table(&self.fields, self.rows)
    }
}

/// Returns a value in one short line. A string only has quotes if it would be misread without them.
pub(crate) fn cell(value: &Value) -> String {
    let is_clear = |text: &&str| {
        !["", "null"].contains(text) && text.trim() == *text && !text.starts_with('"') && !text.contains(is_hidden)
    };
    printable(&shortened(&value.as_str().filter(is_clear).map_or_else(|| value.to_string(), str::to_owned))).into()
}

pub(crate) fn shortened(text: &str) -> String {
    text.char_indices().nth(CELL_CHARS_MAX).map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// Returns a number with its noun: `1 row`, `2,000 rows`.
pub(crate) fn counted(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", HumanCount(number), if number == 1 { "" } else { "s" })
}

/// Returns a record as indented JSON, with the fields in their order in Rust.
pub(crate) fn record_text(record: &Value, record_type: &ValueType) -> String {
    serde_json::to_string_pretty(&record_type.ordered(record)).expect("JSON always encodes")
}

/// Shows progress until the result is dropped, if standard error is a terminal.
pub(crate) fn progress(template: &str) -> ProgressBar {
    let style =
        ProgressStyle::with_template(&format!("{{spinner}} {template} ({{elapsed}})")).expect("each template is valid");
    let bar = ProgressBar::no_length().with_style(style).with_finish(ProgressFinish::AndClear);
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}
