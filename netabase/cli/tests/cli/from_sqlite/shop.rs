// Save this as src/main.rs. It needs these dependencies, with the path of your clone of Netabase:
//
//   netabase = { path = "../netabase/netabase", features = ["chrono", "rust_decimal"] }
//   chrono = { version = "0.4", features = ["serde"] }
//   rust_decimal = { version = "1", features = ["serde"] }
//   serde = { version = "1", features = ["derive"] }
//   tokio = { version = "1", features = ["macros", "rt-multi-thread", "signal"] }
//
// Unlike a column, a field refuses values of other types, such as a negative `u64`. Review the types.
//
// Left out:
// - the trigger "log_removal"
// - the view "paid_orders"

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_one_unpaid_order", with = order_by_one_unpaid_order, key_type = u64))]
pub struct Order {
    #[netabase(key, generated)]
    pub id: u64,
    #[netabase(references(Employee, clear))]
    pub seller: Option<u64>,
    #[netabase(index)]
    pub r#type: Option<String>,
    pub placed: chrono::NaiveDateTime,
    pub paid: bool,
}

// The index has only the records WHERE NOT paid
fn order_by_one_unpaid_order(record: &Order) -> Option<u64> {
    let is_indexed = i64::from(record.paid) == 0;
    is_indexed.then_some(record.seller?)
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(check = check_order_details)]
pub struct OrderDetails {
    #[netabase(key, references(Order, cascade))]
    pub order: u64,
    #[netabase(key)]
    pub line_no: i64,
    pub unit_price: rust_decimal::Decimal,
    pub weight: Option<f64>,
}

fn check_order_details(record: &OrderDetails) -> Result<(), &'static str> {
    if record.unit_price < rust_decimal::Decimal::new(0, 0) {
        return Err("CHECK (\"Unit Price\" >= 0) fails");
    }
    Ok(())
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct Department {
    // Unlike SQLite, a key refuses NULL: give each record a value.
    #[netabase(key)]
    pub code: String,
    #[netabase(references(Employee))]
    pub head: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct Employee {
    #[netabase(key, generated)]
    pub id: u64,
    #[netabase(unique)]
    pub name: String,
    #[netabase(references(Employee))]
    pub boss: Option<u64>,
    #[netabase(references(Department))]
    pub department: String,
    pub born: Option<chrono::NaiveDate>,
    pub photo: Option<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct Log {
    // The table has no usable primary key, so its rows are numbered.
    #[netabase(key, generated)]
    pub rowid: u64,
    // The column "self".
    pub column_self: i64,
    // The numbers in this column become text.
    pub value: Option<String>,
}

// The table "option".
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "option")]
pub struct OptionRecord {
    // Not `generated`, since some keys are negative.
    #[netabase(key)]
    pub id: i64,
    // The column "2nd \"choice\" */ }\nfn".
    pub column_2nd_choice_fn: Option<String>,
}

#[derive(NetabaseSchema)]
pub enum Tables {
    Order(Order),
    OrderDetails(OrderDetails),
    Department(Department),
    Employee(Employee),
    Log(Log),
    OptionRecord(OptionRecord),
}

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let start = Netabase::<Tables>::start().data_dir("netabase-data");
    let db = start.listen("/ip4/127.0.0.1/tcp/0").await?;

    // `kill`, systemd and Docker stop a program with SIGTERM. A backup of the directory needs a clean shutdown.
    #[cfg(unix)]
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = tokio::signal::windows::ctrl_close()?;

    // The invite gives full access for a day. Keep this directory out of version control.
    let invite = db.shared_invite(netabase::Role::Admin, std::time::Duration::from_secs(86_400)).await?;
    std::fs::write("netabase-data/admin.invite", invite.to_string())?;
    println!("The node is running. In another terminal, run: netabase --invite netabase-data/admin.invite import FILE");

    tokio::select! {
        _ = terminate.recv() => {}
        interrupted = tokio::signal::ctrl_c() => interrupted?,
    }
    Ok(db.shutdown().await?)
}
