use std::fmt::Debug;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proptest::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{key_from_json, key_from_text, key_to_json, text_prefix};
use crate::NetabaseKey;
use crate::schema::json::tests::shape_of;
use crate::schema::key::ShownRecord;
use crate::schema::key::moment::{Library, TimeKind, TimeSpelling, TimeStyle};
use crate::schema::key::{Key, KeyForm, Spelling, shown};
use crate::schema::shape::{Form, Shape};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseKey)]
#[netabase(crate = "crate")]
#[serde(rename_all = "snake_case")]
enum State {
    InProgress,
    #[serde(rename = "InProgress")]
    Done,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseKey)]
#[netabase(crate = "crate")]
struct Named {
    name: String,
}

/// Returns the form of `K` in a record that shows it as `S`.
fn form_as<K: Key, S: DeserializeOwned>(is_json: bool) -> KeyForm {
    let shape = shape_of::<S>();
    K::form().shown_as(&shape.root, ShownRecord { shape: &shape, is_json, is_readable: false })
}

/// Returns the form of `K` in a record that is stored as JSON.
fn json_form<K: Key>(shown: &Form) -> KeyForm {
    let shape = Shape { root: Form::Unseen, types: Vec::new() };
    K::form().shown_as(shown, ShownRecord { shape: &shape, is_json: true, is_readable: false })
}

/// The key is shown as `json`, and found by it, also when a person types it.
#[track_caller]
fn assert_spelled<K: Key>(form: &KeyForm, key: &K, json: &Value) {
    assert_eq!(form.bare(), K::form().bare());
    assert_eq!(key_to_json(form, &key.to_bytes()).as_ref(), Ok(json));
    assert_eq!(key_from_json(form, json), Ok(key.to_bytes()), "{json}");
    assert_eq!(key_from_text(form, &json.to_string()), *json);
    assert_eq!(json.as_str().map_or(json.clone(), |text| key_from_text(form, text)), *json);
}

#[track_caller]
fn assert_as_serde_json<K: Key + Serialize>(shown: &Form, keys: &[K]) {
    for key in keys {
        let json = serde_json::from_str(&serde_json::to_string(key).unwrap()).unwrap();
        assert_spelled(&json_form::<K>(shown), key, &json);
    }
}

#[track_caller]
fn assert_accepted<K: Key + Debug>(form: &KeyForm, key: &K, spellings: Value) {
    for json in spellings.as_array().unwrap() {
        assert_eq!(key_from_json(form, json), Ok(key.to_bytes()), "{json} is {key:?}");
    }
}

#[track_caller]
fn assert_refused<K: Key>(spellings: Value, reason: &str) {
    for json in spellings.as_array().unwrap() {
        let error = key_from_json(&K::form(), json).expect_err(&json.to_string());
        assert!(error.contains(reason), "{json}: {error}");
    }
}

#[test]
fn variants_have_the_names_of_serde_at_any_depth() {
    let names = |names: [&str; 2]| names.map(str::to_owned).to_vec();
    let state = KeyForm::Spelled(Spelling::Names(names(["in_progress", "InProgress"])), Box::new(State::form()));
    assert_eq!(form_as::<State, State>(false), state);
    assert_eq!(form_as::<State, Option<State>>(true), state, "an index on an `Option`");
    let nested = KeyForm::Tuple(vec![KeyForm::Option(Box::new(state.clone())), KeyForm::Tuple(vec![state.clone(); 2])]);
    type Nested = (Option<State>, (State, State));
    assert_eq!(form_as::<Nested, Nested>(false), nested);

    assert_spelled(&state, &State::InProgress, &json!("in_progress"));
    assert_accepted(&state, &State::Done, json!(["InProgress", "Done"]));
    assert_eq!(shown(&state, &State::InProgress.to_bytes()), "in_progress");
    assert!(key_from_json(&state, &json!("open")).unwrap_err().contains("one of in_progress, InProgress"));
}

#[test]
fn a_skipped_variant_does_not_shift_the_names() {
    #[derive(Deserialize)]
    #[serde(rename_all = "kebab-case")]
    enum Shown {
        InProgress,
        Done,
    }
    let shape = shape_of::<Shown>();
    let form = KeyForm::Variants(["InProgress", "Skipped", "Done"].map(str::to_owned).to_vec());
    let form = form.shown_as(&shape.root, ShownRecord { shape: &shape, is_json: false, is_readable: false });
    assert_eq!([0_u16, 1, 2].map(|at| shown(&form, &at.to_bytes())), ["in-progress", "Skipped", "done"]);
}

#[test]
fn a_renamed_variant_is_found_without_a_shape() {
    assert_accepted(&json_form::<State>(&Form::Unseen), &State::InProgress, json!(["in_progress", "IN-PROGRESS"]));
    assert!(key_from_json(&KeyForm::Variants(vec!["Ab".into(), "AB".into()]), &json!("ab")).is_err());
}

#[test]
fn structs_and_nested_options_are_objects() {
    let (form, key) = (form_as::<Named, Named>(false), Named { name: "ab".into() });
    assert_spelled(&form, &key, &json!({"name": "ab"}));
    assert_accepted(&form, &key, json!(["ab"]));
    assert_eq!(text_prefix(&form, "a"), Ok(b"a".to_vec()));

    type Twice = Option<Option<u8>>;
    assert_spelled(&form_as::<Twice, Twice>(false), &Some(None::<u8>), &json!({"some": null}));
    assert_spelled(&form_as::<Twice, Twice>(true), &Some(Some(7_u8)), &json!(7));
    assert_spelled(&form_as::<Option<u8>, Twice>(false), &Some(7_u8), &json!({"some": 7}));
}

#[test]
fn keys_of_json_records_are_spelled_as_by_serde_json() {
    assert_as_serde_json(&Form::Unseen, &[vec![], vec![0_u8, 255]]);
    assert_as_serde_json(&Form::Unseen, &[([1_u8, 2], (3_u8, 4_u8))]);
    assert_as_serde_json(&Form::Unseen, &[0.1_f32, f32::MAX, -1e-40]);
    assert_as_serde_json(&Form::Unseen, &[0.1_f64, 0.0, f64::MIN, 5e-324]);
    assert_as_serde_json(&Form::Unseen, &[UNIX_EPOCH + Duration::new(7, 800)]);
    assert_as_serde_json(&Form::Unseen, &[Duration::new(7, 8)]);
    assert_as_serde_json(&Form::Unseen, &[IpAddr::from([10, 0, 0, 1]), Ipv6Addr::LOCALHOST.into()]);
    assert_as_serde_json(&Form::Unseen, &[(Ipv4Addr::BROADCAST, Ipv6Addr::UNSPECIFIED)]);
    #[cfg(feature = "uuid")]
    assert_as_serde_json(&Form::Leaf("string".into()), &[uuid::Uuid::from_u128(0x0123_4567_89ab_cdef << 40)]);
}

#[test]
fn an_index_with_one_named_field_takes_its_array_without_another() {
    let form = KeyForm::Fields(vec![("tag".into(), json_form::<Vec<u8>>(&Form::Unseen))]);
    assert_accepted(&form, &vec![1_u8, 2], json!([[1, 2], [[1, 2]], "0102", ["0102"]]));
}

#[test]
fn std_types_accept_every_spelling() {
    let time = UNIX_EPOCH + Duration::from_millis(86_400_500);
    let spellings = json!([
        {"secs_since_epoch": 86_400, "nanos_since_epoch": 500_000_000}, 86_400.5, "1970-01-02T00:00:00.5Z",
        "1970-01-02 01:30:00.500+01:30", "1970-01-01t23:00:00.5-0100", "1970-01-02 00:00:00.5 UTC",
    ]);
    assert_accepted(&form_as::<SystemTime, SystemTime>(false), &time, spellings);
    assert_accepted(&SystemTime::form(), &(UNIX_EPOCH - Duration::from_secs(86_400)), json!(["1969-12-31", -86_400]));
    let spellings = json!([{"secs": 5_400, "nanos": 0}, 5_400, "PT1H30M", "1h 30m", "1.5h", "5400000ms"]);
    assert_accepted(&Duration::form(), &Duration::from_secs(5_400), spellings);
    assert_spelled(
        &json_form::<Duration>(&Form::Unseen),
        &Duration::MAX,
        &json!({"secs": u64::MAX.to_string(), "nanos": 999_999_999}),
    );
    let spellings = json!(["10.0.0.1", {"V4": "0a000001"}, {"V4": [10, 0, 0, 1]}, "0a000001"]);
    assert_accepted(&IpAddr::form(), &IpAddr::from([10, 0, 0, 1]), spellings);
    assert_accepted(&f64::form(), &0.0_f64, json!([0, -0.0, "0"]));
    assert_spelled(&f64::form(), &f64::NAN, &json!("NaN"));
    assert_spelled(&f32::form(), &f32::NEG_INFINITY, &json!("-inf"));
}

#[test]
fn a_wrong_value_is_refused_with_an_example() {
    let times = json!([
        "", "today", "2026-02-29", "2026-13-01", "2026-01-01T24:00", "2026-01-01T23:59:60Z", "2026-01-01T00:00+1",
        "2026-01-01T00:00:00.0000000001Z", [1, 2], null, {"secs_since_epoch": 0, "nanos_since_epoch": 1_000_000_000},
    ]);
    assert_refused::<SystemTime>(times, "such as \"2026-01-31T12:30:00Z\"");
    assert_refused::<Duration>(json!([-1, "-1s", "PT", "1 year", "1h 30", 1e30]), "such as \"PT1H30M\"");
    assert_refused::<IpAddr>(json!(["10.0.0", {"V6": "0a000001"}, 7]), "an IP address");
    assert_refused::<Ipv4Addr>(json!(["::1"]), "an IPv4 address");
    assert_refused::<f32>(json!([1e300, "one", true]), "a number");
}

#[cfg(feature = "chrono")]
#[test]
fn chrono_is_spelled_as_by_serde() {
    use chrono::{DateTime, NaiveDateTime, Utc};

    let texts = [
        "1970-01-01T00:00:00",
        "-0001-12-31T23:59:60.5",
        "+10000-02-29T01:02:03.0004",
        "0000-01-01T00:00:00.000000007",
    ];
    let locals = texts.map(|text| text.parse().unwrap()).into_iter().chain([NaiveDateTime::MIN, NaiveDateTime::MAX]);
    let keys: Vec<_> = locals.map(|local| (local, local.date(), local.time(), local.and_utc())).collect();
    assert_as_serde_json(&Form::Unseen, &keys);

    let key = DateTime::from_timestamp(1_800_000_000, 0).unwrap();
    assert_accepted(&DateTime::<Utc>::form(), &key, json!([[739_996, [28_800, 0]], "2027-01-15T09:00:00+01:00"]));
    assert_accepted(&DateTime::<Utc>::form(), &key.date_naive(), json!([739_996, [739_996]]));
    let timestamps = [1, 1_000, 1_000_000, 1_000_000_000_i64].map(|per_second| 1_800_000_000 * per_second);
    assert_accepted(&form_as::<DateTime<Utc>, i64>(false), &key, json!(timestamps));
}

#[cfg(feature = "jiff")]
#[test]
fn jiff_is_spelled_as_by_serde() {
    use jiff::civil::{DateTime, date};
    use jiff::{SignedDuration, Timestamp};

    let locals = [DateTime::MIN, DateTime::MAX, date(0, 2, 29).at(1, 2, 3, 400_000), date(-1, 1, 1).at(0, 0, 0, 0)];
    assert_as_serde_json(&Form::Unseen, &locals.map(|local| (local, local.date(), local.time())));
    assert_as_serde_json(&Form::Unseen, &[Timestamp::MIN, Timestamp::MAX, Timestamp::from_millisecond(-1).unwrap()]);
    let durations = [0, 1, -1, 60_000, -3_600_000, 3_600_500, -3_723_004].map(SignedDuration::from_millis);
    assert_as_serde_json(&Form::Unseen, &durations);
    assert_as_serde_json(&Form::Unseen, &[SignedDuration::MIN, SignedDuration::MAX]);
}

#[cfg(feature = "time")]
#[test]
fn time_is_spelled_as_by_serde() {
    use time::{Date, OffsetDateTime, Time};

    let key = OffsetDateTime::from_unix_timestamp(1_800_000_000).unwrap();
    let form = form_as::<OffsetDateTime, OffsetDateTime>(false);
    assert_spelled(&form, &key, &json!([2027, 15, 8, 0, 0, 0, 0, 0, 0]));
    assert_accepted(&form, &key, json!([[2027, 15, 6, 30, 0, 0, -1, -30, 0], [1_800_000_000, 0]]));
    assert_spelled(&form_as::<OffsetDateTime, String>(false), &key, &json!("2027-01-15T08:00:00Z"));
    assert_spelled(&json_form::<OffsetDateTime>(&Form::Unseen), &key, &json!("2027-01-15 08:00:00.0 +00:00:00"));
    assert_spelled(&json_form::<time::UtcDateTime>(&Form::Unseen), &key.to_utc(), &json!("2027-01-15 08:00:00.0"));
    assert_accepted(&Date::form(), &key.date(), json!([[2027, 15], "2027-01-15", key.date().to_julian_day()]));
    assert_accepted(&Time::form(), &key.time(), json!([[8, 0, 0, 0], "08:00", 28_800_000_000_000_u64]));
    assert_refused::<Date>(json!([[2027, 366], [2027, 0]]), "a date");
}

#[cfg(feature = "rust_decimal")]
#[test]
fn decimals_keep_all_digits() {
    use rust_decimal::Decimal;

    let long = Decimal::from_i128_with_scale(Decimal::MAX.mantissa(), 28);
    let keys = [Decimal::ZERO, Decimal::TEN, Decimal::MIN, Decimal::new(-5, 1), Decimal::new(1, 28), long];
    assert_as_serde_json(&Form::Unseen, &keys);
    assert_accepted(&Decimal::form(), &Decimal::new(15, 8), json!([1.5e-7, "0.000000150", "+0.00000015"]));
    assert_spelled(&form_as::<Decimal, f64>(false), &Decimal::new(150, 2), &json!(1.5));
    assert_refused::<Decimal>(json!(["", "1.2.3", "1.-2", 1e-29, 1e300]), "28 digits");
}

/// Regression test: a descriptor that named a duration of chrono caused a panic for these nanoseconds.
#[test]
fn a_duration_has_no_leap_second() {
    let spelling = TimeSpelling { library: Library::Chrono, kind: TimeKind::Duration, style: TimeStyle::Iso };
    let form = KeyForm::Spelled(Spelling::Time(spelling), Box::new(<(u64, u32)>::form()));
    let key = |nanos: u32| [&59_u64.to_be_bytes()[..], &nanos.to_be_bytes()].concat();
    assert_eq!(key_to_json(&form, &key(500_000_000)).ok(), Some(json!("PT59.500S")));
    assert_eq!(key_to_json(&form, &key(1_409_253_631)).ok(), Some(json!([59, 1_409_253_631])));
}

fn spelling() -> impl Strategy<Value = Spelling> {
    use prop::sample::select;
    let libraries = vec![Library::Std, Library::Chrono, Library::Jiff, Library::Time];
    let kinds =
        vec![TimeKind::Date, TimeKind::Time, TimeKind::DateTime, TimeKind::Utc, TimeKind::Offset, TimeKind::Duration];
    let styles = vec![TimeStyle::Iso, TimeStyle::Spaced, TimeStyle::Parts, TimeStyle::Number];
    prop_oneof![
        3 => (select(libraries), select(kinds), select(styles))
            .prop_map(|(library, kind, style)| Spelling::Time(TimeSpelling { library, kind, style })),
        1 => any::<bool>().prop_map(|is_text| Spelling::Decimal { is_text }),
        1 => any::<bool>().prop_map(|is_text| Spelling::Address { is_text }),
        1 => select(vec![Spelling::Names(vec![]), Spelling::Hex, Spelling::Numbers, Spelling::Uuid, Spelling::Float]),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_096))]

    /// A descriptor comes from a peer, so any spelling can be around any layout.
    #[test]
    fn no_input_causes_a_panic(
        spelling in spelling(),
        inner in prop::sample::select(vec![u32::form(), KeyForm::Bytes, KeyForm::Array(u64::MAX), <(i64, u32)>::form()]),
        bytes in prop::collection::vec(prop_oneof![Just(0), Just(0x80), Just(0xFF), any::<u8>()], 0..34),
        text in r"-?(PT)?([0-9]{1,2}|[0-9]{28,39}|[-+:.T ZHSé]){0,12}",
        numbers in prop::collection::vec(prop_oneof![0..60, Just(i32::MIN), Just(i32::MAX)], 0..10),
        seconds in prop_oneof![Just(i128::MIN), Just(i128::MAX), any::<i128>()],
    ) {
        let form = KeyForm::Spelled(spelling, Box::new(inner));
        let _ = (key_to_json(&form, &bytes), shown(&form, &bytes), key_from_text(&form, &text));
        let seconds = seconds.to_string();
        let objects = [json!({"secs": seconds, "nanos": 1}), json!({"secs_since_epoch": seconds, "nanos_since_epoch": 1})];
        for json in objects.into_iter().chain([json!(numbers), json!(seconds)]) {
            let _ = key_from_json(&form, &json);
        }
    }
}
