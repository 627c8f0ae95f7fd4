//! Finds the records that still violate a new constraint after the last step, and have no note.
//!
//! The switch has left those violations to the steps. The conversion would find one too late, when the retired values that can correct
//! it are erased.

use bytes::Bytes;

use super::batch::{Program, StepBatch};
use crate::collections::HashMap;
use crate::error::Result;
use crate::schema::{Plan, RecordId, ValueVersion};
use crate::storage::RowsExt;

const FURTHER_KEYS_MAX: usize = 9;

pub(super) struct Leftovers {
    /// The first violating record, and what it violates.
    pub(super) record: RecordId,
    pub(super) key: Bytes,
    violation: String,
    further: Vec<(RecordId, Bytes)>,
    unnamed: u64,
}

impl Leftovers {
    /// `is_ignored` returns whether a step may have run without some constraints of a type. It may then have removed the target of a
    /// record that was valid when it was written.
    pub(super) fn find(
        program: &Program,
        batch: &StepBatch,
        is_ignored: impl Fn(RecordId) -> bool,
    ) -> Result<Option<Leftovers>> {
        let rows = batch.rows();
        let versions = batch.versions();
        let mut found: Option<Leftovers> = None;
        for (record, vtable) in program.catalog.records().filter(|(record, _)| batch.is_paused(*record)) {
            let rising = versions.preparation().and_then(|preparation| preparation.plan.rising(record));
            let checks_written = is_ignored(record) && !vtable.retired;
            if !checks_written && rising.is_none_or(|rising| rising.constraints.is_empty()) {
                continue;
            }

            let mut unclaimed = HashMap::default();
            for row in rows.select(&Plan::all(record), vtable)? {
                let row = row?;
                if !checks_written && ValueVersion::of(&row.value) == vtable.version {
                    continue;
                }
                let Some(violation) = program.rules.violation(rows, versions, record, &row.key, &mut unclaimed)? else {
                    continue;
                };
                match &mut found {
                    None => {
                        found = Some(Leftovers { record, key: row.key, violation, further: Vec::new(), unnamed: 0 })
                    }
                    Some(found) if found.further.len() < FURTHER_KEYS_MAX => found.further.push((record, row.key)),
                    Some(found) => found.unnamed += 1,
                }
            }
        }
        Ok(found)
    }

    pub(super) fn describe(&self, program: &Program) -> String {
        let name = |record| program.catalog.rust_name(record);
        let mut text = format!(
            "it is the last step, and none has corrected this `{}`: {}. Do that in a new step",
            name(self.record),
            self.violation
        );

        let further =
            self.further.iter().map(|(it, key)| format!("`{}` {}", name(*it), program.rules.show_key(*it, key)));
        if !self.further.is_empty() {
            text += &format!(". Further violating records: {}", Vec::from_iter(further).join(", "));
        }
        if self.unnamed > 0 {
            text += &format!(", and {} more", self.unnamed);
        }
        text
    }
}
