//! Imports of files as people have them, and exports to CSV. This file has the records that the tests share.

mod checks;
mod exactness;
mod keep_existing;
mod output;
mod refusals;
#[cfg(target_os = "linux")]
mod size;
mod spellings;
mod sqlite;

use std::collections::{BTreeSet, HashSet};
use std::time::{SystemTime, UNIX_EPOCH};

use chrono::{DateTime, NaiveDate, Utc};
use rust_decimal::Decimal;
use serde_json::json;

use super::*;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Order {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    title: String,
    #[serde(default = "one")]
    pieces: i32,
    is_paid: bool,
    weight: Option<f64>,
    due: Option<NaiveDate>,
    placed: Option<DateTime<Utc>>,
    sent: Option<SystemTime>,
    note: Option<String>,
    #[serde(default)]
    parts: Vec<Part>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Part {
    #[serde(default = "one")]
    count: i32,
    #[serde(default = "steel")]
    material: Option<String>,
    name: String,
}

fn one() -> i32 {
    1
}

fn steel() -> Option<String> {
    Some("steel".into())
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Step {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Step))]
    next: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Tags {
    #[netabase(key)]
    id: u64,
    sorted: BTreeSet<u32>,
    hashed: HashSet<u32>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Pair(#[netabase(key)] u64, String);

/// `Decimal` lets the format choose, so this type is stored as JSON.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Price {
    #[netabase(key)]
    id: u64,
    amount: Decimal,
    #[serde(default = "one")]
    pieces: i32,
    since: Option<NaiveDate>,
    discount: Option<Decimal>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Post {
    #[netabase(key)]
    id: u64,
    #[serde(default = "one")]
    rank: i32,
    #[netabase(merge)]
    likes: Counter,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Trip {
    #[netabase(key)]
    id: u64,
    from: Origin,
    to: Destination,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "Address")]
struct Origin {
    zip: Option<String>,
    city: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename = "Address")]
struct Destination {
    city: Option<String>,
    zip: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Booking {
    #[netabase(key)]
    id: u64,
    state: State,
    pieces: i32,
    amount: Decimal,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum State {
    InProgress,
    Setup,
    SetUp,
}

const BOOKINGS: &str = "id,state,pieces,amount\n1,InProgress,-3,-2.25\n2,SetUp,12,1.5\n";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Tool {
    #[netabase(key)]
    id: u64,
    #[serde(default = "steel", skip_serializing_if = "is_steel")]
    material: Option<String>,
    #[serde(default = "piece", skip_serializing_if = "is_piece")]
    unit: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

fn is_steel(material: &Option<String>) -> bool {
    *material == steel()
}

fn piece() -> String {
    "piece".into()
}

fn is_piece(unit: &str) -> bool {
    unit == piece()
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Label {
    #[netabase(key)]
    id: u64,
    code: Vec<u8>,
    seal: Option<Vec<u8>>,
    size: [u16; 2],
    copies: Option<Option<u8>>,
    origin: std::result::Result<State, u8>,
}

#[derive(NetabaseSchema)]
enum Shop {
    Label(Label),
    Tool(Tool),
    Booking(Booking),
    Order(Order),
    Step(Step),
    Tags(Tags),
    Pair(Pair),
    Price(Price),
    Post(Post),
    Trip(Trip),
}

struct Site {
    db: Netabase<Shop>,
    cli: Cli,
    root: TempDir,
}

impl Site {
    async fn start() -> Result<Site> {
        let root = tempfile::tempdir()?;
        let db = start::<Shop>(&root.path().join("node")).await?;
        Ok(Site { cli: Cli::of(&db, Role::Admin).await?, db, root })
    }

    fn path(&self, name: &str) -> String {
        self.root.path().join(name).display().to_string()
    }

    /// Imports orders from a file without an ending.
    async fn import(&self, options: &str, input: impl AsRef<[u8]>) -> Result<Outcome> {
        std::fs::write(self.path("input"), input)?;
        self.cli.run(format!("import {} --type order {options}", self.path("input")).trim_end(), "").await
    }

    /// Removes the orders, and returns them.
    async fn take_orders(&self) -> Result<Vec<Order>> {
        let orders = self.db.linearizable().query(Order::all()).await?;
        self.db.remove_records(Order::all()).await?;
        Ok(orders)
    }

    /// Imports a variant of `BOOKINGS`, and returns the notices.
    async fn import_bookings(&self, input: &str) -> Result<String> {
        let outcome = self.cli.run("import --type booking", input).await?;
        assert_eq!(outcome.output, "Stored 2 records.\n", "{input}: {outcome:?}");
        let expected = [
            Booking { id: 1, state: State::InProgress, pieces: -3, amount: "-2.25".parse()? },
            Booking { id: 2, state: State::SetUp, pieces: 12, amount: "1.5".parse()? },
        ];
        assert_eq!(self.db.linearizable().query(Booking::all()).await?, expected, "{input}");
        self.db.remove_records(Booking::all()).await?;
        Ok(outcome.errors)
    }

    async fn take_ids(&self) -> Result<Vec<u64>> {
        Ok(self.take_orders().await?.iter().map(|order| order.id).collect())
    }
}

fn order(id: u64, title: &str) -> Order {
    let (weight, due, placed, sent, note) = Default::default();
    Order { id, title: title.into(), pieces: 1, is_paid: false, weight, due, placed, sent, note, parts: Vec::new() }
}

fn line(id: u64, title: &str) -> String {
    format!("{}\n", json!({"id": id, "title": title, "is_paid": false}))
}

fn orders() -> Result<Vec<Order>> {
    let first = Order {
        pieces: 1_200,
        is_paid: true,
        weight: Some(1234.5),
        due: NaiveDate::from_ymd_opt(2026, 3, 25),
        placed: serde_json::from_value(json!("2026-03-04T14:30:00Z"))?,
        sent: Some(UNIX_EPOCH + Duration::from_secs(86_400)),
        parts: vec![
            Part { count: 1, material: steel(), name: "bolt".into() },
            Part { count: 4, material: None, name: "nut".into() },
        ],
        ..order(1, "Tür, \"groß\"")
    };
    Ok(vec![first, order(2, "Lamp")])
}

const TABLE: &str = r#"id,title,pieces,is_paid,weight,due,placed,sent,parts
1,"Tür, ""groß""",1200,true,1234.5,2026-03-25,2026-03-04T14:30:00Z,1970-01-02T00:00:00Z,"[{""name"":""bolt""},{""count"":4,""material"":null,""name"":""nut""}]"
2,Lamp,,false,,,,,
"#;
