// Save this as src/main.rs. It needs these dependencies, with the path of your clone of Netabase:
//
//   netabase = { path = "../netabase/netabase", features = ["chrono", "rust_decimal"] }
//   chrono = { version = "0.4", features = ["serde"] }
//   rust_decimal = { version = "1", features = ["serde"] }
//   serde = { version = "1", features = ["derive"] }
//   tokio = { version = "1", features = ["macros", "rt-multi-thread", "signal"] }
//
// Left out:
// - the virtual table "api_search"
// - the formula of "log_2024"."twice": its values are imported
// - the full-text search of "notes": use `index(words)`
// - the reference from "role" to "dropped": its target does not exist
// - ON DELETE SET NULL of the reference from "role" ("api") to "api": such a removal fails
// - the reference from "role" ("orphan") to "api": the target is missing for 1 of the rows
// - the reference from "role" ("line") to "api": it does not refer to the key
// - the uniqueness of "role" ("name", "api"): rows with NULL repeat, and `None` counts as a value

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_名前_2", fields(lowercase(名前))))]
pub struct Größe {
    // Not `generated`, since some keys are negative.
    #[netabase(key)]
    pub id: i64,
    #[netabase(index)]
    pub 名前: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct Api {
    #[netabase(key, generated)]
    pub id: u64,
    #[netabase(unique)]
    pub line_1: Option<String>,
    // The column "line1".
    #[netabase(unique)]
    pub line1_2: Option<String>,
    // The column "self".
    pub column_self: Option<f64>,
    // The column "2nd".
    pub column_2nd: Option<String>,
    // The column "".
    pub column: Option<String>,
    // The column "m²".
    pub m: Option<String>,
    // The column "a`\n} fn injected() {".
    pub a_fn_injected: Option<String>,
}

// The table "api_key".
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "api_key")]
pub struct ApiKeyRecord {
    #[netabase(key, references(Api, cascade))]
    pub api: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "log_2024")]
pub struct Log2024 {
    // The table has no usable primary key, so its rows are numbered.
    #[netabase(key, generated)]
    pub rowid: u64,
    pub django: Option<chrono::NaiveDateTime>,
    pub prisma: Option<chrono::DateTime<chrono::Utc>>,
    pub rails: Option<bool>,
    pub born: Option<chrono::NaiveDate>,
    // Some values do not fit `chrono::NaiveDate`.
    pub no_day: Option<String>,
    // Some values do not fit `chrono::NaiveDateTime`.
    pub zoned: Option<String>,
    pub price: Option<rust_decimal::Decimal>,
    // Some values do not fit `rust_decimal::Decimal`.
    pub huge: Option<f64>,
    // Some values do not fit `f64`.
    // The numbers in this column become text.
    pub infinite: Option<String>,
    // Some values do not fit `i64`.
    // The numbers in this column become text.
    pub blank: Option<String>,
    // Some values do not fit `String`.
    pub latin: Option<Vec<u8>>,
    pub twice: Option<f64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct Notes {
    // The table has no usable primary key, so its rows are numbered.
    #[netabase(key, generated)]
    pub rowid: u64,
    pub body: Option<String>,
}

// The table "option".
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "option")]
#[netabase(unique(name = "by_type_in_2", fields(r#type, r#in)))]
pub struct OptionRecord {
    #[netabase(key, references(ApiKeyRecord))]
    pub r#in: u64,
    #[netabase(key)]
    pub r#type: String,
    #[netabase(unique)]
    pub type_in: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_name_api", fields(name, api)))]
pub struct Role {
    // The table has no usable primary key, so its rows are numbered.
    #[netabase(key, generated)]
    pub rowid_2: u64,
    #[netabase(unique)]
    pub name: Option<String>,
    pub rowid: Option<String>,
    #[netabase(references(Api))]
    pub api: Option<u64>,
    pub orphan: Option<i64>,
    pub line: Option<String>,
    pub gone: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct Staff {
    #[netabase(key, generated)]
    pub id: u64,
    #[netabase(references(Store))]
    pub store: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct Store {
    #[netabase(key, generated)]
    pub id: u64,
    // An `Option`, since the references form a cycle, and one record must come first.
    #[netabase(references(Staff))]
    pub manager: Option<u64>,
}

#[derive(NetabaseSchema)]
pub enum Tables {
    Größe(Größe),
    Api(Api),
    ApiKeyRecord(ApiKeyRecord),
    Log2024(Log2024),
    Notes(Notes),
    OptionRecord(OptionRecord),
    Role(Role),
    Staff(Staff),
    Store(Store),
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let start = Netabase::<Tables>::start().data_dir("netabase-data");
    let db = start.listen("/ip4/127.0.0.1/tcp/0").await?;

    // The invite gives full access for a day. Keep this directory out of version control.
    let invite = db.shared_invite(netabase::Role::Admin, std::time::Duration::from_secs(86_400)).await?;
    std::fs::write("netabase-data/admin.invite", invite.to_string())?;
    println!("The node is running. In another terminal, run: netabase --invite netabase-data/admin.invite import FILE");

    tokio::signal::ctrl_c().await?;
    Ok(db.shutdown().await?)
}
