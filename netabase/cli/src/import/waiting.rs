//! Keeps the rows that refer to a record which may come later in the input, until that is stored.
//!
//! The rows are in a temporary file. Only their keys are in memory.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};

use serde_json::Value;

use super::row::{Batch, Place, Row};
use crate::failure::{Failure, Result};

/// The place, the text and the JSON of a row. That is a string, since the list around it must not add to its depth.
type SavedRow = (Place, String, String);

#[derive(Default)]
pub(super) struct Waiting {
    /// For each record type and key, the row that waits. A later row with that key that is stored replaces it.
    places: HashMap<(String, String), Place>,
    saved: Saved,
}

/// Batches in a file, as a stack.
#[derive(Default)]
pub(super) struct Saved {
    file: Option<File>,
    starts: Vec<u64>,
}

impl Waiting {
    pub(super) fn rows(&self) -> usize {
        self.places.len()
    }

    /// Notes that the row at this place waits, or with `None` that no row does. Returns the row that has waited so far.
    pub(super) fn set(&mut self, record_type: &str, key: &Value, place: Option<Place>) -> Option<Place> {
        let name = || (record_type.to_owned(), key.to_string());
        match place {
            Some(place) => self.places.insert(name(), place),
            None if self.places.is_empty() => None,
            None => self.places.remove(&name()),
        }
    }

    pub(super) fn place(&self, record_type: &str, key: &Value) -> Option<Place> {
        self.places.get(&(record_type.to_owned(), key.to_string())).copied()
    }

    pub(super) fn save(&mut self, record_type: &str, rows: Vec<(Place, String, Value)>) -> Result {
        if rows.is_empty() {
            return Ok(());
        }
        let rows: Vec<SavedRow> =
            rows.into_iter().map(|(place, text, record)| (place, text, record.to_string())).collect();
        self.saved.push(&json_of(&(record_type, rows))).map_err(failed)
    }

    /// Returns the rows that were saved so far. They wait until `set` ends that.
    pub(super) fn take(&mut self) -> Saved {
        std::mem::take(&mut self.saved)
    }
}

impl Saved {
    fn push(&mut self, batch: &[u8]) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile()?),
        };
        self.starts.push(file.stream_position()?);
        file.write_all(batch)
    }

    /// Returns the last batch, with its last row first. So a chain of rows that each refer to the next one needs few passes.
    pub(super) fn pop(&mut self) -> Result<Option<Batch>> {
        let (Some(file), Some(start)) = (&mut self.file, self.starts.pop()) else { return Ok(None) };
        let mut read = || -> io::Result<Batch> {
            let mut bytes = Vec::new();
            file.seek(SeekFrom::Start(start))?;
            file.read_to_end(&mut bytes)?;
            file.set_len(start)?;
            let (record_type, rows): (String, Vec<SavedRow>) = serde_json::from_slice(&bytes)?;
            let row = |(place, text, json): SavedRow| Ok(Row { place, text, record: Ok(serde_json::from_str(&json)?) });
            Ok(Batch {
                record_type,
                rows: rows.into_iter().rev().map(row).collect::<io::Result<_>>()?,
                bytes: bytes.len(),
            })
        };
        read().map(Some).map_err(failed)
    }
}

fn json_of(value: &impl serde::Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("plain data always encodes")
}

fn failed(error: io::Error) -> Failure {
    Failure::io("the temporary file for rows that refer to later ones cannot be used")(error)
}
