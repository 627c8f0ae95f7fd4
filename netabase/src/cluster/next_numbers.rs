//! Predicts the next generated number of each record type, so that a record can travel in the command that takes its number.

use std::sync::Mutex;

use crate::collections::HashMap;
use crate::schema::RecordId;
use crate::sync::lock;

#[derive(Default)]
pub(crate) struct NextNumbers(Mutex<HashMap<RecordId, Known>>);

#[derive(Default)]
struct Known {
    /// The greatest number that an answer has assigned.
    last: u64,
    /// Each of these commands takes one number, whether its prediction is right or not.
    in_flight: u64,
}

/// A predicted number. Keep it until its command has returned.
pub(crate) struct Prediction<'n> {
    pub(crate) number: u64,
    numbers: &'n NextNumbers,
    record: RecordId,
}

impl NextNumbers {
    /// `None` before the first number of this type.
    pub(crate) fn predict(&self, record: RecordId) -> Option<Prediction<'_>> {
        let mut all = lock(&self.0);
        let known = all.get_mut(&record)?;
        known.in_flight += 1;
        Some(Prediction { number: known.last.saturating_add(known.in_flight), numbers: self, record })
    }

    pub(crate) fn on_taken(&self, record: RecordId, number: u64) {
        let mut all = lock(&self.0);
        let known = all.entry(record).or_default();
        known.last = known.last.max(number);
    }
}

impl Drop for Prediction<'_> {
    fn drop(&mut self) {
        if let Some(known) = lock(&self.numbers.0).get_mut(&self.record) {
            known.in_flight -= 1;
        }
    }
}
