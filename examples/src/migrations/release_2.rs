//! Release 2 backfills what each customer has spent, and splits the addresses off, so that a customer can have several.

use std::path::Path;

use netabase::Migrations;
use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Customer {
    #[netabase(key)]
    id: u64,
    name: String,
    #[netabase(retired = 2, moved_by = "addresses get their own type")]
    #[serde(skip)]
    city: String,
    #[netabase(since = 2)]
    spent_cents: u32,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Address {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(references(Customer, cascade))]
    customer: u64,
    city: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Order {
    #[netabase(key)]
    id: u64,
    customer: u64,
    cents: u32,
}

#[derive(NetabaseSchema)]
enum Shop {
    Customer(Customer),
    Address(Address),
    Order(Order),
}

fn steps() -> Migrations<Shop> {
    Migrations::new()
        .for_each("sum up the orders", |tx, order: Order| {
            tx.update_record::<Customer>(order.customer, |customer| customer.spent_cents += order.cents)?;
            Ok(())
        })
        .for_each("addresses get their own type", |tx, customer: Customer| {
            // A retired field keeps its value until the last step has ended.
            tx.create_record(Address { id: 0, customer: customer.id, city: customer.city })?;
            Ok(())
        })
}

pub(crate) async fn run(directory: &Path) -> netabase::Result<()> {
    // The start of a single node returns after the steps.
    let db = Netabase::<Shop>::start().data_dir(directory).migrations(steps()).await?;
    for Customer { name, spent_cents, .. } in db.query(Customer::all()).await? {
        println!("release 2: {name} has spent {spent_cents} cents");
    }
    db.shutdown().await
}
