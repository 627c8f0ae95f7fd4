// Save this as src/main.rs. It needs these dependencies, with the path of your clone of Netabase:
//
//   netabase = { path = "../netabase/netabase", features = ["rust_decimal"] }
//   rust_decimal = { version = "1", features = ["serde"] }
//   serde = { version = "1", features = ["derive"] }
//   tokio = { version = "1", features = ["macros", "rt-multi-thread", "signal"] }
//
// Unlike a column, a field refuses values of other types, such as a negative `u64`. Review the types.
//
// Left out:
// - the defaults of "offer": "type"

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_open_slot", with = item_by_open_slot, key_type = i64))]
#[netabase(unique(name = "by_owner_slot", with = item_by_owner_slot, key_type = (u64, i64)))]
pub struct Item {
    #[netabase(key, generated)]
    pub id: u64,
    #[netabase(references(Owner, clear))]
    pub owner: Option<u64>,
    #[netabase(references(Item, cascade))]
    pub parent: Option<u64>,
    pub slot: Option<i64>,
    pub is_open: bool,
}

// The index has only the records WHERE is_open AND (parent > 1 OR parent IS NULL)
fn item_by_open_slot(record: &Item) -> Option<i64> {
    let is_indexed = i64::from(record.is_open) != 0 && (record.parent.is_some_and(|value| value.cast_signed() > 1) || record.parent.is_none());
    is_indexed.then_some(record.slot?)
}

// A record with `None` is not in the index, since NULL never collides.
fn item_by_owner_slot(record: &Item) -> Option<(u64, i64)> {
    Some((record.owner?, record.slot?))
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct Line {
    #[netabase(key, references(Item, cascade))]
    pub item: u64,
    #[netabase(key)]
    pub number: i64,
    #[netabase(unique, references(Owner))]
    pub buyer: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(check = check_offer)]
pub struct Offer {
    #[netabase(key, generated)]
    pub id: u64,
    pub low: Option<i64>,
    pub high: Option<i64>,
    pub price: Option<rust_decimal::Decimal>,
    pub weight: Option<f64>,
    pub state: Option<String>,
    pub r#type: String,
}

fn check_offer(record: &Offer) -> Result<(), &'static str> {
    if record.low.is_some_and(|other| -1 > other) {
        return Err("CHECK (-1 <= low) fails");
    }
    if record.price.is_some_and(|value| value < rust_decimal::Decimal::new(5, 1)) || record.price.is_some_and(|value| value > rust_decimal::Decimal::new(10, 0)) {
        return Err("CHECK (price BETWEEN 0.5 AND 10) fails");
    }
    if record.state.as_deref().is_some_and(|value| !["new", "it's", "sold"].contains(&value.to_ascii_lowercase().as_str())) {
        return Err("CHECK ([state] IN ('New', 'it''s', \"sold\")) fails");
    }
    if (record.r#type.as_str().trim_matches(' ').chars().count() as i64) >= 3 || record.r#type.as_str().to_ascii_uppercase().as_str() == "X" {
        return Err("CHECK (length(trim(type)) < 3 AND upper(type) <> 'X') fails");
    }
    if record.low.is_some_and(|value| record.high.is_some_and(|other| value >= other)) && record.weight.is_some_and(|value| value > 0.5) && record.state.as_deref().is_some_and(|value| value.to_ascii_lowercase().as_str() != "new") {
        return Err("CHECK (low < high OR NOT (weight > 0.5 AND state != 'NEW')) fails");
    }
    if record.weight.is_none() && [1, 2].contains(&record.id.cast_signed()) {
        return Err("CHECK (weight NOT NULL OR id NOT IN (1, 2)) fails");
    }
    Ok(())
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_tenant_nick", with = owner_by_tenant_nick, key_type = (i64, String)))]
pub struct Owner {
    #[netabase(key, generated)]
    pub id: u64,
    // Unlike SQLite, `lowercase` also refuses "été" next to "Été".
    // To accept both, give the index a function (`with`) that calls `to_ascii_lowercase`.
    #[netabase(unique(lowercase))]
    pub email: String,
    pub tenant: Option<i64>,
    pub nick: Option<String>,
}

// A record with `None` is not in the index, since NULL never collides.
fn owner_by_tenant_nick(record: &Owner) -> Option<(i64, String)> {
    Some((record.tenant?, record.nick.as_ref()?.to_ascii_lowercase()))
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_code_2", with = tag_by_code_2, key_type = String))]
#[netabase(unique(name = "by_label_2", with = tag_by_label_2, key_type = String))]
pub struct Tag {
    // Unlike SQLite, `lowercase` also refuses "été" next to "Été".
    // To accept both, give the index a function (`with`) that calls `to_ascii_lowercase`.
    #[netabase(key, unique(lowercase))]
    pub name: String,
    pub code: Option<String>,
    pub label: Option<String>,
    #[netabase(unique)]
    pub rank: Option<i64>,
}

// Like RTRIM, the index ignores spaces at the end.
fn tag_by_code_2(record: &Tag) -> Option<String> {
    Some(record.code.as_ref()?.trim_end_matches(' ').to_owned())
}

// Like SQLite, the index folds only ASCII letters. With `lowercase`, some rows would collide.
fn tag_by_label_2(record: &Tag) -> Option<String> {
    Some(record.label.as_ref()?.to_ascii_lowercase())
}

#[derive(NetabaseSchema)]
pub enum Tables {
    Item(Item),
    Line(Line),
    Offer(Offer),
    Owner(Owner),
    Tag(Tag),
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
