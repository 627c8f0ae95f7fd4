//! Finds a bug in an application with a simulation.
//!
//! A shop charges a customer, and tries again after any error. That works until a fault leaves the outcome of a call open: the
//! customer then pays twice. The simulation finds such a seed, leaves out the faults that do not matter, and prints what
//! happened. The same seeds then pass with a request id.
//!
//! Run it with `cargo run -p netabase-examples --bin simulate`.

use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::{Cluster, Random, Simulation, note};
use netabase::{Result, Tuning};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

const SEEDS: u64 = 40;
const ORDERS: u64 = 20;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Customer {
    #[netabase(key)]
    id: u64,
    payments: u64,
}

/// The application, with the bug.
async fn charge(db: &Netabase<Customer>, order: u64) {
    while let Err(error) = db.update_record::<Customer>(1, |customer| customer.payments += 1).await {
        note(format_args!("order {order} is tried again: {error}"));
        sleep(Duration::from_millis(100)).await;
    }
}

/// The application without the bug: all attempts have one request id.
async fn charge_once(db: &Netabase<Customer>, order: u64) {
    let request = db.request_id(u128::from(order).to_be_bytes()).fingerprint("charge customer 1");
    while request.update_record::<Customer>(1, |customer| customer.payments += 1).await.is_err() {
        sleep(Duration::from_millis(100)).await;
    }
}

/// The test: charges all orders during random faults.
async fn sell(mut random: Random, charge: impl AsyncFn(&Netabase<Customer>, u64)) -> Result<()> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(1));
    let mut cluster = Cluster::<Customer>::start(3).tuning(tuning).await?;
    let shop = cluster.client().await?;
    shop.put_record(Customer { id: 1, payments: 0 }).await?;
    for order in 0..ORDERS {
        let faults = async {
            if order % 4 == 0 {
                sleep(random.duration(Duration::ZERO..Duration::from_millis(3))).await;
                cluster.inject_random_fault(&mut random).await;
                sleep(Duration::from_secs(2)).await;
                cluster.repair().await?;
            }
            Result::Ok(())
        };
        futures::join!(charge(&shop, order), faults).1?;
    }
    cluster.converged().await?;
    let payments = cluster.node(0).get_record::<Customer>(1).await?.map_or(0, |customer| customer.payments);
    if payments != ORDERS {
        return Err(Error::abort(format!("{ORDERS} orders, but {payments} payments")));
    }
    cluster.shutdown().await
}

fn main() {
    let simulations = || (0..SEEDS).map(Simulation::of_seed);
    let failure =
        simulations().find_map(|simulation| simulation.find_failure(async |random| sell(random, charge).await));
    let failure = failure.expect("one of the seeds makes the customer pay twice");
    println!("{failure}\n");

    for simulation in simulations().take(failure.seed as usize + 1) {
        simulation.run(async |random| sell(random, charge_once).await);
    }
    println!("With a request id, the seeds up to {} pass.", failure.seed);
}
