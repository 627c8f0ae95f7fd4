//! Export and import. Both need the same memory for any number of records.
//!
//! ```text
//! {"type":"account","version":1,"record":{"id":7}}
//! {"end":true}
//! ```
//!
//! The last line shows that the export is complete. Without it, an import could not tell a failed export from a short one.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::path::PathBuf;

use indicatif::{HumanCount, ProgressBar};
use netabase::{Error, JsonEntry, JsonQuery, JsonRecords, JsonType};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Session;
use crate::failure::{Failure, Result};
use crate::output::{print_json, progress};
use crate::records::read_pages;

/// An import stores the lines that it has read when they have this size.
const BATCH_BYTES: usize = 1 << 20;
/// Enough for the largest record of 16 MiB, if each byte needs an escape sequence.
const LINE_BYTES_MAX: u64 = 128 << 20;

#[derive(Serialize, Deserialize)]
struct Line {
    #[serde(rename = "type")]
    record_type: String,
    /// `None` stands for the version that the cluster writes.
    version: Option<u8>,
    record: Value,
}

impl Line {
    /// Refuses a record in another version: only the program can convert it, and equal fields may have another meaning there.
    fn checked(self, types: &[JsonType]) -> Result<Self> {
        let written = types.iter().find(|known| known.name == self.record_type).map(|known| known.version);
        match self.version.zip(written) {
            Some((own, written)) if own != written => Err(Failure::Usage(format!(
                "the record has version {own}, but this cluster writes version {written}: upgrade the older cluster first, or convert the record and change its `version`"
            ))),
            _ => Ok(self),
        }
    }
}

impl Session<'_> {
    pub(crate) async fn export(&self, mut types: Vec<String>) -> Result {
        let (records, all) = (self.inspector.records(), JsonQuery::all());
        if types.is_empty() {
            types = targets_first(records.types()?);
        }
        let progress = if io::stdout().is_terminal() {
            ProgressBar::hidden()
        } else {
            progress("exporting {bar:30} {human_pos} of {human_len} records")
        };
        progress.set_length(0);
        for name in &types {
            self.latest(name).await?;
            if !progress.is_hidden() {
                progress.inc_length(records.count(name, &all).await?);
            }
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
            read_pages(records, name, &all, None, print).await?;
        }
        print_json([json!({"end": true})])
    }

    pub(crate) async fn import(&self, file: Option<PathBuf>, record_type: Option<String>) -> Result {
        let mut input: Box<dyn BufRead> = match file {
            Some(path) => Box::new(BufReader::new(File::open(&path).map_err(Failure::io(path.display().to_string()))?)),
            None => Box::new(io::stdin().lock()),
        };
        let (records, progress) = (self.inspector.records(), progress("importing: {human_pos} records"));
        let types = records.types()?;
        let (mut batch, mut text, mut has_end) = (Batch::default(), String::new(), false);
        for number in 1.. {
            text.clear();
            let line = match input.by_ref().take(LINE_BYTES_MAX).read_line(&mut text) {
                Ok(0) => break,
                Ok(_) if text.trim().is_empty() => continue,
                Ok(_) => parse(&text, record_type.as_deref())
                    .and_then(|line| line.map(|line| line.checked(&types)).transpose()),
                Err(error) => Err(Failure::io("it cannot be read")(error)),
            };
            if batch.bytes >= BATCH_BYTES || !matches!(&line, Ok(Some(line)) if line.record_type == batch.record_type) {
                progress.inc(std::mem::take(&mut batch).store(records).await?);
            }
            let line = line.map_err(|source| Failure::Import { line: number, source: source.into() })?;
            has_end = line.is_none();
            if let Some(Line { record_type, record, .. }) = line {
                (batch.record_type, batch.bytes) = (record_type, batch.bytes + text.len());
                batch.records.push(record);
                batch.numbers.push(number);
            }
        }
        let stored = progress.position() + batch.store(records).await?;
        drop(progress);
        if !has_end && record_type.is_none() {
            return Err(Failure::IncompleteExport(stored));
        }
        self.options.print(&json!({"records": stored}), || format!("Imported {} records.", HumanCount(stored)))
    }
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

/// Returns `None` for the last line of an export.
fn parse(text: &str, record_type: Option<&str>) -> Result<Option<Line>> {
    let invalid =
        |error: serde_json::Error| Failure::Usage(format!("this is not valid JSON, at column {}", error.column()));
    let json: Value = serde_json::from_str(text.trim_end()).map_err(invalid)?;
    match record_type {
        Some(name) => Ok(Some(Line { record_type: name.to_owned(), version: None, record: json })),
        None if json["end"] == true => Ok(None),
        None => serde_json::from_value(json)
            .map(Some)
            .map_err(|error| Failure::Usage(format!("{error}: for plain records, name their type with `--type`"))),
    }
}

/// Consecutive records of one type.
#[derive(Default)]
struct Batch {
    record_type: String,
    records: Vec<Value>,
    /// The line of each record.
    numbers: Vec<u64>,
    bytes: usize,
}

impl Batch {
    /// Stores the records, and returns their number.
    async fn store(self, records: &JsonRecords) -> Result<u64> {
        if self.records.is_empty() {
            return Ok(0);
        }
        let (index, source) = match records.put_records(&self.record_type, self.records).await {
            Ok(_) => return Ok(self.numbers.len() as u64),
            Err(Error::Batch { index, source, .. }) => (index as usize, *source),
            Err(error) => (0, error),
        };
        Err(Failure::Import { line: self.numbers[index], source: Box::new(source.into()) })
    }
}
