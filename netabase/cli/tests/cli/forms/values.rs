//! The kinds of fields, their record types, and random values that people and programs get wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, NaiveDate, NaiveDateTime, Utc};
use netabase::NetabaseSchema;
use netabase::testing::Random;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use uuid::Uuid;

use super::Sample;

/// The record types with values that do not survive serde_json.
pub(super) const LOST_BY_SERDE: [&str; 3] = ["infinite", "nested_option", "all_in_bincode"];

const TEXTS: [&str; 14] =
    ["", " a ", "007", "null", "=1+2", "'", r"\D", "\"a\",b", "a\nb", "a\r\nb", "(12)", "2026-01-02", "<ä&😀>", "[1]"];

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Phone(String);

impl TryFrom<String> for Phone {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.contains(char::is_alphabetic) { Err("it has letters") } else { Ok(Phone(text)) }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Step {
    NotYet,
    Owner(Uuid),
    Planned { day: NaiveDate, note: Option<String> },
    Pair(u64, bool),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
pub(super) enum Tagged {
    Cash,
    Card { digits: String },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Price {
    amount: Decimal,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    currency: String,
}

fn pick<T: Clone>(random: &mut Random, choices: &[T]) -> T {
    choices[random.index(choices.len())].clone()
}

/// Returns a number of any length.
fn bits(random: &mut Random) -> u64 {
    random.below(u64::MAX) >> random.below(64)
}

fn wide(random: &mut Random) -> u128 {
    u128::from(bits(random)) << 64 | u128::from(bits(random))
}

fn text(random: &mut Random) -> String {
    pick(random, &TEXTS).to_owned()
}

fn maybe<T>(random: &mut Random, some: fn(&mut Random) -> T) -> Option<T> {
    random.happens(700).then(|| some(random))
}

fn several<T, C: FromIterator<T>>(random: &mut Random, element: fn(&mut Random) -> T) -> C {
    (0..random.below(3)).map(|_| element(random)).collect()
}

fn instant(random: &mut Random) -> DateTime<Utc> {
    let nanoseconds = pick(random, &[0, 500_000_000, 123_456_789]);
    DateTime::from_timestamp(random.below(4_000_000_000).cast_signed(), nanoseconds).expect("it is in the range")
}

fn address(random: &mut Random) -> IpAddr {
    if random.happens(500) { IpAddr::V4((bits(random) as u32).into()) } else { IpAddr::V6(wide(random).into()) }
}

fn decimal(random: &mut Random) -> Decimal {
    Decimal::new(bits(random).cast_signed() >> 1, random.below(20) as u32) * Decimal::from(pick(random, &[1, -1]))
}

fn step(random: &mut Random) -> Step {
    let steps = [
        Step::NotYet,
        Step::Owner(Uuid::from_u128(wide(random))),
        Step::Planned { day: instant(random).date_naive(), note: maybe(random, text) },
        Step::Pair(bits(random), true),
    ];
    pick(random, &steps)
}

/// Declares a record with random fields.
macro_rules! record {
    ($(#[$attribute:meta])* $name:ident { $($field:ident: $type:ty = $value:expr,)* }) => {
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
        $(#[$attribute])*
        pub(super) struct $name {
            #[netabase(key)]
            id: u64,
            $($field: $type,)*
        }

        impl Sample for $name {
            fn sample(id: u64, random: &mut Random) -> Self {
                $name { id, $($field: ($value as fn(&mut Random) -> $type)(random),)* }
            }
        }
    };
}

/// Declares a record for each field, one with all that fit into bincode, and one with all that fit into JSON.
macro_rules! fields {
    (
        both { $($Both:ident $both:ident: $BothType:ty = $both_value:expr,)* }
        bincode { $($Binary:ident $binary:ident: $BinaryType:ty = $binary_value:expr,)* }
        json { $($Json:ident $json:ident: $JsonType:ty = $json_value:expr,)* }
    ) => {
        $(record! { $Both { $both: $BothType = $both_value, } })*
        $(record! { $Binary { $binary: $BinaryType = $binary_value, } })*
        $(record! { $Json { $json: $JsonType = $json_value, } })*
        record! { AllInBincode { $($both: $BothType = $both_value,)* $($binary: $BinaryType = $binary_value,)* } }
        record! { #[netabase(json)] AllInJson { $($both: $BothType = $both_value,)* $($json: $JsonType = $json_value,)* } }

        #[derive(NetabaseSchema)]
        #[allow(clippy::large_enum_variant, reason = "no value of it is made")]
        pub(super) enum Fields {
            $($Both($Both),)* $($Binary($Binary),)* $($Json($Json),)*
            AllInBincode(AllInBincode),
            AllInJson(AllInJson),
        }

        /// Awaits a generic function for each record type.
        macro_rules! visit_types {
            ($function:ident, $argument:expr) => {
                $($function::<values::$Both>($argument).await?;)*
                $($function::<values::$Binary>($argument).await?;)*
                $($function::<values::$Json>($argument).await?;)*
                $function::<values::AllInBincode>($argument).await?;
                $function::<values::AllInJson>($argument).await?;
            };
        }
        pub(super) use visit_types;
    };
}

fields! {
    both {
        Plain text: String = text,
        Optional optional: Option<String> = |random| maybe(random, text),
        Checked phone: Phone = |random| Phone(pick(random, &["+12025550143", "(2025550143)", "202 555 014"]).into()),
        Numbers numbers: (bool, char, i8, u64, i128) =
            |random| (random.happens(500), pick(random, &['a', ' ', '"']), -7, bits(random), wide(random).cast_signed()),
        Finite float: f64 = |random| bits(random) as f64 / pick(random, &[1.0, -1e3, 1e300]),
        Binary bytes: Vec<u8> = |random| several(random, |random| bits(random) as u8),
        Identified uuid: Uuid = |random| Uuid::from_u128(wide(random)),
        Addressed address: IpAddr = address,
        Listening sockets: Vec<(SocketAddr, Ipv4Addr)> =
            |random| several(random, |random| (SocketAddr::new(address(random), 80), (bits(random) as u32).into())),
        Dated day: Option<NaiveDate> = |random| maybe(random, |random| instant(random).date_naive()),
        Timed times: (String, NaiveDateTime, DateTime<Utc>, jiff::civil::Date) =
            |random| (text(random), instant(random).naive_utc(), instant(random), jiff::civil::Date::default()),
        Stamped stamp: SystemTime = |random| UNIX_EPOCH + Duration::from_nanos(bits(random)),
        Stepped step: Step = step,
        Mapped maps: (BTreeMap<String, BTreeSet<u64>>, BTreeMap<bool, u8>, BTreeMap<IpAddr, ()>) = |random| (
            several(random, |random| (text(random), several(random, bits))),
            several(random, |random| (random.happens(500), 1)),
            several(random, |random| (address(random), ())),
        ),
    }
    bincode {
        Infinite infinite: f32 = |random| pick(random, &[0.1, f32::INFINITY, f32::NEG_INFINITY, f32::MAX]),
        NestedOption nested: Option<Option<String>> = |random| maybe(random, |random| maybe(random, text)),
        Paired pairs: BTreeMap<(u8, String), u8> = |random| several(random, |random| ((1, text(random)), 2)),
    }
    json {
        Exact amount: Decimal = decimal,
        Priced prices: Vec<Price> = |random| several(random, |random| Price { amount: decimal(random), currency: text(random) }),
        Paid payment: Tagged = |random| maybe(random, text).map_or(Tagged::Cash, |digits| Tagged::Card { digits }),
        Untyped any: Value = |random| { let text = text(random); pick(random, &[json!(text), json!(7), json!({"a": [text]})]) },
    }
}
