//! Finds out what an input is, and reads its rows as records of their types.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::mem::take;

use netabase::JsonRecords;
use netabase::tools::ValueType;
use serde_json::Value;

use super::json::{JsonRows, float_notice, with_digits};
use super::row::{Known, Place, Row};
use super::spelling::{Marks, Speller};
use super::table::Table;
use super::text::{Text, is_comment};
use crate::arguments::{DecimalMark, Import, is_standard_stream};
use crate::export_line::{END, Line};
use crate::failure::{Failure, Result};
use crate::output::shortened;

pub(super) struct Source<'s> {
    rows: Rows,
    /// `None` for an export, in which each row names its type.
    record_type: Option<&'s str>,
    types: BTreeMap<String, Known>,
    speller: Speller<'s>,
    /// Whether the last row so far is the end of an export.
    has_end: bool,
    /// The counters of generated keys in the export, for the record types of this schema.
    pub(super) last_numbers: Vec<(String, u64)>,
    /// The first row with text that differs from what a keyboard types for it.
    lookalike: Option<(Place, &'static str)>,
    /// For the first decimal number that seems to have the digits of a float.
    float_notice: Option<String>,
}

enum Rows {
    Json(JsonRows),
    Table(Box<Table>),
}

impl<'s> Source<'s> {
    pub(super) async fn open(import: &'s Import, records: &JsonRecords) -> Result<Source<'s>> {
        let (record_type, mut types) = (import.record_type.as_deref(), BTreeMap::new());
        for known in record_type.map_or_else(|| records.types(), |name| Ok(vec![records.describe(name)?]))? {
            let value_type = records.field_types(&known.name).await?;
            let generated = records.generated_field(&known.name)?;
            let line_type = ValueType::Struct(vec![("record".to_owned(), value_type.clone())]);
            types
                .insert(known.name, Known { version: known.version, value_type, line_type, key: known.key, generated });
        }
        let rows = Rows::open(import, record_type.map(|name| &types[name]), records.record_bytes_max()?)?;
        let has_semicolons = matches!(&rows, Rows::Table(table) if table.separator() == b';');
        let usual_mark = if has_semicolons { DecimalMark::Comma } else { DecimalMark::Point };
        let (marks, is_table) = (Marks::new(import.spellings.decimal, usual_mark), matches!(rows, Rows::Table(_)));
        Ok(Source {
            rows,
            record_type,
            types,
            speller: Speller { options: &import.spellings, marks, is_table, ignored: RefCell::default() },
            has_end: false,
            last_numbers: Vec::new(),
            lookalike: None,
            float_notice: None,
        })
    }

    /// Returns the field for which rows need a generated key.
    pub(super) fn generated_field(&self) -> Option<String> {
        self.types.get(self.record_type?)?.generated.clone()
    }

    /// Returns the text before and after some of these rows that makes them an input of the same kind.
    pub(super) fn frame(&self) -> (String, String) {
        match &self.rows {
            Rows::Table(table) => (table.header.clone(), String::new()),
            Rows::Json(_) if self.record_type.is_none() => (String::new(), format!("{END}\n")),
            Rows::Json(_) => Default::default(),
        }
    }

    /// Returns the notices since the last call.
    pub(super) fn take_notices(&mut self) -> Vec<String> {
        let mut notices = if let Rows::Table(table) = &mut self.rows { take(&mut table.notices) } else { Vec::new() };
        let ignored = self.speller.ignored.take().into_iter();
        notices.extend(ignored.map(|name| format!("The member `{name}` is no field, and is not imported.")));
        notices.extend(self.lookalike.take().map(|(place, kind)| {
            format!("Text with {kind}, first in {place}, is kept as it is. It does not equal typed text that looks the same.")
        }));
        notices.extend(self.float_notice.take());
        notices
    }

    /// Returns the next row with the name of its record type, which is empty if a refused row has none.
    pub(super) fn next(&mut self) -> Result<Option<(String, Row)>> {
        loop {
            let row = match &mut self.rows {
                Rows::Json(rows) => rows.next()?,
                Rows::Table(table) => table.next()?,
            };
            let Some(Row { place, text, record }) = row else {
                let ends_early = "the export ends early: run the export and the import again";
                return if self.has_end || self.record_type.is_some() {
                    Ok(None)
                } else {
                    Err(Failure::Usage(ends_early.into()))
                };
            };
            let usage = |advice: &str| Err(Failure::Usage(format!("{place}: {advice}")));
            let is_exported = |line: &Value| line["type"].is_string() && line.get("record").is_some();
            self.has_end = false;
            let (name, record) = match (self.record_type, record) {
                (None, Ok(line)) if line["end"] == true => {
                    let Ok(numbers) =
                        serde_json::from_value::<Option<BTreeMap<String, u64>>>(line["last_numbers"].clone())
                    else {
                        return usage(
                            "`last_numbers` needs a whole number for each record type: correct it, or remove it",
                        );
                    };
                    self.last_numbers
                        .extend(numbers.into_iter().flatten().filter(|(name, _)| self.types.contains_key(name)));
                    self.has_end = true;
                    continue;
                }
                (None, Ok(line)) if !is_exported(&line) => {
                    return usage("for plain records, name their type with `--type`");
                }
                (None, line) => match line.and_then(|line| self.exported(line, &text)) {
                    Ok(line) => (line.record_type, Ok(line.record)),
                    Err(reason) => (String::new(), Err(reason)),
                },
                (Some(name), Ok(line)) if is_exported(&line) && self.types[name].lacks_field("record") => {
                    return usage("this is an export: omit `--type`");
                }
                (Some(name), Ok(record)) if !self.speller.is_table => {
                    let value_type = &self.types[name].value_type;
                    let record = with_digits(record, &text, value_type);
                    if let (Ok(record), None) = (&record, &self.float_notice) {
                        self.float_notice = float_notice(record, value_type);
                    }
                    (name.to_owned(), record)
                }
                (Some(name), record) => (name.to_owned(), record),
            };
            // The values of an export are spelled as their types write them.
            let is_exact = self.record_type.is_none() && !self.speller.options.ignore_unknown;
            let record = record.and_then(|mut record| match &self.types[&name] {
                _ if is_exact => Ok(record),
                known => self.speller.respell(&mut record, &known.value_type).map(|()| record),
            });
            if self.record_type.is_some() && self.lookalike.is_none() {
                self.lookalike = record.as_ref().ok().and_then(lookalike).map(|kind| (place, kind));
            }
            return Ok(Some((name, Row { place, text, record })));
        }
    }

    /// Refuses a record in another version: only the program can convert it, and equal fields may have another meaning there.
    fn exported(&self, mut line: Value, text: &str) -> Result<Line, String> {
        if let Some(known) = line["type"].as_str().and_then(|name| self.types.get(name)) {
            line = with_digits(line, text, &known.line_type)?;
        }
        let line: Line = serde_json::from_value(line).map_err(|_| "its `version` is no number from 1 to 255")?;
        match (self.types.get(&line.record_type).map(|known| known.version), line.version) {
            (None, _) => {
                let names: Vec<&str> = self.types.keys().map(String::as_str).collect();
                Err(format!(
                    "the schema has no record type `{}`: it has {}",
                    shortened(&line.record_type),
                    names.join(", ")
                ))
            }
            (Some(written), Some(own)) if own != written => Err(format!(
                "the record has version {own}, but this cluster writes version {written}: convert the record and change its `version`, or import it with a program of version {own} and then upgrade the older cluster. If it comes from a restored backup, start your current program once on that directory, and export again"
            )),
            _ => Ok(line),
        }
    }
}

/// Names the first character in a value that a reader cannot tell from its usual form.
fn lookalike(value: &Value) -> Option<&'static str> {
    match value {
        Value::String(text) if !text.is_ascii() => text.chars().find_map(|letter| match letter {
            '\u{300}'..='\u{36f}' => Some("accents as separate characters"),
            '\u{a0}' | '\u{202f}' => Some("no-break spaces"),
            _ => None,
        }),
        Value::Array(elements) => elements.iter().find_map(lookalike),
        Value::Object(entries) => entries.values().find_map(lookalike),
        _ => None,
    }
}

impl Known {
    fn lacks_field(&self, field: &str) -> bool {
        matches!(&self.value_type, ValueType::Struct(fields) if fields.iter().all(|(name, _)| name != field))
    }
}

impl Rows {
    fn open(import: &Import, known: Option<&Known>, record_bytes_max: usize) -> Result<Rows> {
        let value_type = known.map(|known| &known.value_type);
        let file = import.file.as_deref().filter(|path| !is_standard_stream(path));
        let input: Box<dyn Read> = match file {
            Some(path) => Box::new(File::open(path).map_err(Failure::io(path.display().to_string()))?),
            None => Box::new(io::stdin().lock()),
        };
        let mut text = Text::new(input, import.encoding, record_bytes_max)?;
        let mut lines = text.head(1)?.split(|byte| b"\r\n".contains(byte)).map(<[u8]>::trim_ascii_start);
        // In a table, `#` can begin the header and each row.
        let is_json = |first: &u8| b"{[".contains(first);
        let after_comments = lines.clone().find(|line| !line.is_empty() && !is_comment(line)).map(|line| line[0]);
        let first = after_comments.filter(is_json).or_else(|| lines.find_map(|line| line.first().copied()));
        let ending = file.and_then(|path| path.extension()?.to_str()).map(str::to_ascii_lowercase);
        let is_table = match (ending.as_deref(), first) {
            (Some("json" | "jsonl" | "ndjson"), _) | (_, None | Some(b'{')) => false,
            (Some("csv" | "tsv" | "tab"), _) => true,
            // Records without field names, such as numbers, are JSON as well.
            (_, Some(first)) => first != b'[' && matches!(value_type, None | Some(ValueType::Struct(_))),
        };
        match known.zip(value_type) {
            _ if !is_table => {
                let are_arrays = matches!(value_type, Some(ValueType::List(_) | ValueType::Tuple(_)));
                Ok(Rows::Json(JsonRows::new(text, !are_arrays)))
            }
            Some((known, ValueType::Struct(fields))) => {
                Table::new(text, known, fields, import).map(|table| Rows::Table(table.into()))
            }
            Some(_) => {
                Err(Failure::Usage("a table needs a struct with field names and without `flatten`: use JSON".into()))
            }
            None => Err(Failure::Usage(
                "this is not an export: for a table, name the type of its records with `--type`".into(),
            )),
        }
    }
}
