//! Exports records page by page, as CSV or as lines of JSON:
//!
//! ```text
//! {"type":"account","version":1,"record":{"id":7}}
//! {"end":true}
//! ```
//!
//! The last line shows that the export is complete. Without it, an import could not tell a failed export from a short one.
//! It also has the counters of generated keys that are ahead of their records: `"last_numbers":{"account":9}`.

mod table;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};

use indicatif::ProgressBar;
use netabase::{Error, JsonEntry, JsonQuery, JsonRecords, JsonType};
use serde_json::json;

use self::table::export_csv;
use crate::export_line::{END, Line};
use crate::failure::{Failure, Result};
use crate::output::{print_json, print_text, progress};
use crate::session::Session;

pub(crate) enum Format {
    Json,
    /// The marks are the apostrophes that protect spreadsheets.
    Csv {
        has_marks: bool,
    },
}

impl Session<'_> {
    pub(crate) async fn export(&self, mut types: Vec<String>, format: Format) -> Result {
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
        if let Format::Csv { has_marks } = format {
            // CSV has no last line, so a part would look complete.
            self.inspector.check_directory(&types).await?;
            self.inspector.check_all_are_shown(&types).await.map_err(Failure::PartialExport)?;
            return export_csv(records, &types, has_marks, &progress).await;
        }
        let mut damage = None;
        for name in &types {
            let print = |page: Vec<JsonEntry>| {
                progress.inc(page.len() as u64);
                print_json(page.into_iter().map(|entry| Line {
                    record_type: name.clone(),
                    version: Some(entry.version),
                    record: entry.record,
                }))
            };
            if let Some(error) = read_until_damage(records, name, &all, print).await? {
                damage.get_or_insert(error);
                read_until_damage(records, name, &all.clone().reverse(), print).await?;
            }
        }
        if let Some(error) = damage {
            return Err(Failure::DamagedExport(error));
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

/// Passes the records to `each`, up to the end or to a damaged page. Returns the error of such a page.
async fn read_until_damage(
    records: &JsonRecords,
    record_type: &str,
    query: &JsonQuery,
    each: impl Fn(Vec<JsonEntry>) -> Result,
) -> Result<Option<Error>> {
    let mut limit = usize::MAX;
    let mut token = None;
    loop {
        match records.page(record_type, &query.clone().limit(limit), token.as_ref()).await {
            Ok(page) => {
                each(page.records)?;
                let Some(next) = page.next else { return Ok(None) };
                token = Some(next);
            }
            // A batch fails as a whole, so its first records may be intact.
            Err(Error::DataDirectory { .. }) if limit > 1 => limit = 1,
            Err(error @ Error::DataDirectory { .. }) => return Ok(Some(error)),
            Err(error) => return Err(error.into()),
        }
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
