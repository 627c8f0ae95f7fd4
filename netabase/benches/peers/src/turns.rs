//! Measures calls of several systems in this process, in alternating turns.

use std::hash::{DefaultHasher, Hasher};
use std::time::{Duration, Instant};

use crate::Result;

/// Returns the same pseudo-random number for the same arguments.
pub(crate) fn random(seed: u64, salt: u64, bound: u64) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write_u64(seed);
    hasher.write_u64(salt);
    hasher.finish() % bound
}

/// Returns the median over the turns of the mean time of a call, for each system.
///
/// `call` gets the position of a system, and a number that no other call has had.
pub(crate) async fn median_times<const SYSTEMS: usize>(
    turns: usize,
    turn_time: Duration,
    mut call: impl AsyncFnMut(usize, u64) -> Result<()>,
) -> Result<[Duration; SYSTEMS]> {
    let mut times = [const { Vec::new() }; SYSTEMS];
    let mut number = 0;
    for system in (0..turns).flat_map(|_| 0..SYSTEMS) {
        let began = Instant::now();
        let first = number;
        while began.elapsed() < turn_time {
            call(system, number).await?;
            number += 1;
        }
        times[system].push(began.elapsed() / (number - first) as u32);
    }
    Ok(times.map(median))
}

pub(crate) fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

/// Prints the times of Netabase and SQLite, and how many times faster Netabase is.
pub(crate) fn print_row(name: &str, [netabase, sqlite]: [Duration; 2]) {
    println!("  {name:<32} {netabase:>10.1?} {sqlite:>10.1?} {:>10.2}", sqlite.div_duration_f64(netabase));
}
