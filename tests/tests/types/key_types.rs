//! The types of std and of other crates as keys and indexes, and their spelling in JSON.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, Utc};
use netabase::prelude::*;
use netabase::store::Store;
use netabase::tools::Inspector;
use netabase::{JsonQuery, JsonRecords, leading, starts_with};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use url::Url;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseKey)]
#[serde(rename_all = "snake_case")]
enum State {
    InProgress,
    Done,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseKey)]
struct Score(f32);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseKey)]
struct Stage {
    state: State,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseKey)]
struct Millis(#[serde(with = "chrono::serde::ts_milliseconds")] DateTime<Utc>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseKey)]
struct Rfc3339(#[serde(with = "time::serde::rfc3339")] time::OffsetDateTime);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_ratio_length", fields(ratio, length)))]
struct Login {
    #[netabase(key)]
    from: IpAddr,
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    at: SystemTime,
    #[netabase(index)]
    ratio: f64,
    #[netabase(index)]
    score: Option<Score>,
    length: Duration,
    #[netabase(index)]
    page: Url,
}

fn login(id: u8, ratio: f64) -> Login {
    Login {
        from: IpAddr::from([10, 0, 0, id]),
        id: id.into(),
        at: UNIX_EPOCH + Duration::from_secs(id.into()),
        ratio,
        score: (id > 2).then_some(Score(-f32::from(id))),
        length: Duration::from_millis(id.into()),
        page: format!("https://example.org/{id}").parse().expect("a URL"),
    }
}

#[test]
fn queries_select_by_times_floats_addresses_and_urls() -> netabase::Result<()> {
    let store = Store::<Login>::open("", StoreKind::Memory)?;
    for (id, ratio) in [(1, f64::NAN), (2, 0.0), (3, -0.0), (4, -1.5), (10, f64::INFINITY)] {
        store.put_record(login(id, ratio))?;
    }
    let ids = |query| store.query(query).unwrap().iter().map(|login: &Login| login.id).collect::<Vec<_>>();
    let second = Duration::from_secs(1);

    assert_eq!(ids(Login::by_at(UNIX_EPOCH..)), [1, 2, 3, 4, 10]);
    assert_eq!(ids(Login::by_at(UNIX_EPOCH - second..=UNIX_EPOCH + second)), [1]);
    assert_eq!(ids(Login::by_ratio(..)), [4, 2, 3, 10, 1]);
    assert_eq!(ids(Login::by_ratio(0.0)), [2, 3]);
    assert_eq!(ids(Login::by_ratio(0.0..=f64::INFINITY)), [2, 3, 10]);
    assert_eq!(ids(Login::by_ratio(f64::NAN)), [1]);
    assert_eq!(ids(Login::by_score(..Score(-3.0))), [10, 4]);
    assert_eq!(ids(Login::by_ratio_length(leading(-0.0))), [2, 3]);
    assert_eq!(ids(Login::by_ratio_length((0.0, Duration::from_millis(3)))), [3]);
    assert_eq!(ids(Login::by_page(starts_with("https://example.org/1"))), [1, 10]);
    assert_eq!(ids(Login::by_page(&login(4, 0.0).page)), [4]);
    let address = |last| IpAddr::from([10, 0, 0, last]);
    assert_eq!(ids(Login::prefix(address(2))), [2]);
    assert_eq!(ids(Login::range((address(4), 0)..)), [4, 10]);
    assert_eq!(store.get_record::<Login>((address(4), 4))?, Some(login(4, -1.5)));
    Ok(())
}

/// The record showed "in_progress" and a time as text, but the indexes accepted only "InProgress" and numbers.
#[tokio::test]
async fn a_query_takes_the_spelling_of_the_record_and_that_of_the_stored_key() -> netabase::Result<()> {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    struct Task {
        #[netabase(key)]
        id: u64,
        #[netabase(index)]
        state: State,
        #[netabase(index)]
        due: DateTime<Utc>,
        #[netabase(index)]
        seen: Millis,
        #[netabase(index)]
        at: SystemTime,
    }

    let directory = tempfile::tempdir().unwrap();
    let db = Netabase::<Task>::start().data_dir(directory.path()).await?;
    let seen = Millis(DateTime::from_timestamp_millis(1_800_000_000_123).unwrap());
    let task = Task { id: 1, state: State::InProgress, due: DateTime::UNIX_EPOCH, seen, at: SystemTime::now() };
    db.put_record(task.clone()).await?;
    assert_eq!(db.query(Task::by_at(UNIX_EPOCH..)).await?, [task]);

    let records = db.json()?;
    let shown = records.query("task", &JsonQuery::all()).await?.remove(0);
    let as_shown = ["state", "due", "seen", "at"].map(|field| (field, shown[field].clone()));
    let as_stored = [("state", json!("InProgress")), ("due", json!([719_163, [0, 0]])), ("due", json!(719_163))];
    for (field, value) in as_shown.into_iter().chain(as_stored) {
        assert_eq!(records.count("task", &JsonQuery::index(field).equals(value.clone())).await?, 1, "{value}");
    }

    let plan = records.explain("task", &JsonQuery::index("due").from("1969-12-31").below("1970-01-02")).await?;
    assert_eq!((&*plan.range, plan.rows), ("from 1969-12-31T00:00:00Z below 1970-01-02T00:00:00Z", 1));
    assert_eq!(records.parse_key("task", Some("state"), "InProgress")?, "in_progress");
    let types = netabase::typescript::<Task>()?;
    let indexes = "{ state: \"in_progress\" | \"done\"; due: string; seen: Integer; \
                   at: { secs_since_epoch: Integer; nanos_since_epoch: number } }";
    assert!(types.contains(indexes), "{types}");
    db.shutdown().await
}

/// Declares one record type for each key type. Its key and its indexes have that type.
macro_rules! table {
    ($($name:ident: $type:ty = $value:expr;)*) => {
        $(
            #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
            struct $name {
                #[netabase(key)]
                key: $type,
                #[netabase(index)]
                optional: Option<$type>,
            }
        )*

        #[derive(Clone, Debug, NetabaseSchema)]
        enum Table { $($name($name),)* }

        async fn fill(db: &Netabase<Table>) -> netabase::Result<()> {
            $(db.put_record($name { key: $value, optional: Some($value) }).await?;)*
            Ok(())
        }
    };
}

fn chrono_time() -> DateTime<Utc> {
    DateTime::from_timestamp(1_800_000_000, 120_000_000).expect("a time")
}

fn time_time() -> time::OffsetDateTime {
    time::OffsetDateTime::from_unix_timestamp_nanos(1_800_000_000_120_000_000).expect("a time")
}

// Tuples keep the number of record types, and so the time to compile them, low.
table! {
    Plain: (u64, i128, bool, char, String) = (u64::MAX, -7, true, 'é', "7".to_owned());
    Bytes: (Vec<u8>, [u8; 2], (u8, u8), uuid::Uuid) = (vec![0, 255], [1, 2], (3, 4), uuid::Uuid::from_u128(7 << 70));
    Floats: (f32, f64, f64, Score) = (0.1, -1e300, f64::INFINITY, Score(2.5));
    Own: (State, Stage, Option<Option<State>>) = (State::Done, Stage { state: State::InProgress }, Some(None));
    Instant: SystemTime = UNIX_EPOCH + Duration::new(1_800_000_000, 700);
    Length: Duration = Duration::MAX;
    Addresses: (IpAddr, IpAddr, Ipv4Addr, Ipv6Addr) =
        (Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into(), Ipv4Addr::BROADCAST, Ipv6Addr::LOCALHOST);
    Link: Url = "https://example.org/a?b".parse().expect("a URL");
    Chrono: (DateTime<Utc>, chrono::NaiveDate, chrono::NaiveTime) =
        (chrono_time(), chrono_time().date_naive(), chrono_time().time());
    Day: time::Date = time_time().date();
    Times: (time::Time, time::PrimitiveDateTime, time::UtcDateTime, time::OffsetDateTime, Rfc3339) = (
        time_time().time(),
        time_time().date().with_time(time_time().time()),
        time_time().to_utc(),
        time_time(),
        Rfc3339(time_time()),
    );
    Jiff: (jiff::Timestamp, jiff::civil::Date, jiff::civil::Time) =
        (jiff::Timestamp::MIN, jiff::civil::date(2026, 1, 31), jiff::civil::time(1, 2, 3, 40));
    Local: (chrono::NaiveDateTime, jiff::civil::DateTime, jiff::SignedDuration) =
        (chrono_time().naive_utc(), jiff::civil::date(2026, 1, 31).at(1, 2, 3, 40), jiff::SignedDuration::from_secs(-90));
    // A `Decimal` makes the whole record JSON.
    InJson: (rust_decimal::Decimal, uuid::Uuid, IpAddr, Vec<u8>, u64, State) =
        (rust_decimal::Decimal::new(-1995, 2), uuid::Uuid::max(), Ipv4Addr::LOCALHOST.into(), vec![0, 255], u64::MAX, State::Done);
    TimesInJson: (rust_decimal::Decimal, SystemTime, DateTime<Utc>, time::OffsetDateTime, Rfc3339) =
        (7.into(), UNIX_EPOCH, chrono_time(), time_time(), Rfc3339(time_time()));
}

#[tokio::test]
async fn the_value_that_a_record_shows_finds_it_by_key_and_by_index() -> netabase::Result<()> {
    let directory = tempfile::tempdir().unwrap();
    let db = Netabase::<Table>::start().data_dir(directory.path()).await?;
    fill(&db).await?;
    let records = db.json()?;
    let keys = find_as_shown(&records).await?;
    for (name, key) in &keys {
        let record = records.get_record(name, key).await?.expect("it was found before");
        assert_eq!(records.key_of(name, &record).await?, *key, "{name}");
        let typed = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
        records.remove_record(name, &records.parse_key(name, None, &typed)?).await?;
        assert_eq!(records.get_record(name, key).await?, None, "{name}");
    }
    drop(records);

    // A tool has only the stored descriptor.
    fill(&db).await?;
    db.shutdown().await?;
    assert_eq!(find_as_shown(Inspector::open(directory.path()).await?.records()).await?, keys);
    Ok(())
}

/// Searches the record of each type by the values that it shows. Returns the names of the types and the keys.
async fn find_as_shown(records: &JsonRecords) -> netabase::Result<Vec<(String, Value)>> {
    let mut keys = Vec::new();
    for name in records.types()?.into_iter().map(|record_type| record_type.name) {
        let entry = records.page(&name, &JsonQuery::all(), None).await?.records.remove(0);
        let (record, key) = (&entry.record, &entry.record["key"]);
        assert_eq!(entry.key, *key, "{name}: {record}");
        assert_eq!(records.get_record(&name, key).await?.as_ref(), Some(record), "{name}");
        for (query, value) in [(JsonQuery::all(), key), (JsonQuery::index("optional"), &record["optional"])] {
            assert_eq!(records.count(&name, &query.clone().equals(value.clone())).await?, 1, "{name}");
            assert_eq!(records.count(&name, &query.clone().from(value.clone())).await?, 1, "{name}");
            assert_eq!(records.count(&name, &query.below(value.clone())).await?, 0, "{name}");
        }
        keys.push((name, entry.key));
    }
    assert_eq!(keys.len(), 15);
    Ok(keys)
}
