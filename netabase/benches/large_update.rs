//! Compares `update_records` for 100,000 records of 1 KB with their load, on a `Store` and on a single node.
//!
//! Each turn loads a new directory, and then changes an indexed field of all records. The table has the medians. Run it with `cargo bench
//! -p netabase --bench large_update`.

use std::time::{Duration, Instant};

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{Result, StoreKind};
use serde::{Deserialize, Serialize};

const RECORDS: u64 = 100_000;
const TURNS: usize = 5;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Post {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    is_read: bool,
    text: String,
}

struct Turn {
    load: Duration,
    update: Duration,
}

fn posts() -> impl Iterator<Item = Post> {
    (0..RECORDS).map(|id| Post { id, is_read: false, text: format!("{id:01000}") })
}

fn on_store() -> Result<Turn> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = Store::<Post>::open(directory.path().join("posts"), StoreKind::Redb)?;
    let began = Instant::now();
    store.put_records(posts())?;
    let load = began.elapsed();

    let began = Instant::now();
    assert_eq!(store.update_records(Post::by_is_read(false), |post| post.is_read = true)?, RECORDS);
    Ok(Turn { load, update: began.elapsed() })
}

async fn on_node() -> Result<Turn> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let db = Netabase::<Post>::start().data_dir(directory.path()).await?;
    let began = Instant::now();
    db.put_records(posts()).await?;
    let load = began.elapsed();

    let began = Instant::now();
    assert_eq!(db.update_records(Post::by_is_read(false), |post| post.is_read = true).await?, RECORDS);
    let update = began.elapsed();
    db.shutdown().await?;
    Ok(Turn { load, update })
}

fn print_row(name: &str, turns: &[Turn]) {
    let median = |time: fn(&Turn) -> Duration| {
        let mut times = Vec::from_iter(turns.iter().map(time));
        times.sort_unstable();
        times[times.len() / 2].as_secs_f64()
    };
    let load = median(|turn| turn.load);
    let update = median(|turn| turn.update);
    println!("{name:<8}{load:>10.2}{update:>12.2}{:>8.2}", update / load);
}

#[tokio::main]
async fn main() -> Result<()> {
    let mut stores = Vec::new();
    let mut nodes = Vec::new();
    for _ in 0..TURNS {
        stores.push(on_store()?);
        nodes.push(on_node().await?);
    }

    println!("{:<8}{:>10}{:>12}{:>8}", "", "load (s)", "update (s)", "ratio");
    print_row("Store", &stores);
    print_row("node", &nodes);
    Ok(())
}
