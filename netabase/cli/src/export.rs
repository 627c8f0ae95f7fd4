//! Exports records page by page, as CSV or as lines of JSON:
//!
//! ```text
//! {"type":"account","version":1,"record":{"id":7}}
//! {"end":true}
//! ```
//!
//! The last line shows that the export is complete. Without it, an import could not tell a failed export from a short one.
//! It also has the counters of generated keys that are ahead of their records: `"last_numbers":{"account":9}`.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};

use csv::{QuoteStyle, WriterBuilder};
use futures::future::join_all;
use indicatif::ProgressBar;
use netabase::tools::ValueType;
use netabase::{JsonEntry, JsonQuery, JsonRecords, JsonType};
use serde_json::{Value, json};

use crate::cell::{DEFAULT, is_text, marked};
use crate::export_line::{END, Line};
use crate::failure::{Failure, Result};
use crate::output::{print_json, print_text, printable, progress, write};
use crate::records::read_pages;
use crate::session::Session;

impl Session<'_> {
    pub(crate) async fn export(&self, mut types: Vec<String>, as_csv: bool) -> Result {
        let (records, all) = (self.inspector.records(), JsonQuery::all());
        if types.is_empty() {
            types = targets_first(records.types()?);
        }
        let progress = if io::stdout().is_terminal() {
            ProgressBar::hidden()
        } else {
            progress("exporting {bar:30} {human_pos} of {human_len}")
        };
        progress.set_length(0);
        for name in &types {
            self.latest(name).await?;
            if !progress.is_hidden() {
                // A damaged page must not prevent the export of the records before it.
                progress.inc_length(records.count(name, &all).await.unwrap_or(0));
            }
        }
        if as_csv {
            // CSV has no last line, so a part would look complete.
            self.inspector.check_directory(&types).await?;
            self.inspector.check_all_are_shown(&types).await.map_err(Failure::PartialExport)?;
            return export_csv(records, &types, &progress).await;
        }
        for name in &types {
            let print = |page: Vec<JsonEntry>| {
                progress.inc(page.len() as u64);
                print_json(page.into_iter().map(|entry| Line {
                    record_type: name.clone(),
                    version: Some(entry.version),
                    record: entry.record,
                }))
            };
            read_pages(records, name, &all, None, print).await.map_err(Failure::in_export)?;
        }
        self.inspector.check_directory(&types).await.map_err(Failure::DamagedExport)?;
        self.inspector.check_all_are_shown(&types).await.map_err(Failure::PartialExport)?;

        let mut last_numbers = BTreeMap::new();
        for name in &types {
            last_numbers.extend(unstored_last_number(records, name).await?.map(|last| (name, last)));
        }
        if last_numbers.is_empty() {
            return print_text(END);
        }
        print_json([json!({"end": true, "last_numbers": last_numbers})])
    }
}

/// Returns the last generated number of a record type, unless its record exists, and so takes it along.
async fn unstored_last_number(records: &JsonRecords, record_type: &str) -> Result<Option<u64>> {
    let Some(last) = records.last_number(record_type).await? else { return Ok(None) };
    Ok(records.get_record(record_type, &last.into()).await?.is_none().then_some(last))
}

/// Returns the names of the record types, each after those to which it refers, so that an import finds them.
fn targets_first(mut types: Vec<JsonType>) -> Vec<String> {
    let mut names = Vec::new();
    while !types.is_empty() {
        let waits = |known: &JsonType| {
            let mut targets = known.indexes.iter().filter_map(|index| index.references.as_ref());
            targets.any(|target| *target != known.name && types.iter().any(|other| other.name == *target))
        };
        // In a cycle, no order is right.
        let next = types.iter().position(|known| !waits(known)).unwrap_or(0);
        names.push(types.remove(next).name);
    }
    names
}

async fn export_csv(records: &JsonRecords, types: &[String], progress: &ProgressBar) -> Result {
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
    if !io::stdout().is_terminal() {
        // Without the byte order mark, Excel does not read UTF-8.
        write("\u{feff}".as_bytes())?;
    }
    print_csv([fields.iter().map(|(name, _)| marked(name)).collect()])?;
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
            .map(|((name, kind), omitted)| {
                record.get(name).map_or_else(|| (*omitted).into(), |value| cell(value, kind))
            })
            .collect();
        // An import skips empty rows.
        if cells.iter().all(String::is_empty)
            && let Some(text) = fields.iter().position(|(_, kind)| is_text(kind))
        {
            cells[text] = marked("");
        }
        Ok(cells)
    };
    let print = |page: Vec<JsonEntry>| {
        progress.inc(page.len() as u64);
        print_csv(page.iter().map(row).collect::<Result<Vec<_>>>()?)
    };
    read_pages(records, name, &JsonQuery::all(), None, print).await.map(drop)
}

/// Returns the cell for a field that `skip_serializing_if` has left out. It is empty if an import of that leaves the field out, too.
async fn omitted_cell(
    records: &JsonRecords,
    record_type: &str,
    (name, field): &(String, ValueType),
    example: &Value,
) -> &'static str {
    let empty = match field {
        ValueType::Option(_) => Value::Null,
        field if is_text(field) => "".into(),
        _ => return "",
    };
    let Some(mut probe) = example.as_object().cloned() else { return DEFAULT };
    probe.insert(name.clone(), empty);
    let stored = records.as_stored(record_type, &probe.into()).await;
    if stored.is_ok_and(|stored| stored.get(name).is_none()) { "" } else { DEFAULT }
}

fn cell(value: &Value, value_type: &ValueType) -> String {
    match (value_type, value) {
        (ValueType::Option(_), Value::Null) => String::new(),
        (_, Value::String(text)) if is_text(value_type) && text.is_empty() => String::new(),
        (ValueType::Option(inner), Value::String(text)) if is_text(inner) => marked(text),
        (ValueType::Option(inner), _) => cell(value, inner),
        // In such a field, `7` is a number.
        (ValueType::Other, Value::String(text)) if serde_json::from_str::<Value>(text).is_ok() => value.to_string(),
        (_, Value::String(text)) => marked(text),
        _ => value.to_string(),
    }
}

fn print_csv(rows: impl IntoIterator<Item = Vec<String>>) -> Result {
    // The quotes keep the spaces around a text.
    let mut writer = WriterBuilder::new().quote_style(QuoteStyle::NonNumeric).from_writer(Vec::new());
    rows.into_iter().try_for_each(|row| writer.write_record(row)).map_err(|error| Failure::Output(error.into()))?;
    let bytes = writer.into_inner().map_err(|error| Failure::Output(error.into_error()))?;
    if io::stdout().is_terminal() {
        write(printable(&String::from_utf8_lossy(&bytes)).as_bytes())
    } else {
        write(&bytes)
    }
}
