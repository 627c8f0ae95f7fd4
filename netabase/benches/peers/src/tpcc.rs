//! `--tpcc N`: a workload modelled on TPC-C, in one node of Netabase, in SQLite and in PostgreSQL. It is no official TPC-C result.
//!
//! ```text
//! population ─▶ tables of each ◀─ netabase, sqlite, postgres ◀─ one caller or many ◀─ input
//!                     ▲               (the transactions)            (callers)
//!                 conditions
//! ```
//!
//! All sync each commit. Only the server of PostgreSQL runs outside this process. The clauses in these modules are those of
//! the TPC-C specification.

mod callers;
mod conditions;
mod input;
mod netabase;
mod population;
mod postgres;
mod rules;
mod sql;
mod sqlite;
mod tables;

use std::path::Path;
use std::time::{Duration, Instant};

use ::netabase::Role;

use self::callers::Caller;
use self::conditions::Source;
use self::input::{Answer, Call, Input};
use self::postgres::Postgres;
use self::sqlite::Sqlite;
use self::tables::Db;
use crate::Result;
use crate::plan::Plan;
use crate::postgres::Server;
use crate::systems::netabase::wait_for_flush;
use crate::usage::{own_cpu_time, server_cpu_time, thread_cpu_time};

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

/// The run of SQLite with one caller. It has one writer at a time, so this is the baseline for any number of callers.
#[derive(Default)]
struct Baseline {
    measurement: Measurement,
    calls: Vec<Call>,
    answers: Vec<Answer>,
}

/// The parts with concurrent callers.
struct ConcurrentParts<'a> {
    plan: &'a Plan,
    baseline: Baseline,
    next_stream: u32,
    failures: usize,
}

impl ConcurrentParts<'_> {
    /// Runs the callers, prints their report, and checks the records in `db`.
    async fn measure(
        &mut self,
        name: &str,
        handles: Vec<impl Caller>,
        db: &impl Source,
        cpu_clock: impl Fn() -> Result<Duration>,
    ) -> Result<()> {
        let first_stream = self.next_stream;
        self.next_stream += u32::try_from(handles.len())?;

        let report = callers::run(self.plan.tpcc, handles, first_stream, self.plan.tpcc_time(), cpu_clock).await?;
        report.print(name, &self.baseline.measurement);
        self.failures += report.failures();

        conditions::check(self.plan.tpcc, db, report.calls()).await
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

    let outcome = measure_netabase(plan, &node, &mut sqlite).await;
    let shutdown = node.shutdown().await;
    let mut parts = outcome?;
    shutdown?;

    // The server starts after the node has stopped, so that neither works in the background during a part of the other.
    if plan.has_row("postgres") {
        match crate::postgres::version(plan) {
            Ok(version) => {
                println!("PostgreSQL {version}");
                measure_postgres(plan, directory.path(), &sqlite, &mut parts).await?;
            }
            Err(error) => eprintln!("skipped postgres: {error}"),
        }
    }

    println!("With one caller, all answers and tables were equal. The twelve consistency conditions hold.");
    let failures = parts.failures;
    if failures > 0 { Err(format!("{failures} transactions failed: see above").into()) } else { Ok(()) }
}

async fn measure_netabase<'a>(plan: &'a Plan, node: &Db, sqlite: &mut Sqlite<'_>) -> Result<ConcurrentParts<'a>> {
    population::load_embedded(plan.tpcc, node, sqlite).await?.print();

    let baseline = measure_one_caller(plan, node, sqlite).await?;
    conditions::check(plan.tpcc, node, &[]).await?;
    conditions::compare_tables(node, sqlite).await?;

    let mut parts = ConcurrentParts { plan, baseline, next_stream: FIRST_CONCURRENT_STREAM, failures: 0 };
    let mut measure_callers = async |name: &str, db: &Db| -> Result<()> {
        for &count in plan.tpcc_callers() {
            wait_for_flush(node).await?;
            parts.measure(name, vec![db.clone(); count], node, own_cpu_time).await?;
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
    Ok(parts)
}

/// Makes the same calls in Netabase and SQLite, in alternating turns, and prints both measurements.
async fn measure_one_caller(plan: &Plan, node: &Db, sqlite: &mut Sqlite<'_>) -> Result<Baseline> {
    let mut input = Input::new(plan.tpcc, ONE_CALLER_STREAM);
    let mut in_netabase = Measurement::default();
    let mut baseline = Baseline::default();
    let in_sqlite = &mut baseline.measurement;
    let process_before = own_cpu_time()?;

    for _ in 0..plan.turns {
        let calls: Vec<_> = (0..plan.tpcc.calls_per_turn).map(|terminal| input.call(terminal)).collect();

        let caller = callers::call_in_order(node.clone(), calls.clone());
        let began = Instant::now();
        let answers = caller.await?;
        in_netabase.elapsed += began.elapsed();
        in_netabase.transactions += calls.len();

        let thread_before = thread_cpu_time()?;
        let began = Instant::now();
        let expected = calls.iter().map(|call| sqlite.transact(call)).collect::<rusqlite::Result<Vec<_>>>()?;
        in_sqlite.elapsed += began.elapsed();
        in_sqlite.cpu_time += thread_cpu_time()? - thread_before;
        in_sqlite.transactions += calls.len();

        compare_answers(Db::NAME, &calls, &answers, &expected)?;
        baseline.calls.extend(calls);
        baseline.answers.extend(expected);
    }
    // Netabase may flush during a turn of SQLite, so the time of all other threads counts for Netabase.
    in_netabase.cpu_time = (own_cpu_time()? - process_before).saturating_sub(in_sqlite.cpu_time);

    in_sqlite.print("SQLite, 1 caller", in_sqlite);
    in_netabase.print("node, 1 caller", in_sqlite);
    Ok(baseline)
}

/// Loads the same records, repeats the calls of the baseline, and runs the concurrent callers.
async fn measure_postgres(
    plan: &Plan,
    directory: &Path,
    sqlite: &Sqlite<'_>,
    parts: &mut ConcurrentParts<'_>,
) -> Result<()> {
    let callers_max = plan.tpcc_callers().iter().copied().max().unwrap_or(1);
    let server = Server::start(plan, directory, callers_max).await?;
    let cpu_clock = || {
        let in_server = server_cpu_time(server.process.id()).ok_or("the server of PostgreSQL has ended")?;
        Ok(own_cpu_time()? + in_server)
    };

    let mut db = Postgres::connect(&server.address).await?;
    db.create_tables().await?;
    population::load(plan.tpcc, &mut db).await?;
    db.analyze().await?;

    repeat_baseline(Postgres::connect(&server.address).await?, &parts.baseline, cpu_clock).await?;
    conditions::check(plan.tpcc, &db, &[]).await?;
    conditions::compare_tables(&db, sqlite).await?;

    for &count in plan.tpcc_callers() {
        let mut connections = Vec::new();
        for _ in 0..count {
            connections.push(Postgres::connect(&server.address).await?);
        }
        parts.measure("postgres", connections, &db, cpu_clock).await?;
    }
    Ok(())
}

async fn repeat_baseline(db: Postgres, baseline: &Baseline, cpu_clock: impl Fn() -> Result<Duration>) -> Result<()> {
    let caller = callers::call_in_order(db, baseline.calls.clone());
    let cpu_before = cpu_clock()?;
    let began = Instant::now();
    let answers = caller.await?;
    let elapsed = began.elapsed();
    let cpu_time = cpu_clock()?.saturating_sub(cpu_before);

    Measurement { transactions: answers.len(), elapsed, cpu_time }.print("postgres, 1 caller", &baseline.measurement);
    compare_answers(Postgres::NAME, &baseline.calls, &answers, &baseline.answers)
}

fn compare_answers(system: &str, calls: &[Call], answers: &[Answer], in_sqlite: &[Answer]) -> Result<()> {
    for ((call, answer), expected) in calls.iter().zip(answers).zip(in_sqlite) {
        if answer != expected {
            return Err(format!("{system} returned {answer:?} and SQLite {expected:?} for {call:?}").into());
        }
    }
    Ok(())
}
