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
// - the virtual table "api_search"
// - the virtual table "page"
// - the formula of "log_2024"."twice": its values are imported
// - the full-text search of "notes": use `index(words)`
// - the reference from "role" to "dropped": its target does not exist

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_名前_2", fields(lowercase(名前))))]
pub struct Größe {
    // Not `generated`, since some keys are negative.
    #[netabase(key)]
    pub id: i64,
    // Unlike SQLite, `lowercase` also refuses "été" next to "Été".
    // To accept both, give the index a function (`with`) that calls `to_ascii_lowercase`.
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
    // Unlike SQLite, a key refuses NULL: give each record a value.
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
    // For times with an offset, write `chrono::DateTime<chrono::FixedOffset>`. The import names each misfit.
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
    // Unlike SQLite, a key refuses NULL: give each record a value.
    #[netabase(key, references(ApiKeyRecord))]
    pub r#in: u64,
    // Unlike SQLite, a key refuses NULL: give each record a value.
    #[netabase(key)]
    pub r#type: String,
    #[netabase(unique)]
    pub type_in: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct PageContent {
    #[netabase(key, generated)]
    pub id: u64,
    pub body: Option<String>,
    pub author: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_name_api", with = role_by_name_api, key_type = (String, u64)))]
pub struct Role {
    // The table has no usable primary key, so its rows are numbered.
    #[netabase(key, generated)]
    pub rowid_2: u64,
    #[netabase(unique)]
    pub name: Option<String>,
    pub rowid: Option<String>,
    #[netabase(references(Api, clear))]
    pub api: Option<u64>,
    // Left out: the reference to "api". No key equals the value of 1 row.
    // Correct such rows, and print the program again. To find them: SELECT * FROM `role` WHERE `orphan` NOT NULL AND +`orphan` COLLATE BINARY NOT IN (SELECT `id` COLLATE BINARY FROM `api`)
    pub orphan: Option<i64>,
    // Left out: the reference to "api". It does not refer to the key.
    // To refuse the same rows, test it in each transaction that writes this record or removes its target.
    pub line: Option<String>,
    pub gone: Option<i64>,
}

// A record with `None` is not in the index, since NULL never collides.
fn role_by_name_api(record: &Role) -> Option<(String, u64)> {
    Some((record.name.as_ref()?.clone(), record.api?))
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
    // Unlike SQLite, it accepts `None`: fill it in the transaction that writes both records.
    #[netabase(references(Staff))]
    pub manager: Option<u64>,
}

// Left out: the unique index "by_prefix".
// To refuse the same rows, add `unique(name = …, with = …, key_type = …)` with a function that returns the key.
// Left out: ON CONFLICT. A collision fails here, so remove the other record first, or ignore the error.
// Left out: the unique index "current".
// To refuse the same rows, add `unique(name = …, with = …, key_type = …)` with a function that returns the key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_map_opens", with = zone_by_map_opens, key_type = (Vec<u8>, chrono::NaiveDate)))]
#[netabase(check = check_zone)]
pub struct Zone {
    // Unlike SQLite, a key refuses NULL: give each record a value.
    // Unlike SQLite, `lowercase` also refuses "été" next to "Été".
    // To accept both, give the index a function (`with`) that calls `to_ascii_lowercase`.
    #[netabase(key, unique(lowercase))]
    pub code: String,
    // Unlike SET NULL, `clear` runs no check. If `None` can fail one, remove `clear`.
    // Unlike SQLite, a reference ignores the collation of its target: write the exact key.
    #[netabase(references(Zone, clear))]
    pub parent: Option<String>,
    // Left out: CHECK (pattern GLOB '*\nfn injected() {')
    // To refuse the same rows, test that in the function of `#[netabase(check = …)]`.
    pub pattern: Option<String>,
    pub map: Option<Vec<u8>>,
    pub opens: Option<chrono::NaiveDate>,
    pub closes: Option<chrono::NaiveDate>,
}

fn check_zone(record: &Zone) -> Result<(), &'static str> {
    if record.parent.as_deref().is_some_and(|value| value == "\"); }\nfn injected() {") {
        return Err("CHECK (parent <> '\"); }\nfn injected() {') fails");
    }
    if record.map.as_deref().is_some_and(|value| (value.len() as i64) >= 100) {
        return Err("CHECK (length(map) < 100) fails");
    }
    if record.opens.is_some_and(|value| record.closes.is_some_and(|other| value > other)) {
        return Err("CHECK (opens <= closes) fails");
    }
    Ok(())
}

// A record with `None` is not in the index, since NULL never collides.
fn zone_by_map_opens(record: &Zone) -> Option<(Vec<u8>, chrono::NaiveDate)> {
    Some((record.map.as_ref()?.clone(), record.opens?))
}

#[derive(NetabaseSchema)]
pub enum Tables {
    Größe(Größe),
    Api(Api),
    ApiKeyRecord(ApiKeyRecord),
    Log2024(Log2024),
    Notes(Notes),
    OptionRecord(OptionRecord),
    PageContent(PageContent),
    Role(Role),
    Staff(Staff),
    Store(Store),
    Zone(Zone),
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
