//! Reads and writes `recorded.txt`, and compares measured counts with it.

use std::fmt;

use crate::Outcome;
use crate::allocations::Allocated;
use crate::operations::Operation;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/counts/recorded.txt");

/// It selects the packages of the second tier of `.ci/run`, so that Cargo does not build the library again.
pub(crate) const RENEW_COMMAND: &str =
    "cargo test --workspace --all-features --exclude=netabase-{tour,ui-tests,systems} --bench counts -- --renew";

#[derive(Default)]
pub(crate) struct Record {
    rows: Vec<Row>,
}

struct Row {
    name: String,
    counts: Allocated,
}

impl Record {
    pub(crate) fn read() -> Outcome<Self> {
        let text = std::fs::read_to_string(PATH).map_err(|error| unusable(&error.to_string()))?;
        let mut rows = Vec::new();

        for line in text.lines() {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let row = Row::parse(line).ok_or_else(|| unusable(&format!("`{line}` is not a name with two counts")))?;
            rows.push(row);
        }
        Ok(Record { rows })
    }

    pub(crate) fn write(&self) -> Outcome {
        std::fs::write(PATH, self.to_string()).map_err(|error| format!("cannot write {PATH}: {error}").into())
    }

    pub(crate) fn push(&mut self, operation: Operation, counts: Allocated) {
        self.rows.push(Row { name: operation.name().to_owned(), counts });
    }

    /// Returns a message for each count that has risen by a fifth or more.
    pub(crate) fn rises(&self, operation: Operation, measured: Allocated) -> Outcome<Vec<String>> {
        let name = operation.name();
        let Some(row) = self.rows.iter().find(|row| row.name == name) else {
            return Err(unusable(&format!("the row `{name}` is missing")).into());
        };

        let mut rises = Vec::new();
        let mut compare = |unit: &str, recorded: usize, measured: usize| {
            // The first condition lets a count of 0 stay 0.
            if measured > recorded && measured * 5 >= recorded * 6 {
                rises.push(format!(
                    "`{name}`: the {unit} rose by a fifth or more: recorded {recorded}, measured {measured}"
                ));
            }
        };

        compare("allocations", row.counts.allocations, measured.allocations);
        compare("allocated bytes", row.counts.bytes, measured.bytes);
        Ok(rises)
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "# The counts of one call in the test profile. The check fails if a count rises by a fifth. Renew with:"
        )?;
        writeln!(f, "# {RENEW_COMMAND}")?;
        writeln!(f)?;
        writeln!(f, "{:<16}{:>12}{:>9}", "# operation", "allocations", "bytes")?;

        for Row { name, counts } in &self.rows {
            writeln!(f, "{name:<16}{:>12}{:>9}", counts.allocations, counts.bytes)?;
        }
        Ok(())
    }
}

impl Row {
    fn parse(line: &str) -> Option<Self> {
        let (rest, bytes) = line.trim_end().rsplit_once(' ')?;
        let (name, allocations) = rest.trim_end().rsplit_once(' ')?;

        let counts = Allocated { allocations: allocations.parse().ok()?, bytes: bytes.parse().ok()? };
        Some(Row { name: name.trim_end().to_owned(), counts })
    }
}

fn unusable(reason: &str) -> String {
    format!("cannot use {PATH}: {reason}. Renew the record: {RENEW_COMMAND}")
}
