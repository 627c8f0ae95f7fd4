//! Imports the tables of a SQLite file. It checks all rows before it stores the first one.
//!
//! ```text
//! mapping ─▶ reader ─▶ value ─▶ the member checks ─▶ staging ─▶ conflicts ─▶ order ─▶ writer
//! ```
//! A write can still be refused: by an access rule, by a computed index, or after a concurrent write of another program.

mod conflicts;
mod constraint;
mod mapping;
mod order;
mod reader;
mod staging;
mod times;
mod value;
mod writer;

use std::path::Path;

use futures::{StreamExt, TryStreamExt, stream};
use netabase::JsonRecords;
use netabase::tools::CheckedRecord;
use serde_json::json;

use self::mapping::Mapping;
use self::reader::{Reader, Row};
use self::staging::Staging;
use self::writer::Writer;
use super::report::Report;
use super::{check_reason, skip_numbers};
use crate::arguments::{Import, Options, Spellings};
use crate::export_line::END;
use crate::failure::{Failure, Result};
use crate::output::counted;
use crate::sqlite::Database;

/// The member checks some batches while the next one is read.
const CHECKS_IN_FLIGHT: usize = 3;

/// Only a draft of such a row is refused, so the reason alone would not match its values.
const DRAFT_REFUSED: &str =
    "a row in a cycle is first stored without its optional references, and its type must accept that: ";

struct Importer<'i> {
    records: &'i JsonRecords,
    import: &'i Import,
    mappings: &'i [Mapping],
    reader: Reader<'i>,
    staging: Staging,
}

pub(super) async fn import(path: &Path, records: &JsonRecords, import: &Import, options: &Options) -> Result {
    let other_options = [
        ("--encoding", import.encoding.is_some()),
        ("--generate-keys", import.generate_keys),
        ("--no-quotes", import.dialect.no_quotes),
    ];
    if let Some((option, _)) = other_options.iter().find(|(_, is_given)| *is_given) {
        return Err(Failure::Usage(format!("`{option}` does not apply to a SQLite file: omit it")));
    }

    // Otherwise a UUID could not be told from other bytes.
    let records = &records.readable();

    // The file of `--bad-rows` is an export, since its rows can have several types.
    let mut report = Report::new(import, options, (String::new(), format!("{END}\n")))?;
    let database = Database::open(path)?;
    let mappings = mapping::map_tables(&database, records, import, &report).await?;

    // SQLite defines a time without a zone as UTC.
    let spellings = Spellings { utc_offset: import.spellings.utc_offset.or(Some(0)), ..import.spellings };
    let reader = Reader::new(&database, &spellings, import.dialect.null.as_deref(), records.record_bytes_max()?);
    let importer = Importer { records, import, mappings: &mappings, reader, staging: Staging::new()? };
    let result = importer.run(&mut report).await;
    report.finish(result)
}

impl Importer<'_> {
    async fn run(&self, report: &mut Report<'_>) -> Result {
        for mapping in self.mappings {
            self.stage(mapping, report).await?;
        }

        report.show_step("checking keys and references");
        conflicts::refuse_all(self.records, self.mappings, &self.staging, report).await?;
        let groups = order::groups(self.mappings);
        for group in &groups {
            order::plan(group, self.mappings, &self.staging)?;
            for &table in group {
                self.stage_drafts(&self.mappings[table], group).await?;
            }
        }

        // Otherwise nothing is stored, and these rows would only hide the cause.
        if self.import.bad_rows.is_some() {
            self.staging.refuse_referrers("it refers to a row that is refused: correct that one")?;
        }
        self.report_refusals(report)?;
        if report.has_stopped() {
            return Ok(());
        }

        // First, so that a running program does not take the numbers of rows that are still to come.
        let dry_run = self.import.dry_run;
        if !dry_run {
            let last_number = |it: &Mapping| Some((it.record_type.name.clone(), it.last_number?));
            let last_numbers: Vec<_> = self.mappings.iter().filter_map(last_number).collect();
            skip_numbers(self.records, &last_numbers, report).await?;
        }

        let writer = Writer { records: self.records, mappings: self.mappings, staging: &self.staging, dry_run };
        let written = writer.write(&groups, report).await;
        written.and(self.report_refusals(report))
    }

    async fn stage(&self, mapping: &Mapping, report: &Report<'_>) -> Result {
        let mut statement = self.reader.select(mapping)?;
        let batches = self.reader.batches(&mut statement, mapping, |_| Ok(true));
        let check = |rows: Result<Vec<Row>>| async { self.check(mapping, rows?, "").await };
        let mut batches = stream::iter(batches).map(check).buffered(CHECKS_IN_FLIGHT);

        let mut count = 0;
        while let Some(batch) = batches.try_next().await? {
            count += batch.len() as u64;
            report.show_step(&format!("checked {} of `{}`", counted(count, "row"), mapping.record_type.name));

            let mut inserts = self.staging.inserts()?;
            for (row, checked) in batch {
                // The merged fields of a record are encoded when it is stored.
                let json = mapping.record_type.eventual.then(|| row.record.to_string());
                inserts.add_row(row.id, checked.key(), json.as_ref().map_or(checked.encoded(), String::as_bytes))?;
                for (position, constraint) in mapping.constraints.iter().enumerate() {
                    for value in constraint.values(self.records, &mapping.record_type.name, &row.record)? {
                        inserts.add_value(row.id, position, &constraint.kind, &value)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Encodes the rows that begin a cycle without their optional references into their group of tables.
    async fn stage_drafts(&self, mapping: &Mapping, group: &[usize]) -> Result {
        if !self.staging.has_drafts(mapping.position)? {
            return Ok(());
        }

        let mut statement = self.reader.select(mapping)?;
        for rows in self.reader.batches(&mut statement, mapping, |id| self.staging.needs_draft(id)) {
            let mut rows = rows?;
            for constraint in mapping.constraints.iter().filter(|it| it.leads_into(group)) {
                rows.iter_mut().for_each(|row| constraint.clear(&mut row.record));
            }
            for (row, checked) in self.check(mapping, rows, DRAFT_REFUSED).await? {
                self.staging.set_draft(row.id, checked.encoded())?;
            }
        }
        Ok(())
    }

    /// Returns the rows that their Rust type accepts, and refuses the others. `context` precedes the reason.
    async fn check(&self, mapping: &Mapping, mut rows: Vec<Row>, context: &str) -> Result<Vec<(Row, CheckedRecord)>> {
        for row in &rows {
            if let Some(reason) = &row.refusal {
                self.staging.refuse(row.id, reason)?;
            }
        }
        rows.retain(|row| row.refusal.is_none());

        let records: Vec<_> = rows.iter_mut().map(|row| row.record.take()).collect();
        let outcomes = self.records.check_records(&mapping.record_type.name, &records).await?;

        let mut accepted = Vec::new();
        for ((row, record), outcome) in rows.into_iter().zip(records).zip(outcomes) {
            match outcome {
                Ok(checked) => accepted.push((Row { record, ..row }, checked)),
                Err(error) => self.staging.refuse(row.id, &format!("{context}{}", check_reason(error)))?,
            }
        }
        Ok(accepted)
    }

    /// Reports the refusals since the last call. It reads their rows again, since only encoded records are staged.
    fn report_refusals(&self, report: &mut Report<'_>) -> Result {
        for mapping in self.mappings {
            if !self.staging.has_refusals(mapping.position)? {
                continue;
            }

            let mut statement = self.reader.select(mapping)?;
            for rows in self.reader.batches(&mut statement, mapping, |id| self.staging.is_refused(id)) {
                for row in rows? {
                    let reason = self.staging.take_refusal(row.id)?;
                    let line = json!({"type": mapping.record_type.name, "record": row.record});
                    report.refuse_in_table(&mapping.table, &row.key, &line.to_string(), &reason)?;
                }
            }
        }
        Ok(())
    }
}
