//! Counts the allocations, allocated bytes and system calls of single operations. `benches/README.md` describes the
//! method.
//!
//! `cargo bench` prints all counts. `cargo test` compares the counts that repeat with `recorded.txt`, and with `--
//! --renew` it writes that file.

mod allocations;
mod operations;
mod record;
mod system_calls;

use tempfile::TempDir;

use self::allocations::Allocated;
use self::operations::{Operation, Workload};
use self::record::Record;
use self::system_calls::SystemCalls;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// On a busy machine, timers add to more of the calls. So the check measures up to this many times before it fails.
const ATTEMPTS: usize = 5;
/// The options of the test harness that select no tests.
const HARMLESS_OPTIONS: [&str; 5] = ["--include-ignored", "--no-capture", "--nocapture", "--quiet", "--show-output"];

// With a fixed number of workers, the counts do not depend on the number of cores.
#[tokio::main(worker_threads = 2)]
async fn main() -> std::process::ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));

    let outcome = match arguments[..] {
        ["--bench"] => print_table().await,
        ["--renew"] => renew().await,
        [system_calls::CHILD_OPTION, name] => system_calls::run_child(name).await,
        _ if arguments.iter().all(|argument| HARMLESS_OPTIONS.contains(argument)) => check().await,
        // Cargo passes filters, `--ignored` and `--list` to all test targets.
        _ => Ok(()),
    };

    if let Err(error) = outcome {
        eprintln!("{error}");
        return std::process::ExitCode::FAILURE;
    }
    std::process::ExitCode::SUCCESS
}

async fn check() -> Outcome {
    let record = Record::read()?;
    let mut rises = Vec::new();

    for operation in Operation::GATED {
        let mut measured = undisturbed(operation).await?;
        for _ in 1..ATTEMPTS {
            if record.rises(operation, measured)?.is_empty() {
                break;
            }
            measured = measured.min_of_each(undisturbed(operation).await?);
        }

        println!("{}: {} allocations, {} bytes", operation.name(), measured.allocations, measured.bytes);
        rises.extend(record.rises(operation, measured)?);
    }

    if rises.is_empty() {
        return Ok(());
    }
    Err(format!("{}\nIf the rise is intended, renew the record: {}", rises.join("\n"), record::RENEW_COMMAND).into())
}

async fn renew() -> Outcome {
    if !cfg!(debug_assertions) {
        return Err(format!("the record is for the test profile: run {}", record::RENEW_COMMAND).into());
    }

    let mut record = Record::default();
    for operation in Operation::GATED {
        let mut measured = undisturbed(operation).await?;
        for _ in 1..ATTEMPTS {
            measured = measured.min_of_each(undisturbed(operation).await?);
        }
        record.push(operation, measured);
    }

    print!("{record}");
    record.write()
}

async fn print_table() -> Outcome {
    let has_strace =
        system_calls::probe().inspect_err(|error| println!("System calls are not counted: {error}")).is_ok();

    println!("{:<32}{:>21}{:>35}", "", "undisturbed call", "mean of all calls");
    println!(
        "{:<32}{:>12}{:>9}{:>12}{:>9}{:>14}  most frequent",
        "per operation", "allocations", "bytes", "allocations", "bytes", "system calls"
    );

    for operation in Operation::ALL {
        let gated_columns = if Operation::GATED.contains(&operation) {
            let counts = undisturbed(operation).await?;
            format!("{:>12}{:>9}", counts.allocations, counts.bytes)
        } else {
            String::new()
        };

        let total = total(operation).await?;
        let calls = operation.calls() as f64;
        let allocations = total.allocations as f64 / calls;
        let bytes = total.bytes as f64 / calls;
        print!("{:<32}{gated_columns:>21}{allocations:>12.1}{bytes:>9.0}", operation.name());

        if has_strace {
            let system_calls = SystemCalls::count(operation)?;
            print!("{:>14.1}  {}", system_calls.mean(), system_calls.most_frequent());
        }
        println!();
    }
    Ok(())
}

async fn undisturbed(operation: Operation) -> Outcome<Allocated> {
    let workload = Workload::start(operation, fast_directory()?).await?;
    let undisturbed = allocations::undisturbed(&workload).await?;

    workload.stop().await?;
    Ok(undisturbed)
}

async fn total(operation: Operation) -> Outcome<Allocated> {
    let workload = Workload::start(operation, tempfile::tempdir()?).await?;
    let total = allocations::total(&workload).await?;

    workload.stop().await?;
    Ok(total)
}

/// Returns a directory in memory if possible. On a disk that takes 50 ms for an fsync, timers would run during every
/// put.
fn fast_directory() -> std::io::Result<TempDir> {
    // A node refuses writes with less than 64 MiB of free space, and many containers have no more shared memory than
    // that.
    #[cfg(target_os = "linux")]
    if let Ok(space) = rustix::fs::statvfs("/dev/shm")
        && space.f_bavail * space.f_frsize >= 512 << 20
        && let Ok(directory) = tempfile::tempdir_in("/dev/shm")
    {
        return Ok(directory);
    }

    tempfile::tempdir()
}
