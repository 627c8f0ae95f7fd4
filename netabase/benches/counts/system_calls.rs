//! Counts system calls: runs this program again under `strace`, and reads the trace between two markers.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Command;

use crate::Outcome;
use crate::operations::{Operation, Workload};

/// Makes this program the traced child. The name of an operation follows.
pub(crate) const CHILD_OPTION: &str = "--traced";
/// The child looks up this path before its first measured call and after its last one. The trace shows both lookups.
const MARKER: &str = "netabase-counts-marker";

/// The system calls of all threads during one run of a workload.
pub(crate) struct SystemCalls {
    by_name: BTreeMap<String, u64>,
    operations: u64,
}

impl SystemCalls {
    pub(crate) fn count(operation: Operation) -> Outcome<Self> {
        let trace = tempfile::NamedTempFile::new()?;
        run_traced(trace.path(), &[CHILD_OPTION, operation.name()])?;

        let mut by_name = BTreeMap::new();
        let mut markers = 0;
        for line in BufReader::new(File::open(trace.path())?).lines() {
            let line = line?;
            if line.contains(MARKER) {
                markers += 1;
            } else if markers == 1
                && let Some(name) = name_of_call(&line)
            {
                *by_name.entry(name.to_owned()).or_default() += 1;
            }
        }

        if markers != 2 {
            return Err(
                format!("the trace has {markers} markers instead of 2: check the output format of strace").into()
            );
        }
        Ok(SystemCalls { by_name, operations: operation.calls() })
    }

    /// Returns the number of system calls per operation.
    pub(crate) fn mean(&self) -> f64 {
        self.per_operation(self.by_name.values().sum())
    }

    /// Returns a list such as "futex 4.0, fdatasync 1.0", without the calls that would show as 0.0.
    pub(crate) fn most_frequent(&self) -> String {
        let mut counts = Vec::from_iter(&self.by_name);
        counts.sort_by_key(|&(_, &count)| Reverse(count));

        let mut parts = Vec::new();
        for (name, &count) in counts.into_iter().take(4) {
            let mean = self.per_operation(count);
            if mean >= 0.05 {
                parts.push(format!("{name} {mean:.1}"));
            }
        }
        parts.join(", ")
    }

    fn per_operation(&self, count: u64) -> f64 {
        count as f64 / self.operations as f64
    }
}

/// Fails if `strace` is missing, or if the system does not permit tracing.
pub(crate) fn probe() -> Outcome {
    let trace = tempfile::NamedTempFile::new()?;
    // With this option, the child does nothing.
    run_traced(trace.path(), &["--list"])
}

pub(crate) async fn run_child(name: &str) -> Outcome {
    let operation = Operation::ALL.into_iter().find(|operation| operation.name() == name);
    let operation = operation.ok_or_else(|| format!("no operation has the name `{name}`"))?;
    let workload = Workload::start(operation, tempfile::tempdir()?).await?;

    mark_trace();
    workload.run().await?;
    mark_trace();

    workload.stop().await
}

fn mark_trace() {
    // Only the system call matters, not its result.
    let _ = Path::new(MARKER).exists();
}

fn run_traced(trace: &Path, arguments: &[&str]) -> Outcome {
    let mut strace = Command::new("strace");
    // `-f` follows threads. `-s 0` omits the contents of buffers, but not paths.
    strace.args(["-f", "-s", "0", "-o"]).arg(trace);
    strace.arg(std::env::current_exe()?).args(arguments);

    let output = strace.output().map_err(|error| format!("cannot run strace: {error}"))?;
    if output.status.success() {
        return Ok(());
    }

    let errors = String::from_utf8_lossy(&output.stderr);
    let errors = Vec::from_iter(errors.lines()).join("; ");
    Err(format!("the run under strace failed ({}): {errors}", output.status).into())
}

/// Returns `futex` for `4711 futex(0x5610, …`. Returns `None` for signals, exits and the second half of an interrupted
/// line.
fn name_of_call(line: &str) -> Option<&str> {
    let (_thread, event) = line.split_once(' ')?;
    let (name, _arguments) = event.trim_start().split_once('(')?;

    let is_name = name.chars().all(|character| character.is_ascii_alphanumeric() || character == '_');
    is_name.then_some(name)
}
