//! Compares Netabase with other databases, side by side on this machine. `README.md` describes the options.
//!
//! ```text
//! this process ─▶ one system at a time ─┬─ servers: etcd, PostgreSQL
//!  (plan, report)                       └─ workers: this program again, as a node, as the callers, or as both
//! ```
//!
//! The callers never run in this process, so the memory and the CPU time of a system are those of its own processes.

mod chart;
mod growth;
mod lists;
mod load;
mod order;
mod plan;
mod postgres;
mod process;
mod report;
mod running;
mod shop;
mod systems;
mod tpcc;
mod tracker;
mod turns;
mod usage;
mod worker;

use std::path::Path;
use std::process::ExitCode;

use tokio::signal::unix::{SignalKind, signal};

use crate::plan::Plan;
use crate::report::Report;
use crate::systems::System;

/// The calls of a database fail in many ways, and the benchmark only prints them.
type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[tokio::main]
async fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1).peekable();
    let outcome = if arguments.next_if(|first| first == worker::ARGUMENT).is_some() {
        worker::run(arguments.next().unwrap_or_default()).await
    } else {
        // Dropping the benchmark stops all its processes, and removes its files.
        tokio::select! {
            outcome = compare(arguments) => outcome,
            outcome = interrupted() => outcome,
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", describe(&*error));
            ExitCode::FAILURE
        }
    }
}

/// Returns the message of an error with its cause. Without that, each error of PostgreSQL is only "db error".
fn describe(error: &dyn std::error::Error) -> String {
    let message = error.to_string();
    match error.source().map(describe) {
        Some(cause) if !message.contains(&cause) => format!("{message}: {cause}"),
        _ => message,
    }
}

async fn interrupted() -> Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Err("interrupted".into())
}

async fn compare(arguments: impl Iterator<Item = String>) -> Result<()> {
    let Some(plan) = Plan::parse(arguments)? else {
        println!("{}", plan::HELP);
        return Ok(());
    };
    std::fs::create_dir_all(&plan.dir)?;
    if plan.growth.records > 0 {
        return growth::run(&plan).await;
    }
    if plan.tracker > 0 {
        return tracker::run(&plan).await;
    }
    if plan.lists > 0 {
        return lists::run(&plan).await;
    }
    if plan.shop > 0 {
        return shop::run(&plan).await;
    }
    if plan.tpcc.warehouses > 0 {
        return tpcc::run(&plan).await;
    }
    let mut report = Report::new(&plan);
    let mut systems = plan.systems.clone();
    systems.retain(|system| match system.version(&plan) {
        Ok((software, version)) => {
            report.versions.insert(software, version);
            true
        }
        Err(error) => {
            eprintln!("skipped {}: {error}", system.name());
            false
        }
    });
    let mut failures = 0;
    for turn in 1..=plan.turns {
        for &system in &systems {
            println!("turn {turn} of {}: {}", plan.turns, system.name());
            let directory = plan.new_directory()?;
            if let Err(error) = measure(system, directory.path(), &plan, &mut report).await {
                eprintln!("{} failed: {}", system.name(), describe(&*error));
                failures += 1;
            }
        }
    }
    println!("\n{report}");
    if let Some(file) = &plan.json {
        std::fs::write(file, report.to_json()?)?;
    }
    if let Some(file) = &plan.svg {
        std::fs::write(file, chart::draw(&report)?)?;
    }
    if failures > 0 { Err(format!("{failures} turns of a system failed: see above").into()) } else { Ok(()) }
}

/// Starts a system, stores the keys, and runs all operations with all numbers of callers.
async fn measure(system: System, directory: &Path, plan: &Plan, report: &mut Report) -> Result<()> {
    let mut running = system.start(directory, plan).await?;
    running.fill().await?;
    if plan.idle
        && let Some(cores) = running.measure_idle().await
    {
        println!("  {:<28} {cores:>9.3} cores", "idle");
        report.add_idle(system, cores);
    }
    for &operation in plan.operations.iter().filter(|operation| system.has(**operation)) {
        for &callers in plan.callers(operation) {
            running.connect(callers).await?;
            running.settle().await;
            let measurement = running.measure(operation, plan.time(operation)).await?;
            println!("  {:<16} {:>11} {measurement}", operation.name(), load::callers_text(callers));
            report.add(system, operation, callers, measurement);
        }
    }
    Ok(())
}
