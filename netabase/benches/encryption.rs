//! Compares a plain node with an encrypted one, and a plain `Store` with an encrypted one.
//!
//! Records have 100 bytes and random keys. Both take turns, and the table has the medians. Run it with `cargo bench -p netabase
//! --features encryption --bench encryption -- [RECORDS]`.

use std::collections::BTreeMap;
use std::time::Instant;

use futures::future::try_join_all;
use netabase::prelude::*;
use netabase::store::Store;
use serde::{Deserialize, Serialize};

const KEY: [u8; 32] = [7; 32];
const TURNS: usize = 7;
const SINGLE_PUTS: u64 = 2_000;
const CALLERS: u64 = 64;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Agreed {
    #[netabase(key)]
    id: u64,
    text: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Eventual {
    #[netabase(key)]
    id: u64,
    text: String,
}

#[derive(Clone, NetabaseSchema)]
enum Both {
    Agreed(Agreed),
    Eventual(Eventual),
}

fn agreed(number: u64) -> Agreed {
    Agreed { id: number.wrapping_mul(0x9e37_79b9_7f4a_7c15), text: format!("{number:090}") }
}

/// The records per second of each turn, by the name of the workload.
#[derive(Default)]
struct Speeds(BTreeMap<&'static str, Vec<f64>>);

impl Speeds {
    async fn measure(
        &mut self,
        name: &'static str,
        records: u64,
        work: impl Future<Output = netabase::Result<()>>,
    ) -> netabase::Result<()> {
        let began = Instant::now();
        work.await?;
        self.0.entry(name).or_default().push(records as f64 / began.elapsed().as_secs_f64());
        Ok(())
    }

    fn median(&self, name: &str) -> f64 {
        let mut speeds = self.0[name].clone();
        speeds.sort_by(f64::total_cmp);
        speeds[speeds.len() / 2]
    }
}

async fn each(
    numbers: impl Iterator<Item = u64>,
    call: impl AsyncFn(u64) -> netabase::Result<()>,
) -> netabase::Result<()> {
    for number in numbers {
        call(number).await?;
    }
    Ok(())
}

async fn measure_node(is_encrypted: bool, records: u64, speeds: &mut Speeds) -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let start = Netabase::<Both>::start().data_dir(directory.path());
    let start = if is_encrypted { start.encryption_key(KEY) } else { start };

    // The shutdown writes the last records to the store, so it belongs to the load.
    let db = start.clone().await?;
    let load = async {
        db.put_records((0..records).map(agreed)).await?;
        db.shutdown().await
    };
    speeds.measure("node: load", records, load).await?;

    let db = start.await?;
    let get = async |number| db.get_record::<Agreed>(agreed(number).id).await.map(drop);
    speeds.measure("node: first gets after a start", records, each(0..records, get)).await?;
    speeds.measure("node: cached gets", records, each(0..records, get)).await?;

    let put = async |number| db.put_record(agreed(number)).await.map(drop);
    speeds.measure("node: puts, one caller", SINGLE_PUTS, each(0..SINGLE_PUTS, put)).await?;
    let callers = (0..CALLERS).map(|caller| each((caller..records / 2).step_by(CALLERS as usize), put));
    speeds.measure("node: puts, 64 callers", records / 2, async { try_join_all(callers).await.map(drop) }).await?;

    let put =
        async |number| db.put_record(Eventual { id: agreed(number).id, text: agreed(number).text }).await.map(drop);
    speeds.measure("node: eventual puts", SINGLE_PUTS, each(0..SINGLE_PUTS, put)).await?;
    db.shutdown().await
}

async fn measure_store(is_encrypted: bool, records: u64, speeds: &mut Speeds) -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let options = Store::<Agreed>::options();
    let options = if is_encrypted { options.encryption_key(KEY) } else { options };
    let store = options.open(directory.path().join("store"), StoreKind::Redb)?;

    speeds.measure("Store: load", records, async { store.put_records((0..records).map(agreed)).map(drop) }).await?;
    let get = async |number| store.get_record::<Agreed>(agreed(number).id).map(drop);
    speeds.measure("Store: cached gets", records, each(0..records, get)).await?;
    let put = async |number| store.put_record(agreed(number)).map(drop);
    speeds.measure("Store: puts", SINGLE_PUTS, each(0..SINGLE_PUTS, put)).await
}

#[tokio::main]
async fn main() -> netabase::Result<()> {
    let records = std::env::args().skip(1).find_map(|argument| argument.parse().ok()).unwrap_or(200_000);
    let mut speeds = [Speeds::default(), Speeds::default()];
    for turn in 0..TURNS {
        for is_encrypted in [turn % 2 == 0, turn % 2 == 1] {
            measure_node(is_encrypted, records, &mut speeds[usize::from(is_encrypted)]).await?;
            measure_store(is_encrypted, records, &mut speeds[usize::from(is_encrypted)]).await?;
        }
    }

    println!("{records} records\n{:32}{:>12}{:>14}{:>8}", "", "plain/s", "encrypted/s", "ratio");
    for name in speeds[0].0.keys() {
        let [plain, encrypted] = speeds.each_ref().map(|speeds| speeds.median(name));
        println!("{name:32}{plain:12.0}{encrypted:14.0}{:8.2}", encrypted / plain);
    }
    Ok(())
}
