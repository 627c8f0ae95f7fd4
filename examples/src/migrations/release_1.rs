//! Release 1 stores customers and their orders.

use std::path::Path;

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Customer {
    #[netabase(key)]
    id: u64,
    name: String,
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
    Order(Order),
}

pub(crate) async fn run(directory: &Path) -> netabase::Result<()> {
    let db = Netabase::<Shop>::start().data_dir(directory).await?;
    db.put_record(Customer { id: 1, name: "Ada".into(), city: "London".into() }).await?;
    db.put_record(Customer { id: 2, name: "Grace".into(), city: "New York".into() }).await?;
    db.put_record(Order { id: 1, customer: 1, cents: 1200 }).await?;
    db.put_record(Order { id: 2, customer: 2, cents: 500 }).await?;
    db.put_record(Order { id: 3, customer: 1, cents: 3000 }).await?;

    println!("release 1: stored 2 customers and 3 orders");
    db.shutdown().await
}
