//! Runs the mix with concurrent callers, and reports on each kind of transaction.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU32;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::input::{Answer, Call, Input};
use super::{Measurement, Workload};
use crate::Result;
use crate::load::callers_text;

/// Runs one transaction at a time in Netabase or PostgreSQL.
pub(super) trait Caller: Send + 'static {
    /// Counts each attempt in `runs`.
    fn transact(&mut self, call: &Call, runs: &AtomicU32) -> impl Future<Output = Outcome> + Send;
}

pub(super) type Outcome = std::result::Result<Answer, Failure>;

pub(super) struct Failure {
    pub(super) message: String,
    pub(super) may_have_happened: bool,
}

pub(super) struct FinishedCall {
    pub(super) call: Call,
    pub(super) outcome: Outcome,
    runs: u32,
    latency: Duration,
}

pub(super) struct Report {
    callers: usize,
    /// Does not count failed calls as transactions.
    measurement: Measurement,
    calls: Vec<FinishedCall>,
}

/// Gives each caller one stream of input, starting at `first_stream`. `cpu_clock` returns the CPU time of the system so far.
pub(super) async fn run(
    workload: Workload,
    handles: Vec<impl Caller>,
    first_stream: u32,
    time: Duration,
    cpu_clock: impl Fn() -> Result<Duration>,
) -> Result<Report> {
    let callers = handles.len();
    let cpu_before = cpu_clock()?;
    let began = Instant::now();

    let mut tasks = JoinSet::new();
    for (terminal, caller) in (0..).zip(handles) {
        tasks.spawn(call_until(began + time, caller, Input::new(workload, first_stream + terminal), terminal));
    }
    let calls_by_caller = tasks.join_all().await;
    let elapsed = began.elapsed();
    let cpu_time = cpu_clock()?.saturating_sub(cpu_before);

    let calls: Vec<_> = calls_by_caller.into_iter().flatten().collect();
    let transactions = calls.iter().filter(|call| call.outcome.is_ok()).count();
    Ok(Report { callers, measurement: Measurement { transactions, elapsed, cpu_time }, calls })
}

async fn call_until(deadline: Instant, mut caller: impl Caller, mut input: Input, terminal: u32) -> Vec<FinishedCall> {
    let mut finished = Vec::new();
    while Instant::now() < deadline {
        let call = input.call(terminal);
        let runs = AtomicU32::new(0);
        let began = Instant::now();
        let outcome = caller.transact(&call, &runs).await;
        finished.push(FinishedCall { call, outcome, runs: runs.into_inner(), latency: began.elapsed() });
    }
    finished
}

/// Makes the calls one after the other, and returns their answers.
pub(super) async fn call_in_order(mut caller: impl Caller, calls: Vec<Call>) -> Result<Vec<Answer>> {
    // The caller is a task, like the concurrent ones. Otherwise each answer would have to wake the main thread.
    let task = tokio::spawn(async move {
        let mut answers = Vec::new();
        for call in &calls {
            answers.push(caller.transact(call, &AtomicU32::new(0)).await.map_err(|failure| failure.message)?);
        }
        Ok(answers)
    });
    task.await?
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
    let runs_mean = calls.iter().map(|call| f64::from(call.runs)).sum::<f64>() / count as f64;
    let runs_max = calls.iter().map(|call| call.runs).max().unwrap_or(0);

    calls.sort_unstable_by_key(|call| call.latency);
    let [median, p99, longest] = [50, 99, 100].map(|percent| calls[(count - 1) * percent / 100].latency);
    println!(
        "    {kind:<13}{count:>7} calls {runs_mean:>6.2} runs each, at most {runs_max:>3}; \
         median {median:>7.1?}, 99% {p99:>7.1?}, longest {longest:>7.1?}"
    );

    let mut errors = BTreeMap::<_, usize>::new();
    for failure in calls.iter().filter_map(|call| call.outcome.as_ref().err()) {
        *errors.entry(&failure.message).or_default() += 1;
    }
    for (error, count) in errors {
        println!("      {count} failed: {error}");
    }
}
