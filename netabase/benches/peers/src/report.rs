//! The results of all turns, as a table and as JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::process::Command;

use serde::Serialize;

use crate::Result;
use crate::load::{KEYS, Operation, VALUE_BYTES, callers_text};
use crate::plan::Plan;
use crate::running::Measurement;
use crate::systems::System;

#[derive(Serialize)]
pub(crate) struct Report {
    commit: String,
    pub(crate) cores: usize,
    pub(crate) versions: BTreeMap<&'static str, String>,
    keys: u64,
    value_bytes: usize,
    put_seconds: u64,
    get_seconds: u64,
    results: Vec<Measured>,
    /// The cores that each system has used without calls, in each turn.
    idle_cores: BTreeMap<&'static str, Vec<f64>>,
}

/// All measurements of one operation of a system.
#[derive(Serialize)]
struct Measured {
    system: System,
    operation: Operation,
    callers: usize,
    median: Measurement,
    turns: Vec<Measurement>,
}

impl Report {
    pub(crate) fn new(plan: &Plan) -> Self {
        Report {
            commit: commit().unwrap_or_else(|| "unknown".into()),
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            versions: BTreeMap::new(),
            keys: KEYS,
            value_bytes: VALUE_BYTES,
            put_seconds: plan.time(Operation::Put).as_secs(),
            get_seconds: plan.time(Operation::LinearizableGet).as_secs(),
            results: Vec::new(),
            idle_cores: BTreeMap::new(),
        }
    }

    pub(crate) fn add(&mut self, system: System, operation: Operation, callers: usize, measurement: Measurement) {
        let same =
            |result: &&mut Measured| (result.system, result.operation, result.callers) == (system, operation, callers);
        match self.results.iter_mut().find(same) {
            Some(result) => {
                result.turns.push(measurement);
                result.median = median(&result.turns);
            }
            None => {
                self.results.push(Measured {
                    system,
                    operation,
                    callers,
                    median: measurement,
                    turns: vec![measurement],
                });
            }
        }
    }

    pub(crate) fn add_idle(&mut self, system: System, cores: f64) {
        self.idle_cores.entry(system.name()).or_default().push(cores);
    }

    /// Returns the median over all turns.
    pub(crate) fn median(&self, system: System, operation: Operation, callers: usize) -> Option<Measurement> {
        let found = self
            .results
            .iter()
            .find(|result| (result.system, result.operation, result.callers) == (system, operation, callers));
        found.map(|result| result.median)
    }

    /// Returns the numbers of callers with which an operation was measured.
    pub(crate) fn callers(&self, operation: Operation) -> Vec<usize> {
        let mut callers: Vec<usize> =
            self.results.iter().filter(|result| result.operation == operation).map(|result| result.callers).collect();
        callers.sort_unstable();
        callers.dedup();
        callers
    }

    pub(crate) fn to_json(&self) -> Result<String> {
        Ok(serde_json::to_string_pretty(self)? + "\n")
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "medians over all turns")?;
        if !self.idle_cores.is_empty() {
            writeln!(f, "\nidle")?;
        }
        for (system, turns) in &self.idle_cores {
            writeln!(f, "  {system:<16}{:>9.3} cores", median_of(turns.clone()).unwrap_or_default())?;
        }
        for operation in Operation::all() {
            for callers in self.callers(operation) {
                writeln!(f, "\n{}, {}", operation.name(), callers_text(callers))?;
                let etcd = self.median(System::Etcd, operation, callers);
                for &system in System::ALL {
                    let Some(median) = self.median(system, operation, callers) else { continue };
                    write!(f, "  {:<16}{median}", system.name())?;
                    if let Some(etcd) = etcd {
                        write!(f, "  {:>6.1}x etcd", median.per_second / etcd.per_second)?;
                    }
                    writeln!(f)?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the median of each value.
fn median(turns: &[Measurement]) -> Measurement {
    let of = |value: fn(&Measurement) -> Option<f64>| median_of(turns.iter().filter_map(value).collect());
    Measurement {
        per_second: of(|turn| Some(turn.per_second)).unwrap_or_default(),
        p50_us: of(|turn| Some(turn.p50_us)).unwrap_or_default(),
        p99_us: of(|turn| Some(turn.p99_us)).unwrap_or_default(),
        cpu_us_per_call: of(|turn| turn.cpu_us_per_call),
        memory_bytes: of(|turn| turn.memory_bytes.map(|bytes| bytes as f64)).map(|bytes| bytes as u64),
    }
}

pub(crate) fn median_of(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    if values.len() % 2 == 1 { Some(values[middle]) } else { Some((values.get(middle)? + values[middle - 1]) / 2.0) }
}

/// Returns the commit of Netabase. If files have changed since, it ends with `-dirty`.
fn commit() -> Option<String> {
    let arguments = ["-C", env!("CARGO_MANIFEST_DIR"), "describe", "--always", "--dirty", "--exclude=*"];
    let output = Command::new("git").args(arguments).output().ok()?;
    let commit = String::from_utf8(output.stdout).ok()?;
    (output.status.success()).then(|| commit.trim().to_owned())
}
