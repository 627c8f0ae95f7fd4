//! Imports the records of a file, in batches. A SQLite file takes the way of `sqlite.rs`.
//!
//! ```text
//! text ─▶ json or table ─▶ spelling ─▶ the member checks ─▶ the cluster stores ─▶ report
//! └───────────── source ─────────────┘        ▲                    │ refers to a missing record
//!                                             └───── waiting ◀─────┘
//! ```
//! Invariant: each row that was read is counted as stored, kept, refused or skipped, or comes after the row that has ended the import.

mod json;
mod missing;
mod report;
mod row;
mod source;
mod spelling;
mod sqlite;
mod table;
mod text;
mod waiting;

use std::collections::HashSet;
use std::mem::take;

use futures::future::try_join_all;
use netabase::tools::CheckedRecord;
use netabase::{Error, JsonRecords, JsonType};
use serde_json::Value;

pub(crate) use self::json::read_record;
use self::missing::{Insert, insert_all};
use self::report::Report;
use self::row::{Batch, Place, Row};
use self::source::Source;
use self::spelling::is_same_name;
pub(crate) use self::text::Text;
use self::waiting::Waiting;
use crate::arguments::Import;
use crate::failure::{Failure, Result};
use crate::output::shortened;
use crate::session::Session;
use crate::sqlite::is_database;

/// A batch ends with the row that reaches one of these limits.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_ROWS: usize = 4_096;
/// A check looks up this many keys at a time.
const LOOKUPS_MAX: usize = 256;

#[derive(Clone, Copy, PartialEq)]
enum Pass {
    /// The rows come from the input.
    First,
    /// They have waited.
    Again,
    /// The previous pass has stored none of them.
    Last,
}

struct Importer<'i> {
    records: &'i JsonRecords,
    import: &'i Import,
    report: Report<'i>,
    waiting: Waiting,
    /// The key field of the record type, if it is generated.
    generated: Option<String>,
    /// The record types of which a row has had the placeholder of a generated key.
    with_placeholder: HashSet<String>,
    /// The record types and keys that a dry run would have stored.
    dry_keys: HashSet<(String, String)>,
}

impl Session<'_> {
    pub(crate) async fn import(&self, import: &Import) -> Result {
        let records = self.inspector.records();
        let records =
            &if import.spellings.ignore_unknown { records.ignoring_unknown_fields() } else { records.clone() };
        if let Some(path) = import.file.as_deref().filter(|path| is_database(path)) {
            if import.keep_existing {
                let advice = "import the file into an empty node, and pass the export of that node to this command";
                return Err(Failure::Usage(format!("`--keep-existing` does not apply to a SQLite file: {advice}")));
            }
            self.catch_up().await?;
            return sqlite::import(path, records, import, self.options).await;
        }

        if !import.time_units.is_empty() {
            return Err(Failure::Usage("`--time-unit` applies only to a SQLite file: omit it".into()));
        }
        if import.dry_run {
            self.catch_up().await?;
        }
        let mut source = Source::open(import, records).await?;
        let report = Report::new(import, self.options, source.frame())?;
        source.take_notices().iter().for_each(|notice| report.notice(notice));

        let generated = source.generated_field();
        if import.generate_keys && generated.is_none() {
            return Err(Failure::Usage("the key of this record type is not generated: omit `--generate-keys`".into()));
        }
        let mut importer = Importer {
            records,
            import,
            report,
            waiting: Waiting::default(),
            generated,
            with_placeholder: HashSet::new(),
            dry_keys: HashSet::new(),
        };
        let result = importer.run(&mut source).await;
        source.take_notices().iter().for_each(|notice| importer.report.notice(notice));
        importer.report.finish(result)
    }
}

impl Importer<'_> {
    async fn run(&mut self, source: &mut Source<'_>) -> Result {
        let mut batch = Batch::default();
        let read = loop {
            let (record_type, row) = match source.next() {
                Ok(Some(next)) => next,
                end => break end.map(drop),
            };
            if batch.bytes >= BATCH_BYTES || batch.rows.len() >= BATCH_ROWS || record_type != batch.record_type {
                self.store(take(&mut batch), Pass::First).await?;
            }
            if self.report.has_stopped() {
                break Ok(());
            }
            (batch.record_type, batch.bytes) = (record_type, batch.bytes + row.text.len());
            batch.rows.push(row);
        };
        self.store(batch, Pass::First).await?;

        let mut pass = Pass::Again;
        while self.waiting.rows() > 0 {
            let (before, mut saved) = (self.waiting.rows(), self.waiting.take());
            while let Some(batch) = saved.pop()? {
                self.store(batch, pass).await?;
            }
            if self.waiting.rows() == before {
                if pass == Pass::Last {
                    return Err(Failure::Usage(
                        "the keys of some records change each time they are read: write them out".into(),
                    ));
                }
                pass = Pass::Last;
            }
        }
        read?;
        if self.import.dry_run { Ok(()) } else { skip_numbers(self.records, &source.last_numbers, &self.report).await }
    }

    async fn store(&mut self, Batch { record_type, rows, .. }: Batch, pass: Pass) -> Result {
        let (rows, checked) = self.check(&record_type, rows, pass).await?;
        if rows.is_empty() {
            return Ok(());
        }
        if self.import.dry_run {
            return self.look_up(&record_type, &checked).await;
        }
        let (known, keys): (_, Vec<Value>) =
            (self.records.describe(&record_type)?, checked.iter().map(|it| it.key().clone()).collect());
        let outcomes = if self.import.keep_existing {
            let inserts = Vec::from_iter(rows.iter().zip(&keys).map(|((_, _, record), key)| Insert { key, record }));
            insert_all(self.records, &record_type, &inserts).await
        } else {
            let receipts = self.records.put_checked(checked, is_refusal).await?;
            receipts.into_iter().map(|receipt| Ok(receipt?.existed())).collect()
        };

        let (mut failure, mut waiting) = (None, Vec::new());
        for (((place, text, record), key), outcome) in rows.into_iter().zip(keys).zip(outcomes) {
            let waits = pass != Pass::Last && outcome.as_ref().is_err_and(|error| self.may_come_later(&known, error));
            if waits && self.waiting.place(&record_type, &key).is_some_and(|earlier| earlier != place) {
                // Until the end, it is not known which of the two can be stored.
                let reason =
                    "an earlier row has the same key, and both refer to records that are not stored yet: remove one";
                self.report.refuse(place, &text, reason)?;
                continue;
            }
            if outcome.is_ok() || waits || pass != Pass::First {
                // An earlier row with this key must not be stored after this one.
                if self.waiting.set(&record_type, &key, waits.then_some(place)).is_some_and(|earlier| earlier != place)
                {
                    self.report.count_accepted(true);
                }
            }
            match outcome {
                Ok(is_key_taken) => self.report.count_accepted(is_key_taken),
                Err(_) if waits => waiting.push((place, text, record)),
                Err(error) if is_refusal(&error) => {
                    self.report.refuse(place, &text, &reason(error, &known, &record))?
                }
                Err(error) if error.may_have_happened() => {
                    self.report.count_unknown();
                    failure = Some(error);
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or_else(|| self.waiting.save(&record_type, waiting), |error| Err(error.into()))
    }

    /// Reports the rows that their type refuses. Returns the others, as far as they are to be stored.
    async fn check(
        &mut self,
        record_type: &str,
        rows: Vec<Row>,
        pass: Pass,
    ) -> Result<(Vec<(Place, String, Value)>, Vec<CheckedRecord>)> {
        let (mut records, mut places) = (Vec::new(), Vec::new());
        for Row { place, text, mut record } in rows {
            if let Ok(given) = record {
                record = self.with_key(record_type, given).await?;
            }
            places.push((place, text, record.map(|record| records.push(record))));
        }
        let checked =
            if records.is_empty() { Vec::new() } else { self.records.check_records(record_type, &records).await? };
        let repeats_placeholder =
            pass == Pass::First && self.repeats_placeholder(record_type, checked.iter().flatten());
        let (mut checked, mut accepted) = (checked.into_iter().zip(records), (Vec::new(), Vec::new()));
        for (place, text, parsed) in places {
            let reason = match parsed.map(|()| checked.next().expect("each record has a result")) {
                Ok((Ok(checked), _)) if repeats_placeholder && checked.has_placeholder() => {
                    "another row also has the placeholder of the generated key, and one would replace the other: leave out these \
                     keys, and add `--generate-keys`"
                        .to_owned()
                }
                Ok((Ok(checked), record)) => {
                    if pass == Pass::First || self.waiting.place(record_type, checked.key()) == Some(place) {
                        accepted.0.push((place, text, record));
                        accepted.1.push(checked);
                    }
                    continue;
                }
                Ok((Err(error), _)) => check_reason(error),
                Err(reason) => reason,
            };
            self.report.refuse(place, &text, &reason)?;
            if self.report.is_strict() {
                break;
            }
        }
        Ok(accepted)
    }

    /// Returns whether several rows have the placeholder so far. Then none of this batch is stored, or the next import would double it.
    fn repeats_placeholder<'c>(&mut self, record_type: &str, batch: impl Iterator<Item = &'c CheckedRecord>) -> bool {
        let count = batch.filter(|checked| checked.has_placeholder()).count();
        count > 0 && (!self.with_placeholder.insert(record_type.to_owned()) || count > 1)
    }

    /// Gives a record a new key, or says why not. With `#[serde(default)]`, all rows without one would otherwise get the same key.
    async fn with_key(&self, record_type: &str, record: Value) -> Result<Result<Value, String>> {
        let Some(field) = self.generated.as_ref().filter(|_| record.is_object()) else { return Ok(Ok(record)) };
        Ok(match (self.import.generate_keys, record[field].is_null()) {
            (true, true) => Ok(self.records.with_new_key(record_type, record).await?),
            // A later row could have the key that an earlier one has got.
            (true, false) => {
                Err(format!("`{field}` is generated: leave it out, or import this row without `--generate-keys`"))
            }
            (false, true) => Err(format!("`{field}`: this field is missing: add it, or add `--generate-keys`")),
            (false, false) => Ok(record),
        })
    }

    /// Counts the records of a dry run.
    async fn look_up(&mut self, record_type: &str, checked: &[CheckedRecord]) -> Result {
        for some in checked.chunks(LOOKUPS_MAX) {
            let stored =
                try_join_all(some.iter().map(|checked| self.records.get_record(record_type, checked.key()))).await?;
            for (checked, stored) in some.iter().zip(stored) {
                let is_repeated = !self.dry_keys.insert((record_type.to_owned(), checked.key().to_string()));
                self.report.count_accepted(stored.is_some() || is_repeated);
            }
        }
        Ok(())
    }

    /// Whether the error is about a missing record of a type that this input can contain.
    fn may_come_later(&self, known: &JsonType, error: &Error) -> bool {
        let Error::MissingReference { index, .. } = error else { return false };
        let refers_to_own_type =
            known.indexes.iter().any(|it| it.name == *index && it.references.as_ref() == Some(&known.name));
        refers_to_own_type || self.import.record_type.is_none()
    }
}

async fn skip_numbers(records: &JsonRecords, last_numbers: &[(String, u64)], report: &Report<'_>) -> Result {
    for (name, last) in last_numbers {
        match records.skip_numbers(name, *last).await {
            Err(Error::NotAuthorized { .. }) => {
                let advice = "To prevent that, repeat the import as an admin (of an export, the last line is enough).";
                report.notice(&format!("The numbers of `{name}` up to {last} may be used again. {advice}"));
            }
            skipped => skipped?,
        }
    }
    Ok(())
}

/// Whether the error is caused by its record, so that others can be stored.
fn is_refusal(error: &Error) -> bool {
    matches!(
        error,
        Error::UniqueViolation { .. }
            | Error::MissingReference { .. }
            | Error::Codec { .. }
            | Error::CheckFailed { .. }
            | Error::RecordTooLarge { .. }
    )
}

/// Returns why a record has not passed `check_records`, without the name of its type.
fn check_reason(error: Error) -> String {
    match error {
        Error::Codec { reason, .. } | Error::CheckFailed { reason, .. } => reason,
        other => other.to_string(),
    }
}

/// Returns the message of a refused write, with the values that have caused it.
fn reason(error: Error, known: &JsonType, record: &Value) -> String {
    let (Error::UniqueViolation { index, .. } | Error::MissingReference { index, .. }) = &error else {
        return error.to_string();
    };
    let indexed = known.indexes.iter().filter(|it| it.name == *index).flat_map(|it| &it.fields);
    let fields = indexed.filter_map(|field| record.as_object()?.iter().find(|(name, _)| is_same_name(name, field)));
    let values: String =
        fields.map(|(name, value)| format!("`{name}` is {}: ", shortened(&value.to_string()))).collect();
    format!("{values}{error}")
}
