//! Release 3 widens a number, and changes the key of the orders, so that those of one customer are stored together.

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
    #[netabase(since = 2, retyped(3, from = u32))]
    spent_cents: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Address {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(references(Customer, cascade))]
    customer: u64,
    city: String,
}

/// Only the steps still use this type.
#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Order {
    #[netabase(key)]
    id: u64,
    customer: u64,
    cents: u32,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct CustomerOrder {
    #[netabase(key, references(Customer))]
    customer: u64,
    #[netabase(key)]
    id: u64,
    cents: u32,
}

#[derive(NetabaseSchema)]
enum Shop {
    Customer(Customer),
    Address(Address),
    #[netabase(retired, moved_by = "key orders by customer")]
    Order(Order),
    CustomerOrder(CustomerOrder),
}

/// The first two steps stay for the shops that have skipped release 2. The other shops do not run them again.
fn steps() -> Migrations<Shop> {
    Migrations::new()
        .for_each("sum up the orders", |tx, order: Order| {
            tx.update_record::<Customer>(order.customer, |customer| customer.spent_cents += u64::from(order.cents))?;
            Ok(())
        })
        .for_each("addresses get their own type", |tx, customer: Customer| {
            // A retired field keeps its value until the last step has ended.
            tx.create_record(Address { id: 0, customer: customer.id, city: customer.city })?;
            Ok(())
        })
        .for_each("key orders by customer", |tx, Order { id, customer, cents }| {
            tx.insert_record(CustomerOrder { customer, id, cents })
        })
}

/// Prints and returns a line for each customer.
pub(crate) async fn run(directory: &Path) -> netabase::Result<Vec<String>> {
    let db = Netabase::<Shop>::start().data_dir(directory).migrations(steps()).await?;

    let mut report = Vec::new();
    for Customer { id, name, spent_cents, .. } in db.query(Customer::all()).await? {
        let addresses = db.query(Address::by_customer(id)).await?;
        let cities = Vec::from_iter(addresses.into_iter().map(|address| address.city)).join(" and ");
        let orders = db.query(CustomerOrder::by_customer(id)).await?;
        let orders = Vec::from_iter(orders.iter().map(|order| order.id));

        let line = format!("{name} in {cities} has spent {spent_cents} cents on the orders {orders:?}");
        println!("release 3: {line}");
        report.push(line);
    }

    db.shutdown().await?;
    Ok(report)
}
