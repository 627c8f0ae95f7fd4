//! Runs the mix in Netabase with concurrent callers, and reports on each kind of transaction.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::AtomicU32;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::input::{Answer, Call, Input};
use super::netabase::transact;
use super::tables::Db;
use super::{Measurement, Workload};
use crate::Result;
use crate::load::callers_text;
use crate::usage::own_cpu_time;

pub(super) struct FinishedCall {
    pub(super) call: Call,
    pub(super) outcome: netabase::Result<Answer>,
    closure_runs: u32,
    latency: Duration,
}

pub(super) struct Report {
    callers: usize,
    /// Does not count failed calls as transactions.
    measurement: Measurement,
    calls: Vec<FinishedCall>,
}

/// Runs one caller for each stream of input.
pub(super) async fn run(workload: Workload, db: &Db, streams: Range<u32>, time: Duration) -> Result<Report> {
    let callers = streams.len();
    let cpu_before = own_cpu_time()?;
    let began = Instant::now();

    let mut tasks = JoinSet::new();
    for (terminal, stream) in (0..).zip(streams) {
        tasks.spawn(call_until(began + time, db.clone(), Input::new(workload, stream), terminal));
    }
    let calls_by_caller = tasks.join_all().await;
    let elapsed = began.elapsed();
    let cpu_time = own_cpu_time()? - cpu_before;

    let calls: Vec<_> = calls_by_caller.into_iter().flatten().collect();
    let transactions = calls.iter().filter(|call| call.outcome.is_ok()).count();
    Ok(Report { callers, measurement: Measurement { transactions, elapsed, cpu_time }, calls })
}

async fn call_until(deadline: Instant, db: Db, mut input: Input, terminal: u32) -> Vec<FinishedCall> {
    let mut finished = Vec::new();
    while Instant::now() < deadline {
        let call = input.call(terminal);
        let runs = AtomicU32::new(0);
        let began = Instant::now();
        let outcome = transact(&db, &call, &runs).await;
        finished.push(FinishedCall { call, outcome, closure_runs: runs.into_inner(), latency: began.elapsed() });
    }
    finished
}

impl Report {
    pub(super) fn calls(&self) -> &[FinishedCall] {
        &self.calls
    }

    pub(super) fn failures(&self) -> usize {
        self.calls.len() - self.measurement.transactions
    }

    pub(super) fn print(&self, name: &str, sqlite: &Measurement) {
        self.measurement.print(&format!("{name}, {}", callers_text(self.callers)), sqlite);

        let mut by_kind = BTreeMap::<_, Vec<_>>::new();
        for finished in &self.calls {
            by_kind.entry(finished.call.transaction.name()).or_default().push(finished);
        }
        for (kind, calls) in by_kind {
            print_kind(kind, calls);
        }
    }
}

/// `calls` must not be empty.
fn print_kind(kind: &str, mut calls: Vec<&FinishedCall>) {
    let count = calls.len();
    let runs_mean = calls.iter().map(|call| f64::from(call.closure_runs)).sum::<f64>() / count as f64;
    let runs_max = calls.iter().map(|call| call.closure_runs).max().unwrap_or(0);

    calls.sort_unstable_by_key(|call| call.latency);
    let [median, p99, longest] = [50, 99, 100].map(|percent| calls[(count - 1) * percent / 100].latency);
    println!(
        "    {kind:<13}{count:>7} calls {runs_mean:>6.2} runs each, at most {runs_max:>3}; \
         median {median:>7.1?}, 99% {p99:>7.1?}, longest {longest:>7.1?}"
    );

    let mut errors = BTreeMap::<_, usize>::new();
    for error in calls.iter().filter_map(|call| call.outcome.as_ref().err()) {
        *errors.entry(error.to_string()).or_default() += 1;
    }
    for (error, count) in errors {
        println!("      {count} failed: {error}");
    }
}
