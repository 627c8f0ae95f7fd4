//! The steps of `undoStep`. A page names each one, and this connection keeps its writes.

use std::cell::RefCell;
use std::collections::VecDeque;

use netabase::JsonRecords;
use wasm_bindgen::prelude::*;

use crate::Connection;
use crate::failure::coded;

/// For all tabs together. An earlier step undoes nothing.
const STEPS_MAX: usize = 1_000;

/// The oldest one first.
#[derive(Default)]
pub(crate) struct UndoSteps(RefCell<VecDeque<Step>>);

/// The writes of a step to one record type.
struct Step {
    name: String,
    record_type: String,
    records: JsonRecords,
}

impl UndoSteps {
    fn find(&self, name: &str, record_type: &str) -> Option<JsonRecords> {
        let steps = self.0.borrow();
        let step = steps.iter().rev().find(|step| step.name == name && step.record_type == record_type);
        step.map(|step| step.records.clone())
    }

    fn add(&self, step: Step) {
        let mut steps = self.0.borrow_mut();
        if steps.len() == STEPS_MAX {
            steps.pop_front();
        }
        steps.push_back(step);
    }
}

#[wasm_bindgen]
impl Connection {
    /// Withdraws the writes of a step to one record type. Returns whether that has changed a record.
    pub async fn undo(&self, record_type: String, step: String) -> Result<bool, JsError> {
        match self.undo_steps.find(&step, &record_type) {
            Some(records) => records.undo_writes().await.map_err(coded),
            None => Ok(false),
        }
    }
}

impl Connection {
    /// Returns the records for a write, which may belong to a step.
    pub(crate) fn in_step(&self, step: Option<String>, record_type: &str) -> Result<JsonRecords, JsError> {
        let Some(name) = step else { return Ok(self.records.clone()) };
        if let Some(records) = self.undo_steps.find(&name, record_type) {
            return Ok(records);
        }

        let records = self.records.undo_step(record_type).map_err(coded)?;
        self.undo_steps.add(Step { name, record_type: record_type.to_owned(), records: records.clone() });
        Ok(records)
    }
}
