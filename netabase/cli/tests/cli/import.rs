//! Imports of files as people have them, and exports to CSV.

use std::collections::{BTreeSet, HashSet};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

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

#[tokio::test(flavor = "multi_thread")]
async fn each_form_of_a_file_gives_the_same_records() -> Result {
    let (site, expected) = (Site::start().await?, orders()?);
    let lines = format!("{}\n{}", json!(expected[0]), line(2, "Lamp"));
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    let german = r#"Aufträge;;
;;
ID ; Title;Pieces;Is Paid;WEIGHT;Due;Placed;Sent;Parts;
1; "Tür, ""groß""" ;1.200;Yes;1.234,5;25.03.2026;04.03.2026 15:30;2.1.1970 1:00;"[{""name"":""bolt""},{""count"":4,""material"":null,""name"":""nut""}]";

2,0; Lamp ;;0;n/a;;;;;;
;;;;;;;;;;"#;
    let american = TABLE
        .replace("1200,true,1234.5", "\"1,200\",Y,1.2345E+3")
        .replace("2026-03-25,2026-03-04T14:30:00Z", "\"March 25, 2026\",3/4/2026 9:30 AM -0500");
    let latin1: Vec<u8> = TABLE.chars().map(|letter| letter as u8).collect();
    let forms: [(&str, Vec<u8>); 13] = [
        ("", lines.clone().into()),
        ("", format!("\u{feff}{}", lines.replace('\n', "\r\n")).into()),
        ("", lines.replace("\"id\":2", "\"id\":2.0").replace("14:30:00Z", "20:00:00+05:30").into()),
        ("", json!(expected).to_string().into()),
        ("", format!("{:#}\n{:#}", json!(expected[0]), json!(expected[1])).into()),
        ("", utf16(&lines, u16::to_be_bytes)),
        ("--ignore-unknown", lines.replace("\"name\":\"nut\"", "\"name\":\"nut\",\"size\":8").into()),
        ("", TABLE.into()),
        ("", TABLE.replace('\n', "\r").into()),
        (
            "",
            utf16(
                &format!(
                    "\u{feff}{}",
                    TABLE.replace(',', "\t").replace("r\t", "r,").replace("}\t", "},").replace("\t\"\"", ",\"\"")
                ),
                u16::to_le_bytes,
            ),
        ),
        ("--utc-offset +01:00", german.replace('\n', "\r\n").into()),
        ("--date-order mdy", american.into()),
        ("--encoding windows-1252", latin1),
    ];
    let mut hashes = BTreeSet::new();
    for (number, (options, input)) in forms.into_iter().enumerate() {
        let outcome = site.import(options, input).await?;
        assert_eq!(outcome.output, "Stored 2 records.\n", "form {number}: {outcome:?}");
        hashes.insert(site.cli.content_hash().await?);
        assert_eq!(site.take_orders().await?, expected, "form {number}");
    }
    assert_eq!(hashes.len(), 1, "equal records have different bytes");

    site.cli.run("import --type price", "id;amount;since\n1;-1.019,90;25 Mar 2026").await?;
    let price = Price { id: 1, amount: "-1019.90".parse()?, pieces: 1, since: expected[0].due };
    assert_eq!(site.db.get_record::<Price>(1).await?, Some(price));
    assert!(site.cli.text("export price --csv").await?.ends_with(r#"1,"'-1019.90",1,"2026-03-25""#));
    let rounded = site.cli.run("import --type price", r#"{"id": 2, "amount": 1.123456789012345678}"#).await?;
    rounded.assert_failure(2, "write it in quotes");
    site.cli.run("import --type post", "id,likes\n1,3").await?;
    assert_eq!(site.cli.json("get post 1").await?, [json!({"id": 1, "rank": 1, "likes": 3})]);
    assert_eq!(site.cli.run("import --type pair", "[1, \"a\"]\n[2, \"b\"]\n").await?.output, "Stored 2 records.\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn variants_and_negative_numbers_have_several_spellings() -> Result {
    let site = Site::start().await?;
    for first in ["in progress,(3),(2.25)", "\" IN_PROGRESS \",3-,2.25-", "ＩｎＰｒｏｇｒｅｓｓ,－３,－２．２５"]
    {
        assert_eq!(site.import_bookings(&BOOKINGS.replace("InProgress,-3,-2.25", first)).await?, "");
    }
    for (first, message) in [
        ("setup,-3,-2.25", "Setup"),
        ("InProgress,(-3),-2.25", "`pieces`"),
        ("InProgress,-3-,-2.25", "`pieces`"),
        ("InProgress,-3,$2.25", "`amount`: \"$2.25\" has the unit `$`"),
    ] {
        let input = BOOKINGS.replace("InProgress,-3,-2.25", first);
        site.cli.run("import --type booking", &input).await?.assert_failure(2, message);
    }
    let json = json!({"id": 1, "state": "in_progress", "pieces": 1, "amount": "1"}).to_string();
    site.cli.run("import --type booking", &json).await?.assert_failure(2, "`InProgress`");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn comments_units_and_totals_are_no_records() -> Result {
    let site = Site::start().await?;
    for (input, notice) in [
        (format!("{BOOKINGS}Total,,9,-0.75"), "Skipped 1 row with totals, in line 4."),
        (format!("{BOOKINGS},Sum:,9,-0.75"), "Skipped 1 row with totals, in line 4."),
        (BOOKINGS.replace("amount\n", "amount\n,,pcs,$\n"), "Skipped 1 row with units, in line 2."),
        (format!("```csv\n{BOOKINGS}# end, at last\n```\n"), "Skipped 2 rows with comments, from line 5."),
    ] {
        let notices = site.import_bookings(&input).await?;
        assert!(notices.contains(notice), "{input}: {notices}");
    }
    let first = json!({"id": 1, "state": "InProgress", "pieces": -3, "amount": "-2.25"});
    let second = json!({"id": 2, "state": "SetUp", "pieces": 12, "amount": "1.5"});
    site.import_bookings(&format!("```json\n// exported\n{first}\n# {first}\n{second} // last\n```")).await?;
    site.import_bookings(&format!("// exported\n[\n{first},\n// next\n{second}\n]")).await?;

    for damaged in ["Total,SetUp,1,1", ",,pcs,$", ",SetUp,1,1", "#3,SetUp"] {
        site.cli.run("import --type booking", &format!("{BOOKINGS}{damaged}")).await?.assert_failure(2, "line 4: ");
    }
    let outcome = site.import("", "title,id,is_paid\nTotal,7,0").await?;
    assert!(outcome.errors.contains("in line 2, is read as a record"), "{outcome:?}");
    assert_eq!(site.take_orders().await?, [order(7, "Total")]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn text_that_looks_like_another_is_kept_with_a_notice() -> Result {
    let site = Site::start().await?;
    for (title, notice) in
        [("Tu\u{308}r", "separate characters, first in line 2"), ("a\u{a0}b", "spaces, first in line 2")]
    {
        let outcome = site.import("", line(1, "Tür") + &line(2, title)).await?;
        assert!(outcome.errors.contains(notice), "{outcome:?}");
        assert_eq!(site.take_orders().await?, [order(1, "Tür"), order(2, title)]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_names_the_line_the_value_and_the_remedy() -> Result {
    let site = Site::start().await?;
    let table = |column: &str, cell: &str| format!("id,title,is_paid,{column}\r\n\r\n1,a,no,{cell}\r\n");
    let json = |fields: &str| format!("\n\n{{\"id\":1,\"title\":\"a\",{fields}}}");
    for (input, message) in [
        (
            table("due", "03/04/2026"),
            "line 3: `due`: \"03/04/2026\" can begin with the day or with the month: add `--date-order",
        ),
        (table("due", "2026-02-30"), "line 3: `due`: expected a value such as \"2000-01-01\", and not \"2026-02-30\""),
        (
            table("placed", "2026-03-04 10:00"),
            "has no time zone: write \"2026-03-04T10:00:00Z\" if it is in UTC, or add `--utc-offset`",
        ),
        (table("weight", "\"1,234\""), "line 3: `weight`: \"1,234\" can have a fraction or thousands: add `--decimal"),
        (table("due", "46106"), "line 3: `due`: \"46106\" may be a spreadsheet's count of days"),
        (table("due", "Wed. 03/04/2026"), "`--date-order"),
        (table("placed", "2026-03-04-05:00"), "expected a value such as"),
        (table("weight,pieces", "\"1,5\",\"1,000\""), "add `--decimal"),
        (table("parts", &format!("\" {}\"", "[".repeat(200))), "nested too deeply"),
        (table("pieces", "1.000"), "can have a fraction or thousands"),
        (table("pieces", "1.5"), "`pieces`: expected an integer from -2147483648 to 2147483647, and not \"1.5\""),
        (table("pieces", "1.23457E+15"), "may be rounded"),
        (table("weight", "1,5"), "line 3: column 5 has no name, but the value \"5\""),
        (table("note", "\"open\r\n2,b,no,c"), "line 3: a cell begins with a quote"),
        (table("note,due", "cut"), "line 3: the header has 5 columns, but this row only 4"),
        (table("wieght", "1"), "line 1: the column `wieght` is no field"),
        (table("Title", "b"), "two columns are named `title`"),
        ("1,a,no".into(), "none of its first 50 lines is the header"),
        (json("\"weight\": NaN"), "line 3: this is not valid JSON: it has no NaN"),
        (json("\"weight\":-Infinity"), "no Infinity"),
        (json("\"pieces\":1"), "line 3: `is_paid`: this field is missing"),
        (json("\"is_paid\":true,\"parts\":[{\"name\":\"a\"},{}]"), "`parts.1.name`: this field is missing"),
        (json("\"is_paid\":true,\"url\":1"), "line 3: `url`: there is no such field"),
        (json("\"note\":\"cut\n"), "line 3: this is not valid JSON: a string is not closed"),
        ("[{\"id\":\"x\"}]".into(), "line 1, record 1 of the array: `id`: expected an integer"),
        ("[".into(), "the array is not closed"),
        ("{\"type\":\"order\",\"record\":{}}".into(), "this is an export: omit `--type`"),
    ] {
        let outcome = site.import("", &input).await?;
        outcome.assert_failure(2, message);
        assert!(site.take_ids().await?.is_empty(), "{input}");
    }
    let outcome = site.import("", [line(1, "a").as_bytes(), b"{\"title\":\"\xf6\"}"].concat()).await?;
    outcome.assert_failure(2, "line 2 is not valid UTF-8: save it as UTF-8");
    outcome.assert_failure(2, "Stored 1 record.");
    site.cli.run("import", TABLE).await?.assert_failure(2, "`--type`");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_says_what_it_has_stored_and_can_skip_bad_rows() -> Result {
    let site = Site::start().await?;
    site.db.put_record(order(1, "old")).await?;
    let bad = ["{\"id\":\"x\"}\n", "{\"id\":7,\n", "{\"id\":8,\"title\":\"cu\n"];
    let input =
        [&line(1, "a"), &line(2, "b"), bad[0], &line(3, "c"), bad[1], &line(4, "d"), bad[2], &line(5, "e")].concat();

    let dry = site.import("--dry-run", &input).await?;
    dry.assert_failure(2, "Would store 5 records: 4 new, 1 replaced. Would refuse 3 rows.");
    assert!(["line 3: ", "line 5: ", "line 7: "].iter().all(|line| dry.errors.contains(line)), "{dry:?}");
    assert_eq!(site.db.query(Order::all()).await?, [order(1, "old")]);

    site.import("", &input).await?.assert_failure(2, "Stored 2 records: 1 new, 1 replaced. Refused 1 row.");
    assert_eq!(site.take_ids().await?, [1, 2]);
    let error: Value = serde_json::from_str(&site.import("--json", &input).await?.errors)?;
    assert_eq!([&error["records"], &error["refused"], &error["code"]], [2, 1, 2]);

    let skip = format!("--bad-rows {}", site.path("rest"));
    let skipped = site.import(&skip, format!("{input}{}", line(6, "a"))).await?;
    assert!(skipped.output.starts_with("Stored 5 records: 3 new, 2 replaced. Refused 4 rows: see "), "{skipped:?}");
    assert!(skipped.errors.contains("line 9: `title` is \"a\": another `order` already has"), "{skipped:?}");
    assert_eq!(std::fs::read_to_string(site.path("rest"))?, bad.concat() + &line(6, "a"));
    assert_eq!(site.take_ids().await?, [1, 2, 3, 4, 5]);
    site.import(&skip, &input).await?.assert_failure(2, "needs a new file");
    assert!(site.take_ids().await?.is_empty());

    site.import(&format!("{skip}.csv"), "id;title;is_paid\r\nx;\"a\nb\";no\r\n2;c;no").await?;
    assert_eq!(std::fs::read_to_string(site.path("rest.csv"))?, "id;title;is_paid\nx;\"a\nb\";no\n");
    Ok(())
}

/// A line of 60 MB once aborted the process, because its parsed form took 3.5 GB.
#[tokio::test(flavor = "multi_thread")]
async fn input_above_a_limit_gets_a_short_refusal() -> Result {
    let site = Site::start().await?;
    for (record, message) in [
        (format!("{{\"parts\":[{}0]}}", "{},".repeat(500_000)), "more than 500000 objects"),
        (format!("{{\"parts\":[{}0]}}", "0,".repeat(4_000_000)), "more than 4000000 values"),
        (format!("{{\"parts\":{}", "[".repeat(1_000)), "nested too deeply"),
        (format!("{{\"{}\":1}}", "a".repeat(100_000)), "there is no such field"),
    ] {
        std::fs::write(site.path("large"), record)?;
        for command in ["import --type order", "put order"] {
            let ended = site.cli.command(command).stdin(std::fs::File::open(site.path("large"))?).output().await?;
            let errors = String::from_utf8(ended.stderr)?;
            assert!(
                ended.status.code() == Some(2) && errors.contains(message) && errors.len() < 500,
                "{command}: {errors:.600}"
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn csv_has_no_formulas_and_imports_unchanged() -> Result {
    let site = Site::start().await?;
    let texts = [
        "=1+1",
        "+49",
        "-x",
        "@a",
        " =1",
        "\t=1",
        "'=1",
        "'tis",
        "'",
        "",
        " a ",
        "null",
        "007",
        "a\r\n\"b\";",
        "\u{202e}",
    ];
    let with_text =
        |(id, text): (u64, &str)| Order { pieces: -5, weight: Some(1.234), note: Some(text.into()), ..order(id, text) };
    site.db.put_records(orders()?.into_iter().chain((10..).zip(texts).map(with_text))).await?;
    let exported = site.cli.text("export order --csv").await?;
    for row in csv::Reader::from_reader(exported.as_bytes()).records() {
        let is_formula = |cell: &str| cell.trim_start().starts_with(['=', '+', '-', '@']) && cell != "-5";
        assert!(!row?.iter().any(is_formula), "{exported}");
    }
    let before = site.take_orders().await?;
    let outcome = site.import("", exported).await?;
    assert_eq!(site.take_orders().await?, before, "{outcome:?}");
    site.cli.fails("export --csv", 2, "name one of").await
}

#[tokio::test(flavor = "multi_thread")]
async fn csv_keeps_bytes_arrays_and_enums_with_fields() -> Result {
    let site = Site::start().await?;
    let labels = [
        Label { id: 1, code: vec![0x12, 0x34], seal: Some(vec![]), size: [1, 2], copies: Some(None), origin: Err(1) },
        Label { id: 2, code: vec![], seal: None, size: [3, 4], copies: None, origin: Ok(State::Setup) },
    ];
    site.db.put_records(labels.clone()).await?;
    let exported = site.cli.text("export label --csv").await?;
    site.db.remove_records(Label::all()).await?;
    let outcome = site.cli.run("import --type label", &exported).await?;
    assert_eq!(site.db.linearizable().query(Label::all()).await?, labels, "{outcome:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn csv_keeps_a_default_that_is_not_serialized() -> Result {
    let site = Site::start().await?;
    let tools = [
        Tool { id: 1, material: steel(), unit: piece(), note: None },
        Tool { id: 2, material: None, unit: String::new(), note: Some(String::new()) },
        Tool { id: 3, material: Some(r"\D".into()), unit: r"'\D".into(), note: None },
    ];
    site.db.put_records(tools.clone()).await?;
    let exported = site.cli.text("export tool --csv").await?;
    assert_eq!(exported.lines().nth(1), Some(r#"1,"\D","\D","""#));
    site.db.remove_records(Tool::all()).await?;
    let outcome = site.cli.run("import --type tool", &exported).await?;
    assert_eq!(site.db.linearizable().query(Tool::all()).await?, tools, "{outcome:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_can_refer_to_a_later_one() -> Result {
    let (old, new) = (Site::start().await?, Site::start().await?);
    for id in (0..20).rev() {
        old.db.put_record(Step { id, next: Some(id + 1).filter(|next| *next < 20) }).await?;
    }
    assert_eq!(new.cli.run("import", &old.cli.text("export").await?).await?.output, "Stored 20 records.\n");
    assert_eq!(new.cli.content_hash().await?, old.cli.content_hash().await?);

    // The first row waits, and must not replace the second one.
    let outcome = new.cli.run("import --type step", "id,next\n30,31\n30,0\n31,\n40,41\n41,40").await?;
    outcome.assert_failure(2, "`next` is 41: the `next` of this `step` refers to a record that does not exist");
    outcome.assert_failure(2, "Stored 3 records: 2 new, 1 replaced. Refused 2 rows.");
    assert_eq!(new.db.query(Step::range(30..)).await?, [Step { id: 30, next: Some(0) }, Step { id: 31, next: None }]);

    // The second row must not cost the first one.
    let outcome = new.cli.run("import --type step", "id,next\n50,51\n50,99\n51,").await?;
    outcome.assert_failure(2, "line 3: an earlier row has the same key");
    assert_eq!(new.db.query(Step::range(50..)).await?, [Step { id: 50, next: Some(51) }, Step { id: 51, next: None }]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn types_with_one_name_keep_their_fields() -> Result {
    let site = Site::start().await?;
    let mut trip = json!({"id": 1, "from": {"zip": "1", "city": "X"}, "to": {"city": "Y"}});
    site.cli.text(&format!("put trip {trip}")).await?;
    trip["to"]["zip"] = Value::Null;
    assert_eq!(site.cli.json("get trip 1").await?, [trip]);
    Ok(())
}

/// A `HashSet` has another order each time it is decoded, which must not change the content hash of an imported record.
#[tokio::test(flavor = "multi_thread")]
async fn a_set_is_sorted_only_if_its_type_sorts_it() -> Result {
    let site = Site::start().await?;
    let (ascending, descending) = (Vec::from_iter(0..20), Vec::from_iter((0..20).rev()));
    site.cli.text(&format!("put tags {}", json!({"id": 1, "sorted": descending, "hashed": []}))).await?;
    site.cli.text(&format!("put tags {}", json!({"id": 2, "sorted": [], "hashed": descending}))).await?;
    let stored = site.cli.json("query tags").await?;
    assert_eq!([&stored[0]["sorted"], &stored[1]["hashed"]], [&json!(ascending), &json!(descending)]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_terminal_shows_records_unambiguously() -> Result {
    let site = Site::start().await?;
    let hidden = "\u{1b}\u{9b}\u{202e}\u{2066}";
    site.db.put_records([order(1, hidden), Order { note: Some("null".into()), ..order(2, "b") }]).await?;
    for command in [
        "get order 1",
        "get order 1 --json",
        "query order",
        "history order",
        "export",
        "count order --index title --by 1",
    ] {
        let text = site.cli.text(command).await?;
        assert!(text.contains(r"\u001b\u009b\u202e\u2066"), "{command}: {text}");
    }
    assert_eq!(site.cli.json("get order 1").await?[0]["title"], hidden);
    let table = site.cli.text("query order").await?;
    assert_eq!(table.lines().map(|row| row.contains("\"null\"")).collect::<Vec<_>>(), [false, false, true], "{table}");
    assert!(site.cli.text("get order 2").await?.starts_with("{\n  \"id\": 2,\n  \"title\": \"b\",\n  \"pieces\": 1,"));
    Ok(())
}

/// Prints the time and the memory of importing `NETABASE_RECORDS` rows.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn many_rows_are_imported() -> Result {
    let rows: u64 = std::env::var("NETABASE_RECORDS").map_or(Ok(5_000), |rows| rows.parse())?;
    let cluster = Cluster::start(1, 0).await?;
    let (began, mut import) = (Instant::now(), cluster.cli.command("import --type account").spawn()?);
    let mut input = tokio::io::BufWriter::new(import.stdin.take().ok_or("no input")?);
    input.write_all(b"id,email,city,balance\n").await?;
    for Account { id, email, city, balance } in (0..rows).map(account) {
        input.write_all(format!("{id},{email},{city},{balance}\n").as_bytes()).await?;
    }
    input.flush().await?;
    // The process has only its last batch left, and no status after that.
    let status = std::fs::read_to_string(format!("/proc/{}/status", import.id().ok_or("it ended")?))?;
    drop(input);
    let ended = import.wait_with_output().await?;
    println!(
        "{rows} rows in {:.1?}, {}",
        began.elapsed(),
        status.lines().find(|line| line.starts_with("VmHWM")).ok_or("no peak")?
    );
    assert_eq!(cluster.nodes[0].linearizable().count(Account::all()).await?, rows, "{ended:?}");
    Ok(())
}
