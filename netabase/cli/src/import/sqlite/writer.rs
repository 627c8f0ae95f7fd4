//! Stores the staged rows. A transaction keeps the order of its rows, and costs less than a write for each.

use std::iter::Peekable;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use netabase::{Error, JsonRecords};
use rusqlite::Row;

use super::mapping::Mapping;
use super::staging::{RowId, Staging, parse_json};
use crate::failure::{Failure, Result};
use crate::import::is_refusal;
use crate::import::report::Report;

const TRANSACTION_ROWS_MAX: usize = 1_024;
const TRANSACTION_BYTES_MAX: usize = 128 << 10;
/// An upper bound of what a write adds to its value in a transaction.
const WRITE_BYTES: usize = 32;
const TRANSACTIONS_IN_FLIGHT: usize = 4;

const INDEPENDENT_ROWS: &str = "
    SELECT id, value, FALSE, id IN replacing FROM records
    WHERE id BETWEEN ? AND ? AND NOT EXISTS (SELECT 1 FROM steps WHERE steps.id = records.id)";
const STEPS: &str = "
    SELECT id, iif(is_draft, drafts.value, records.value), is_draft, id IN replacing
    FROM steps CROSS JOIN records USING (id) LEFT JOIN drafts USING (id) WHERE first_table = ? ORDER BY position";

pub(super) struct Writer<'w> {
    pub(super) records: &'w JsonRecords,
    pub(super) mappings: &'w [Mapping],
    pub(super) staging: &'w Staging,
    pub(super) dry_run: bool,
}

struct Write {
    id: RowId,
    value: Vec<u8>,
    is_draft: bool,
    replaces: bool,
}

impl TryFrom<&Row<'_>> for Write {
    type Error = rusqlite::Error;

    fn try_from(row: &Row<'_>) -> rusqlite::Result<Write> {
        Ok(Write { id: row.get(0)?, value: row.get(1)?, is_draft: row.get(2)?, replaces: row.get(3)? })
    }
}

impl Writer<'_> {
    pub(super) async fn write(&self, groups: &[Vec<usize>], report: &mut Report<'_>) -> Result {
        let mut independent_rows = self.staging.prepare(INDEPENDENT_ROWS)?;
        let mut steps = self.staging.prepare(STEPS)?;
        for group in groups {
            for &table in group {
                report.show_step(&format!("storing `{}`", self.mappings[table].record_type.name));
                self.write_all(independent_rows.rows(RowId::bounds(table))?, TRANSACTIONS_IN_FLIGHT, report).await?;
            }
            // Concurrent transactions may be applied in any order.
            self.write_all(steps.rows([group[0] as i64])?, 1, report).await?;
        }
        Ok(())
    }

    async fn write_all(
        &self,
        writes: impl Iterator<Item = Result<Write>>,
        in_flight_max: usize,
        report: &mut Report<'_>,
    ) -> Result {
        let bytes_max = self.records.record_bytes_max()?.min(TRANSACTION_BYTES_MAX);
        let mut writes = writes.peekable();
        let mut in_flight = FuturesUnordered::new();
        let mut result = Ok(());
        loop {
            while result.is_ok() && in_flight.len() < in_flight_max && writes.peek().is_some() {
                let batch = next_batch(&mut writes, bytes_max)?;
                in_flight.push(async move { (self.put(&batch).await, batch) });
            }

            // After a failure, the transactions in flight must still be counted.
            let Some((outcome, batch)) = in_flight.next().await else { return result };
            result = result.and(match outcome {
                Err(Failure::Database(error)) if is_refusal(&error) => self.put_each(&batch, report).await,
                outcome => count(&batch, outcome, report),
            });
        }
    }

    /// Finds the rows for which a transaction was refused.
    async fn put_each(&self, batch: &[Write], report: &mut Report<'_>) -> Result {
        for single in batch.chunks(1) {
            match self.put(single).await {
                Err(Failure::Database(error)) if is_refusal(&error) => {
                    self.staging.refuse(single[0].id, &error.to_string())?;
                    if report.is_strict() {
                        let advice = "correct it and import again, or skip such rows with `--bad-rows FILE`";
                        return Err(Failure::Usage(format!("the cluster has refused a row after the check: {advice}")));
                    }
                }
                outcome => count(single, outcome, report)?,
            }
        }
        Ok(())
    }

    async fn put(&self, batch: &[Write]) -> Result {
        if self.dry_run {
            return Ok(());
        }

        let record_type = &self.mappings[batch[0].id.table()].record_type;
        let values = batch.iter().map(|write| &write.value);
        if record_type.eventual {
            self.records.put_records(&record_type.name, values.map(parse_json).collect::<Result<_>>()?).await?;
        } else {
            self.records.put_encoded(&record_type.name, values.cloned().collect()).await?;
        }
        Ok(())
    }
}

/// Returns the next write, and the following ones of its table that fit.
fn next_batch(writes: &mut Peekable<impl Iterator<Item = Result<Write>>>, bytes_max: usize) -> Result<Vec<Write>> {
    let mut batch = Vec::new();
    let mut bytes = WRITE_BYTES;
    while let Some(write) = writes.next().transpose()? {
        let table = write.id.table();
        bytes += WRITE_BYTES + write.value.len();
        batch.push(write);

        let fits = matches!(writes.peek(), Some(Ok(next)) if next.id.table() == table && bytes + next.value.len() <= bytes_max);
        if !fits || batch.len() == TRANSACTION_ROWS_MAX {
            break;
        }
    }
    Ok(batch)
}

fn count(batch: &[Write], outcome: Result, report: &mut Report<'_>) -> Result {
    for write in batch.iter().filter(|write| !write.is_draft) {
        match &outcome {
            Ok(()) => report.count_accepted(write.replaces),
            Err(Failure::Database(Error::Batch { applied: 1.., .. })) => report.count_unknown(),
            Err(Failure::Database(error)) if error.may_have_happened() => report.count_unknown(),
            Err(_) => {}
        }
    }
    outcome
}
