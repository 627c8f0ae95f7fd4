//! Compares the two encodings of a record: its size, and how fast a `Store` in memory puts and gets it.
//!
//! Run it with `cargo bench -p netabase --no-default-features --bench encodings`. It prints the medians of alternating turns.

use std::hint::black_box;
use std::time::Instant;

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{RecordOf, Schema};
use serde::{Deserialize, Serialize};

const RECORDS: u64 = 20_000;
const TURNS: usize = 15;

#[derive(Clone, Serialize, Deserialize)]
enum State {
    Open,
    Paid { cents: u64 },
}

#[derive(Clone, Serialize, Deserialize)]
struct Line {
    article: String,
    amount: u32,
}

macro_rules! order {
    ($(#[$attribute:meta])* $name:ident) => {
        #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
        $(#[$attribute])*
        struct $name {
            #[netabase(key)]
            id: u64,
            customer: String,
            note: Option<String>,
            state: State,
            lines: Vec<Line>,
        }

        impl From<u64> for $name {
            fn from(id: u64) -> Self {
                let line = |amount| Line { article: format!("article {amount}"), amount };
                let state = if id.is_multiple_of(2) { State::Open } else { State::Paid { cents: id } };
                $name { id, customer: format!("customer{id}@example.org"), note: None, state, lines: (1..4).map(line).collect() }
            }
        }
    };
}

order! { InBincode }
order! { #[netabase(json)] InJson }

/// Returns the bytes of a record, and the nanoseconds of a put and of a get.
fn turn<R: Schema + RecordOf<R> + From<u64>>() -> netabase::Result<[f64; 3]> {
    let store = Store::<R>::open("unused", StoreKind::Memory)?;
    let records: Vec<R> = (0..RECORDS).map(R::from).collect();
    let keys: Vec<_> = records.iter().map(R::key).collect();
    let bytes =
        records.iter().map(|record| record.__encode().map(|value| value.len())).sum::<netabase::Result<usize>>()?;
    let start = Instant::now();
    for record in records {
        store.put_record(record)?;
    }
    let (puts, start) = (start.elapsed(), Instant::now());
    for key in keys {
        black_box(store.get_record::<R>(key)?);
    }
    Ok([bytes as f64, puts.as_nanos() as f64, start.elapsed().as_nanos() as f64].map(|all| all / RECORDS as f64))
}

fn main() -> netabase::Result<()> {
    let turns =
        (0..TURNS).map(|_| Ok([turn::<InBincode>()?, turn::<InJson>()?])).collect::<netabase::Result<Vec<_>>>()?;
    println!("encoding     bytes  ns per put  ns per get");
    for (encoding, name) in ["bincode", "JSON"].into_iter().enumerate() {
        let [bytes, put, get] = [0, 1, 2].map(|figure| {
            let mut all: Vec<f64> = turns.iter().map(|turn| turn[encoding][figure]).collect();
            all.sort_by(f64::total_cmp);
            all[TURNS / 2]
        });
        println!("{name:>8} {bytes:>9.0} {put:>11.0} {get:>11.0}");
    }
    Ok(())
}
