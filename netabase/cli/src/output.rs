//! Prints results for people or as JSON. Results go to standard output; progress, hints and errors go to standard error.

use std::io::{self, Write};
use std::time::Duration;

use comfy_table::{Table, presets};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde::Serialize;
use serde_json::Value;

use crate::arguments::Options;
use crate::failure::{Failure, Result};

/// A longer value is cut off in tables.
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
    write(&lines)
}

pub(crate) fn write(bytes: &[u8]) -> Result {
    io::stdout().write_all(bytes).map_err(Failure::Output)
}

/// Replaces the control characters, with which a record could send commands to the terminal.
pub(crate) fn printable(text: &str) -> String {
    text.replace(|letter: char| letter.is_control() && letter != '\n', "\u{fffd}")
}

pub(crate) fn table(header: &[impl ToString], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header.iter().map(ToString::to_string)).add_rows(rows);
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt()
}

/// Returns a value in one short line.
pub(crate) fn cell(value: &Value) -> String {
    let text =
        value.as_str().filter(|text| !text.contains(char::is_control)).map_or_else(|| value.to_string(), str::to_owned);
    match text.char_indices().nth(CELL_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// Shows progress until the result is dropped, if standard error is a terminal.
pub(crate) fn progress(template: &str) -> ProgressBar {
    let style =
        ProgressStyle::with_template(&format!("{{spinner}} {template} ({{elapsed}})")).expect("each template is valid");
    let bar = ProgressBar::no_length().with_style(style).with_finish(ProgressFinish::AndClear);
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}
