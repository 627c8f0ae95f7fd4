//! `--tpcc N`: a workload modelled on TPC-C, in one node of Netabase and in SQLite. It is no official TPC-C result.
//!
//! ```text
//! population ─▶ tables of both ◀─ netabase, sqlite ◀─ one caller (here) ◀─ input
//!                     ▲           (the transactions)   or many (callers)
//!                 conditions
//! ```
//!
//! Both run in this process, and sync each commit. The clauses in these modules are those of the TPC-C specification.

mod callers;
mod conditions;
mod input;
mod netabase;
mod population;
mod rules;
mod sqlite;
mod tables;

use std::sync::atomic::AtomicU32;
use std::time::{Duration, Instant};

use ::netabase::Role;

use self::input::{Answer, Call, Input};
use self::sqlite::Sqlite;
use self::tables::Db;
use crate::Result;
use crate::plan::Plan;
use crate::systems::netabase::wait_for_flush;
use crate::usage::{own_cpu_time, thread_cpu_time};

// Each caller has its own stream of input, so that no two calls have the same timestamp.
const LOAD_STREAM: u32 = 0;
const ONE_CALLER_STREAM: u32 = 1;
const FIRST_CONCURRENT_STREAM: u32 = 2;

/// The size of the data, and the input.
#[derive(Clone, Copy)]
pub(crate) struct Workload {
    pub(crate) warehouses: u32,
    pub(crate) items: u32,
    pub(crate) customers_per_district: u32,
    pub(crate) calls_per_turn: u32,
    pub(crate) seed: u32,
}

impl Default for Workload {
    /// Has no warehouses, so it does not run.
    fn default() -> Workload {
        Workload { warehouses: 0, items: 100_000, customers_per_district: 3000, calls_per_turn: 2000, seed: 1 }
    }
}

/// A number of transactions, and the time that they took together.
#[derive(Default)]
struct Measurement {
    transactions: usize,
    elapsed: Duration,
    cpu_time: Duration,
}

impl Measurement {
    fn rate(&self) -> f64 {
        self.transactions as f64 / self.elapsed.as_secs_f64()
    }

    fn print(&self, name: &str, sqlite: &Measurement) {
        let rate = self.rate();
        let ratio = rate / sqlite.rate();
        let cpu_micros = self.cpu_time.as_micros() / self.transactions.max(1) as u128;
        println!("  {name:<22} {rate:>7.0}/s {ratio:>6.2} times SQLite's rate {cpu_micros:>7} µs of CPU time each");
    }
}

pub(crate) async fn run(plan: &Plan) -> Result<()> {
    let Workload { warehouses, items, customers_per_district, seed, .. } = plan.tpcc;
    println!("A workload modelled on TPC-C. This is no official TPC-C result, and is not comparable with one.");
    println!(
        "warehouses: {warehouses}, items: {items}, customers per district: {customers_per_district}, seed: {seed}"
    );

    let directory = plan.new_directory()?;
    let node = Db::start().data_dir(directory.path().join("netabase")).listen("/ip4/127.0.0.1/tcp/0").await?;
    let connection = rusqlite::Connection::open(directory.path().join("tpcc.sqlite"))?;
    let mut sqlite = Sqlite::create(&connection)?;

    let outcome = measure(plan, &node, &mut sqlite).await;
    let shutdown = node.shutdown().await;
    outcome?;
    Ok(shutdown?)
}

async fn measure(plan: &Plan, node: &Db, sqlite: &mut Sqlite<'_>) -> Result<()> {
    population::load(plan.tpcc, node, sqlite).await?.print();

    let baseline = measure_one_caller(plan, node, sqlite).await?;
    conditions::check(plan.tpcc, node, &[]).await?;
    conditions::compare_tables(node, sqlite).await?;

    // SQLite has one writer at a time, so its rate with one caller is the baseline for any number of callers.
    let mut next_stream = FIRST_CONCURRENT_STREAM;
    let mut failures = 0;
    let mut measure_callers = async |name: &str, db: &Db| -> Result<()> {
        for &count in plan.tpcc_callers() {
            let streams = next_stream..next_stream + u32::try_from(count)?;
            next_stream = streams.end;

            wait_for_flush(node).await?;
            let report = callers::run(plan.tpcc, db, streams, plan.tpcc_time()).await?;
            report.print(name, &baseline);
            failures += report.failures();
            conditions::check(plan.tpcc, node, report.calls()).await?;
        }
        Ok(())
    };
    if plan.has_row("node") {
        measure_callers("node", node).await?;
    }
    if plan.has_row("client") {
        let client = Db::connect(node.invite(Role::Client).await?).await?;
        measure_callers("client", &client).await?;
        client.shutdown().await?;
    }

    println!("With one caller, all answers and tables were equal. The twelve consistency conditions hold.");
    if failures > 0 { Err(format!("{failures} transactions failed: see above").into()) } else { Ok(()) }
}

/// Makes the same calls in both systems, in alternating turns. Prints both measurements, and returns SQLite's.
async fn measure_one_caller(plan: &Plan, node: &Db, sqlite: &mut Sqlite<'_>) -> Result<Measurement> {
    let mut input = Input::new(plan.tpcc, ONE_CALLER_STREAM);
    let mut in_netabase = Measurement::default();
    let mut in_sqlite = Measurement::default();
    let process_before = own_cpu_time()?;

    for _ in 0..plan.turns {
        let calls: Vec<_> = (0..plan.tpcc.calls_per_turn).map(|terminal| input.call(terminal)).collect();

        // The caller is a task, like the concurrent ones. Otherwise each answer would have to wake the main thread.
        let caller = call_in_order(node.clone(), calls.clone());
        let began = Instant::now();
        let answers = tokio::spawn(caller).await??;
        in_netabase.elapsed += began.elapsed();
        in_netabase.transactions += calls.len();

        let thread_before = thread_cpu_time()?;
        let began = Instant::now();
        for (call, answer) in calls.iter().zip(answers) {
            let expected = sqlite.transact(call)?;
            if answer != expected {
                return Err(format!("Netabase returned {answer:?} and SQLite {expected:?} for {call:?}").into());
            }
        }
        in_sqlite.elapsed += began.elapsed();
        in_sqlite.cpu_time += thread_cpu_time()? - thread_before;
        in_sqlite.transactions += calls.len();
    }
    // Netabase may flush during a turn of SQLite, so the time of all other threads counts for Netabase.
    in_netabase.cpu_time = (own_cpu_time()? - process_before).saturating_sub(in_sqlite.cpu_time);

    in_sqlite.print("SQLite, 1 caller", &in_sqlite);
    in_netabase.print("node, 1 caller", &in_sqlite);
    Ok(in_sqlite)
}

async fn call_in_order(db: Db, calls: Vec<Call>) -> Result<Vec<Answer>> {
    let mut answers = Vec::new();
    for call in &calls {
        answers.push(netabase::transact(&db, call, &AtomicU32::new(0)).await?);
    }
    Ok(answers)
}
