//! Reads the key of any date, time or duration without its Rust type, and spells it as that type's `Serialize` does.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Key, Spelling, calendar};

pub(crate) const NANOS_PER_SECOND: u32 = 1_000_000_000;
pub(crate) const SECONDS_PER_DAY: i128 = 86_400;

/// The type of a date, a time or a duration, and how a record shows it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeSpelling {
    pub(crate) library: Library,
    pub kind: TimeKind,
    pub style: TimeStyle,
}

/// The crate that defines the type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Library {
    Std,
    Chrono,
    Jiff,
    Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimeKind {
    Date,
    /// A time of day.
    Time,
    /// A date and a time without a zone.
    DateTime,
    /// An instant in UTC.
    Utc,
    /// An instant with an offset, which the key does not contain.
    Offset,
    Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimeStyle {
    /// Text in ISO 8601: `2026-01-31T12:00:00Z`, `PT1H30M`.
    Iso,
    /// The text of `time`'s feature `serde-human-readable`: `2026-01-31 12:00:00.0 +00:00:00`.
    Spaced,
    /// The objects of std, and the arrays of `time`.
    Parts,
    /// A number, as with `chrono::serde::ts_seconds`. The shape does not contain its unit, so keys are shown in ISO 8601.
    Number,
}

impl Library {
    /// Returns the spelling of a type of this crate, as long as no record shows it in another way.
    pub(super) fn spelling(self, kind: TimeKind) -> Spelling {
        Spelling::Time(TimeSpelling { library: self, kind, style: TimeStyle::Iso })
    }

    /// Returns the number that a key has for 1970-01-01: the Julian day, or the days since the last day of the year 0.
    pub(crate) fn day_of_1970(self) -> i128 {
        if self == Library::Time { 2_440_588 } else { 719_163 }
    }
}

/// The time since 1970, the time since midnight, or the length of a duration.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// Rounded down.
    pub seconds: i128,
    /// Exceeds a second only in a leap second of chrono.
    pub nanos: u32,
}

impl Moment {
    pub fn from_nanos(nanos: i128) -> Moment {
        let second = NANOS_PER_SECOND.into();
        Moment { seconds: nanos.div_euclid(second), nanos: nanos.rem_euclid(second) as u32 }
    }
}

impl TimeSpelling {
    /// Decodes a key. `None` if the bytes are not a value of the type.
    pub(super) fn read(self, input: &mut &[u8]) -> Option<Value> {
        let moment = match (self.kind, self.library) {
            (TimeKind::Date, _) => Moment { seconds: self.read_date(input)?, nanos: 0 },
            (TimeKind::Time, _) => self.read_time(input)?,
            (TimeKind::DateTime, _) | (TimeKind::Utc, Library::Chrono) => {
                let (midnight, time) = (self.read_date(input)?, self.read_time(input)?);
                Moment { seconds: midnight + time.seconds, ..time }
            }
            (TimeKind::Utc | TimeKind::Offset, _) => read_seconds::<i64>(input)?,
            (TimeKind::Duration, Library::Jiff) => Moment::from_nanos(i128::decode(input).ok()?),
            (TimeKind::Duration, _) => read_seconds::<u64>(input)?,
        };
        let spelled = || if self.style == TimeStyle::Parts { self.parts(moment) } else { self.text(moment).into() };
        self.has(moment).then(spelled)
    }

    /// Whether the type has these nanoseconds in this second.
    pub fn has(self, moment: Moment) -> bool {
        let has_leap_seconds = self.library == Library::Chrono && self.kind != TimeKind::Duration;
        let may_leap = has_leap_seconds && moment.seconds.rem_euclid(60) == 59;
        moment.nanos < NANOS_PER_SECOND * if may_leap { 2 } else { 1 }
    }

    /// Returns the seconds from 1970 to the start of the day.
    fn read_date(self, input: &mut &[u8]) -> Option<i128> {
        Some((i128::from(i32::decode(input).ok()?) - self.library.day_of_1970()) * SECONDS_PER_DAY)
    }

    fn read_time(self, input: &mut &[u8]) -> Option<Moment> {
        let time = match self.library {
            Library::Time => Moment::from_nanos(u64::decode(input).ok()?.into()),
            _ => read_seconds::<u32>(input)?,
        };
        (time.seconds < SECONDS_PER_DAY).then_some(time)
    }

    fn parts(self, Moment { seconds, nanos }: Moment) -> Value {
        let days = seconds.div_euclid(SECONDS_PER_DAY);
        let (year, ..) = calendar::date(days);
        let date = [year, days - calendar::days(year, 1, 1) + 1];
        let [hour, minute, second] = hms(seconds.rem_euclid(SECONDS_PER_DAY));
        let time = [hour, minute, second, nanos.into()];
        let array = |parts: &[&[i128]]| parts.concat().into_iter().map(integer).collect();
        match (self.kind, self.library) {
            (TimeKind::Duration, _) => json!({"secs": integer(seconds), "nanos": nanos}),
            (_, Library::Std) => json!({"secs_since_epoch": integer(seconds), "nanos_since_epoch": nanos}),
            (TimeKind::Date, _) => array(&[&date]),
            (TimeKind::Time, _) => array(&[&time]),
            (TimeKind::DateTime | TimeKind::Utc, _) => array(&[&date, &time]),
            (TimeKind::Offset, _) => array(&[&date, &time, &[0; 3]]),
        }
    }

    fn text(self, moment: Moment) -> String {
        let (date, time) = (self.date_text(moment), self.time_text(moment));
        match (self.kind, self.style) {
            (TimeKind::Duration, _) => self.duration_text(moment),
            (TimeKind::Date, _) => date,
            (TimeKind::Time, _) => time,
            (TimeKind::Offset, TimeStyle::Spaced) => format!("{date} {time} +00:00:00"),
            (_, TimeStyle::Spaced) => format!("{date} {time}"),
            (TimeKind::DateTime, _) => format!("{date}T{time}"),
            (TimeKind::Utc | TimeKind::Offset, _) => format!("{date}T{time}Z"),
        }
    }

    fn date_text(self, moment: Moment) -> String {
        let (year, month, day) = calendar::date(moment.seconds.div_euclid(SECONDS_PER_DAY));
        match (year, self.library) {
            (0..=9_999, _) => format!("{year:04}-{month:02}-{day:02}"),
            (_, Library::Jiff) => format!("{year:+07}-{month:02}-{day:02}"),
            _ => format!("{year:+05}-{month:02}-{day:02}"),
        }
    }

    fn time_text(self, Moment { seconds, nanos }: Moment) -> String {
        let [hour, minute, second] = hms(seconds.rem_euclid(SECONDS_PER_DAY));
        let second = second + i128::from(nanos / NANOS_PER_SECOND);
        format!("{hour:02}:{minute:02}:{second:02}{}", self.fraction(nanos % NANOS_PER_SECOND))
    }

    fn duration_text(self, moment: Moment) -> String {
        let (sign, Moment { seconds, nanos }) = match moment {
            Moment { seconds: 0.., .. } => ("", moment),
            Moment { seconds, nanos: 0 } => ("-", Moment { seconds: -seconds, nanos: 0 }),
            Moment { seconds, nanos } => ("-", Moment { seconds: -seconds - 1, nanos: NANOS_PER_SECOND - nanos }),
        };
        let [hours, minutes, rest] = hms(seconds);
        let unit = |count: i128, unit| if count == 0 { String::new() } else { format!("{count}{unit}") };
        let has_seconds = rest != 0 || nanos != 0 || seconds == 0;
        let rest = if has_seconds { format!("{rest}{}S", self.fraction(nanos)) } else { String::new() };
        format!("{sign}PT{}{}{rest}", unit(hours, 'H'), unit(minutes, 'M'))
    }

    fn fraction(self, nanos: u32) -> String {
        let digits = format!("{nanos:09}");
        let significant = digits.trim_end_matches('0').len();
        let length = match (self.library, self.style) {
            (Library::Chrono, _) => significant.next_multiple_of(3),
            (_, TimeStyle::Spaced) => significant.max(1),
            _ => significant,
        };
        if length == 0 { String::new() } else { format!(".{}", &digits[..length]) }
    }
}

fn read_seconds<S: Key + Into<i128>>(input: &mut &[u8]) -> Option<Moment> {
    let (seconds, nanos) = <(S, u32)>::decode(input).ok()?;
    Some(Moment { seconds: seconds.into(), nanos })
}

/// Returns hours, minutes and seconds.
fn hms(seconds: i128) -> [i128; 3] {
    [seconds / 3_600, seconds / 60 % 60, seconds % 60]
}

/// Integers beyond 2^53 are strings, as in records.
fn integer(number: i128) -> Value {
    if number.unsigned_abs() < 1 << 53 { (number as i64).into() } else { number.to_string().into() }
}
