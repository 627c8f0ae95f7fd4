//! Each start of a device changes all merged fields of one record. Compares its writes with those of a new device, in turns.

use std::path::Path;
use std::time::Duration;

use netabase::NetworkKey;
use netabase::prelude::*;

use crate::{Note, Result, cpu_time, micros};

const TURNS: u64 = 9;
/// The writes of a turn after its first one.
const WRITES: u64 = 100;

pub(crate) async fn compare(directory: &Path, starts: u64) -> Result {
    let key = NetworkKey::generate()?;
    let start = |name: &str| Netabase::<Note>::start().data_dir(directory.join(name)).private_network(key.clone());
    let age = async |name: &str, starts| -> Result {
        for number in 0..starts {
            let db = start(name).await?;
            if number == 0 {
                db.put_record(Note::default()).await?;
            }
            write(&db, number).await?;
            db.shutdown().await?;
        }
        Ok(())
    };
    age("old", starts).await?;
    let (mut new, mut old) = (Vec::new(), Vec::new());
    for turn in 0..TURNS {
        let name = format!("new {turn}");
        age(&name, 1).await?;
        new.push(measure(start(&name).await?, 1).await?);
        old.push(measure(start("old").await?, starts + turn * (WRITES + 1)).await?);
    }
    println!("\nCPU µs, medians of {TURNS} turns   first write   later writes   shutdown");
    for (starts, turns) in [(1, new), (starts, old)] {
        let median = |column: usize| {
            let mut times: Vec<Duration> = turns.iter().map(|turn| turn[column]).collect();
            times.sort_unstable();
            times[times.len() / 2]
        };
        println!(
            "after {starts:>6} starts {:>22.0} {:>14.0} {:>10.0}",
            micros(median(0), 1),
            micros(median(1), WRITES as usize),
            micros(median(2), 1)
        );
    }
    Ok(())
}

/// Returns the CPU time of the first write, of all later ones, and of the shutdown, which stores the fold.
async fn measure(db: Netabase<Note>, first: u64) -> Result<[Duration; 3]> {
    let began = cpu_time();
    write(&db, first).await?;
    let after_first = cpu_time();
    for number in 1..=WRITES {
        write(&db, first + number).await?;
    }
    let after_all = cpu_time();
    db.shutdown().await?;
    Ok([after_first - began, after_all - after_first, cpu_time() - after_all])
}

async fn write(db: &Netabase<Note>, number: u64) -> Result {
    let change = move |note: &mut Note| {
        note.opened.add(1);
        note.tags.remove(&number);
        note.tags.insert(number + 1);
        note.body.push_str("x");
    };
    db.update_record::<Note>(0, change).await?;
    Ok(())
}
