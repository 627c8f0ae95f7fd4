//! The field types of chrono, time, jiff, uuid, url, rust_decimal and serde_json work in any order and nesting.
//!
//! A struct for each pair would take minutes to compile. So the fields of one struct choose their types at run time, and each
//! choice gets a format of its own, as a new struct would.

use std::collections::BTreeMap;
use std::sync::Mutex;

use netabase::Result;
use netabase::prelude::*;
use netabase::store::Store;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use super::{StoreFile, plain, records};

/// Declares an enum that is written and read as its chosen variant, and a function with one value of each variant.
macro_rules! chosen {
    ($name:ident $(<$place:ident>)?, $choice:expr, $($variant:ident($ty:ty) = $value:expr,)*) => {
        #[derive(Clone, Debug, PartialEq, Serialize)]
        #[serde(untagged)]
        enum $name $(<const $place: usize>)? { $($variant($ty)),* }

        impl $(<const $place: usize>)? $name $(<$place>)? {
            const ALL: &[&str] = &[$(stringify!($variant)),*];

            fn example() -> Self {
                match $choice {
                    $(stringify!($variant) => Self::$variant($value),)*
                    other => unreachable!("there is no variant {other}"),
                }
            }
        }

        impl<'de $(, const $place: usize)?> Deserialize<'de> for $name $(<$place>)? {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
                match $choice {
                    $(stringify!($variant) => Ok(Self::$variant(Deserialize::deserialize(deserializer)?)),)*
                    other => unreachable!("there is no variant {other}"),
                }
            }
        }
    };
}

fn parsed<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().expect("the example is valid")
}

fn moment() -> time::OffsetDateTime {
    time::OffsetDateTime::UNIX_EPOCH + time::Duration::new(1_772_359_207, 5)
}

chosen! { Usual<PLACE>, program().types[PLACE],
    Text(String) = "no date".to_owned(),
    ChronoDate(chrono::NaiveDate) = parsed("2026-03-01"),
    ChronoTime(chrono::NaiveTime) = parsed("10:00:07.5"),
    ChronoLocal(chrono::NaiveDateTime) = parsed("2026-03-01T10:00:07.5"),
    ChronoUtc(chrono::DateTime<chrono::Utc>) = parsed("2026-03-01T10:00:07Z"),
    ChronoOffset(chrono::DateTime<chrono::FixedOffset>) = parsed("2026-03-01T10:00:07+02:00"),
    ChronoDelta(chrono::TimeDelta) = chrono::TimeDelta::milliseconds(-1_500),
    ChronoWeekday(chrono::Weekday) = chrono::Weekday::Sun,
    TimeDate(time::Date) = moment().date(),
    TimeTime(time::Time) = moment().time(),
    TimeLocal(time::PrimitiveDateTime) = moment().date().with_time(moment().time()),
    TimeOffset(time::OffsetDateTime) = moment(),
    TimeDuration(time::Duration) = time::Duration::milliseconds(-1_500),
    JiffDate(jiff::civil::Date) = parsed("2026-03-01"),
    JiffTime(jiff::civil::Time) = parsed("10:00:07.5"),
    JiffLocal(jiff::civil::DateTime) = parsed("2026-03-01T10:00:07.5"),
    JiffTimestamp(jiff::Timestamp) = parsed("2026-03-01T10:00:07Z"),
    JiffZoned(jiff::ZonedDateTime) = parsed("2026-03-01T10:00:07+02:00[+02:00]"),
    JiffDuration(jiff::SignedDuration) = parsed("PT1H30M"),
    Uuid(uuid::Uuid) = uuid::Uuid::from_u128(7 << 100),
    Url(url::Url) = parsed("https://example.org/a?b"),
    Decimal(rust_decimal::Decimal) = parsed("1234567890123456789.980"),
    JsonValue(Value) = json!({"a": [1, -2, 0.1, null, "3"], "b": {}}),
    JsonMap(serde_json::Map<String, Value>) = [("a".to_owned(), json!([true]))].into_iter().collect(),
    JsonNumber(serde_json::Number) = u64::MAX.into(),
}

plain! {
    struct Line { first: Usual<0>, second: Usual<1> }
    enum Choice { Nothing, Both(Usual<1>, Usual<0>) }
}

chosen! { Nesting, program().nesting,
    Plain(Usual<1>) = Usual::example(),
    Optional(Option<Usual<1>>) = Some(Usual::example()),
    Lines(Vec<Line>) = vec![Line { first: Usual::example(), second: Usual::example() }; 2],
    Map(BTreeMap<u8, Usual<1>>) = [(7, Usual::example())].into(),
    Tuple((Usual<1>, Usual<1>)) = (Usual::example(), Usual::example()),
    Variant(Choice) = Choice::Both(Usual::example(), Usual::example()),
}

records! {
    #[netabase(crate = "with_chosen_format")]
    struct Pair { #[netabase(key)] id: u64, first: Usual<0>, second: Nesting }
}

/// The library, except that the derive's cache of formats is that of the current program.
mod with_chosen_format {
    pub(super) mod __private {
        pub(crate) use netabase::__private::*;

        pub(crate) struct Formats;

        impl Formats {
            pub(crate) const fn new() -> Formats {
                Formats
            }

            pub(crate) fn of<R: Record>(&self, declared: &Declared) -> Result<&'static ValueFormat, String> {
                super::super::program().formats.of::<R>(declared)
            }
        }
    }
}

#[derive(Clone, Copy)]
struct Program {
    types: [&'static str; 2],
    nesting: &'static str,
    formats: &'static netabase::__private::Formats,
}

static PROGRAM: Mutex<Option<Program>> = Mutex::new(None);

fn program() -> Program {
    PROGRAM.lock().expect("no holder panics").expect("a program is chosen")
}

/// Gives `Pair` these types, and returns a record.
fn choose(types: [&'static str; 2], nesting: &'static str) -> Pair {
    let formats = Box::leak(Box::new(netabase::__private::Formats::new()));
    *PROGRAM.lock().expect("no holder panics") = Some(Program { types, nesting, formats });
    Pair { id: 1, first: Usual::example(), second: Nesting::example() }
}

fn assert_is_stored(pair: &Pair) {
    let stored = || {
        let store = Store::<Pair>::open("", StoreKind::Memory)?;
        store.put_record(pair.clone())?;
        store.get_record::<Pair>(1)
    };
    let read = stored().unwrap_or_else(|error| panic!("{pair:?}: {error}"));
    // `Debug` also shows the offset of a time and the scale of a decimal.
    assert_eq!(format!("{read:?}"), format!("{:?}", Some(pair)));
}

/// One test, since the choice is global.
#[test]
fn each_ordered_pair_is_stored_and_no_change_between_them_starts_with_unreadable_records() -> Result<()> {
    let all = Usual::<0>::ALL;
    for second in all {
        for first in all {
            assert_is_stored(&choose([first, second], "Plain"));
        }
        // The first field leaves the encoding to the second one, chooses bincode, or chooses JSON.
        for first in ["Text", "ChronoLocal", "Decimal"] {
            Nesting::ALL[1..].iter().for_each(|nesting| assert_is_stored(&choose([first, second], nesting)));
        }
    }

    for old in all {
        let file = StoreFile::with([choose(["Text", old], "Plain")])?;
        for new in all {
            choose(["Text", new], "Plain");
            match file.open::<Pair>() {
                Err(Error::SchemaMismatch { .. }) => assert_ne!(old, new),
                store => assert!(store?.query(Pair::all()).is_ok(), "{old} to {new}"),
            }
        }
    }
    Ok(())
}
