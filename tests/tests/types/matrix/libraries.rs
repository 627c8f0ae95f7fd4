//! The types of std and of the usual crates. The first version has the encoding that its types decide, and the next one JSON.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, LinkedList, VecDeque};
use std::ffi::{CString, OsString};
use std::marker::PhantomData;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::{NonZeroU8, Saturating, Wrapping};
use std::ops::{Bound, Range, RangeInclusive};
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;

use super::cells;

fn parsed<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().expect("the text is valid")
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
struct Raw(Box<RawValue>);

impl PartialEq for Raw {
    fn eq(&self, other: &Raw) -> bool {
        self.0.get() == other.0.get()
    }
}

fn raw(text: &str) -> Raw {
    Raw(RawValue::from_string(text.to_owned()).expect("it is JSON"))
}

fn moment() -> time::OffsetDateTime {
    time::OffsetDateTime::from_unix_timestamp(1_700_000_000).expect("a time")
}

cells! { the_types_of_the_usual_crates_are_stored_or_refused:
    Primitives [] [json] { all: (bool, char, (), u8, i16, u32, i64, f64), text: String, small: f32 }
        { all: (true, 'ä', (), 255, -1, 7, -9, 0.1), text: "\"\\\n\0".into(), small: 0.1 } => Same;
    WideIntegers [] [json] { all: (u64, i64, u128, i128), by_name: BTreeMap<String, Vec<Option<u64>>> }
        { all: (u64::MAX, i64::MIN, u128::MAX, i128::MIN), by_name: [("a".to_owned(), vec![Some(u64::MAX)])].into() } => Other;
    Pointers [] [json] { all: (Box<u8>, Box<str>, Cow<'static, str>, PhantomData<u8>) } { all: (1.into(), "a".into(), "b".into(), PhantomData) } => Same;
    Numbers [] [json] { all: (NonZeroU8, Wrapping<u16>, Saturating<i8>, Reverse<u8>) } { all: (NonZeroU8::MAX, Wrapping(1), Saturating(2), Reverse(3)) } => Same;
    Sequences [] [json] { lists: (Vec<u16>, VecDeque<u16>, LinkedList<u16>), others: (BTreeSet<u16>, [u16; 2]) }
        { lists: (vec![2, 1], [3].into(), [4].into()), others: ([5, 6].into(), [7, 8]) } => Same;
    Maps [] [json] { by_text: HashMap<String, u8>, by_number: BTreeMap<i32, u8> }
        { by_text: (0..20).map(|n| (n.to_string(), n)).collect(), by_number: [(-1, 1)].into() } => Same;
    Hashed [] [json] { set: HashSet<u16> } { set: (0..20).collect() } => Other;
    PairsAsKeys [] [] { map: BTreeMap<(u8, u8), u8> } { map: [((1, 2), 3)].into() } => Other;
    PairsAsKeysInJson [json] [json] { map: BTreeMap<(u8, u8), u8> } { map: [((1, 2), 3)].into() } => Refused("map", "list of pairs");
    NestedOptions [] [] { value: Option<Option<u8>> } { value: None } { value: Some(None) } { value: Some(Some(1)) } => Other;
    NestedOptionsInJson [json] [json] { value: Option<Option<u8>> } { value: Some(None) } => Refused("value", "Some(None)");
    Infinite [] [] { value: Option<f64> } { value: Some(f64::INFINITY) } => Other;
    InfiniteInJson [json] [json] { value: Option<f64> } { value: Some(f64::INFINITY) } { value: Some(f64::NAN) } => Refused("value", "NaN");
    Ranges [] [json] { ranges: (Range<u8>, RangeInclusive<u8>), bounds: [Bound<u8>; 2], result: Result<u8, String> }
        { ranges: (1..2, 3..=4), bounds: [Bound::Unbounded, Bound::Excluded(5)], result: Err("no".into()) } => Same;
    Times [] [json] { took: Duration, at: SystemTime } { took: Duration::new(1, 2), at: UNIX_EPOCH + Duration::new(3, 4) } => Same;
    Before1970 [] [json] { at: SystemTime } { at: UNIX_EPOCH - Duration::from_secs(1) } => Refused("at", "UNIX_EPOCH");
    Addresses [] [json] { all: (IpAddr, Ipv4Addr, SocketAddr) } { all: (parsed("::1"), parsed("10.0.0.1"), parsed("10.0.0.1:80")) } => Binary;
    Paths [] [json] { path: PathBuf, os: OsString, c: CString } { path: "a/b".into(), os: "c".into(), c: c"d".into() } => Binary;

    Chrono [] [json] {
        local: chrono::NaiveDateTime, weekday: chrono::Weekday, month: chrono::Month, date: chrono::NaiveDate,
        time: chrono::NaiveTime, utc: chrono::DateTime<chrono::Utc>, fixed: chrono::DateTime<chrono::FixedOffset>,
        took: chrono::TimeDelta, #[serde(with = "chrono::serde::ts_seconds")] seconds: chrono::DateTime<chrono::Utc>,
    } {
        local: parsed("2026-01-02T03:04:05.006"), weekday: chrono::Weekday::Fri, month: chrono::Month::May,
        date: parsed("2026-01-02"), time: parsed("03:04:05"), utc: parsed("2026-01-02T03:04:05Z"),
        fixed: parsed("2026-01-02T03:04:05+02:00"), took: chrono::TimeDelta::seconds(3), seconds: parsed("2026-01-02T03:04:05Z"),
    } => Same;
    Time [] [json] {
        at: time::OffsetDateTime, local: time::PrimitiveDateTime, date: time::Date, time: time::Time, took: time::Duration,
        offset: time::UtcOffset, weekday: time::Weekday, month: time::Month,
        #[serde(with = "time::serde::rfc3339")] text: time::OffsetDateTime,
    } {
        at: moment(), local: time::PrimitiveDateTime::new(moment().date(), moment().time()), date: moment().date(),
        time: moment().time(), took: time::Duration::seconds(3), offset: time::UtcOffset::UTC, weekday: time::Weekday::Friday,
        month: time::Month::May, text: moment(),
    } => Same;
    Jiff [] [json] {
        zoned: jiff::ZonedDateTime, at: jiff::Timestamp, date: jiff::civil::Date, time: jiff::civil::Time, local: jiff::civil::DateTime,
        took: jiff::SignedDuration,
    } {
        zoned: parsed("2026-01-02T03:04:05+02:00[+02:00]"), at: parsed("2026-01-02T03:04:05Z"), date: parsed("2026-01-02"),
        time: parsed("03:04:05"), local: parsed("2026-01-02T03:04:05"), took: parsed("PT3S"),
    } => Same;
    Uuids [] [json] { one: uuid::Uuid, by_id: BTreeMap<uuid::Uuid, u8> } { one: uuid::Uuid::max(), by_id: [(uuid::Uuid::nil(), 1)].into() } => Binary;
    Urls [] [json] { url: url::Url } { url: parsed("https://example.org/a?b#c") } => Same;
    Versions [] [json] { version: semver::Version, wanted: semver::VersionReq } { version: parsed("1.2.3-rc.1"), wanted: parsed(">=1, <2") } => Same;
    Decimals [] [] { price: rust_decimal::Decimal } { price: parsed("19.90") } { price: rust_decimal::Decimal::MIN } => Same;
    Buffers [] [json] { shared: bytes::Bytes, own: Vec<u8>, hash: [u8; 2] } { shared: vec![0, 255].into(), own: vec![1], hash: [2, 3] } => Binary;
    Indexed [] [json] { map: indexmap::IndexMap<String, u8>, set: indexmap::IndexSet<u16> }
        { map: [("b".to_owned(), 1), ("a".to_owned(), 2)].into(), set: [2, 1].into() } => Same;
    Values [] [] { value: serde_json::Value, map: serde_json::Map<String, serde_json::Value>, number: serde_json::Number }
        { value: json!({"items": [1, "two", null, 0.1, -3, u64::MAX]}), map: [("a".to_owned(), json!([]))].into_iter().collect(), number: 7.into() }
        { value: json!(null), map: Default::default(), number: (-7).into() } => Same;
    RawValues [] [] { raw: Raw } { raw: raw("[1]") } => Refused("raw", "bincode");
    RawValuesInJson [json] [json] { raw: Raw } { raw: raw("[1,{\"a\":2}]") } => Same;
}
