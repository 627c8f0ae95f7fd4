//! Keys of `jiff`'s timestamps, dates, times and durations, as numbers that sort like the values.
//!
//! The dates and times have the bytes of chrono's. Both crates serialize them as text, so the descriptor cannot detect that
//! a field has changed from one crate to the other.

use std::fmt::Display;

use ::jiff::civil::{Date, DateTime, Time};
use ::jiff::{SignedDuration, Timestamp};

use super::converted::converted_keys;
use super::moment::{Library, Moment, NANOS_PER_SECOND, TimeKind};
use super::{calendar, native_key};

converted_keys! {
    native_key, Display::fmt;
    Date: i32 as Library::Jiff.spelling(TimeKind::Date), day_number, date;
    Time: (u32, u32) as Library::Jiff.spelling(TimeKind::Time), since_midnight, time;
    DateTime: (Date, Time) as Library::Jiff.spelling(TimeKind::DateTime), |local| (local.date(), local.time()),
        |(date, time)| Some(DateTime::from_parts(date, time));
    Timestamp: (i64, u32) as Library::Jiff.spelling(TimeKind::Utc), since_1970, timestamp;
    SignedDuration: i128 as Library::Jiff.spelling(TimeKind::Duration), SignedDuration::as_nanos, duration;
}

fn day_number(date: &Date) -> i32 {
    let days = calendar::days(date.year().into(), date.month().into(), date.day().into());
    (days + Library::Jiff.day_of_1970()) as i32
}

fn date(number: i32) -> Option<Date> {
    let (year, month, day) = calendar::date(i128::from(number) - Library::Jiff.day_of_1970());
    Date::new(year.try_into().ok()?, month as i8, day as i8).ok()
}

fn since_midnight(time: &Time) -> (u32, u32) {
    let seconds = (i32::from(time.hour()) * 60 + i32::from(time.minute())) * 60 + i32::from(time.second());
    (seconds.cast_unsigned(), time.subsec_nanosecond().cast_unsigned())
}

fn time((seconds, nanos): (u32, u32)) -> Option<Time> {
    let hour = (seconds / 3_600).try_into().ok()?;
    Time::new(hour, (seconds / 60 % 60) as i8, (seconds % 60) as i8, nanos.try_into().ok()?).ok()
}

fn since_1970(timestamp: &Timestamp) -> (i64, u32) {
    let Moment { seconds, nanos } = Moment::from_nanos(timestamp.as_nanosecond());
    (seconds as i64, nanos)
}

fn timestamp((seconds, nanos): (i64, u32)) -> Option<Timestamp> {
    Timestamp::new(seconds, nanos.try_into().ok()?).ok()
}

fn duration(nanos: i128) -> Option<SignedDuration> {
    let second = i128::from(NANOS_PER_SECOND);
    Some(SignedDuration::new((nanos / second).try_into().ok()?, (nanos % second) as i32))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::key::tests::{check_all, decode_edges};

    #[test]
    fn keys_sort_and_roundtrip() {
        let date = ::jiff::civil::date;
        let dates = [Date::MIN, date(-1, 12, 31), date(0, 2, 29), date(1969, 12, 31), date(1970, 1, 1), Date::MAX];
        let times = [Time::MIN, Time::constant(0, 0, 0, 1), Time::constant(12, 34, 56, 789), Time::MAX];
        check_all(&dates);
        check_all(&times);
        check_all(&dates.map(|date| times.map(|time| date.to_datetime(time))).concat());
        let near = [-1_000_000_001, -1_000_000_000, -1, 0, 1, 1_000_000_000];
        let timestamps = near.map(|nanos| Timestamp::from_nanosecond(nanos.into()).unwrap());
        check_all(&[&timestamps[..], &[Timestamp::MIN, Timestamp::MAX]].concat());
        check_all(&[&near.map(SignedDuration::from_nanos)[..], &[SignedDuration::MIN, SignedDuration::MAX]].concat());
    }

    #[test]
    fn invalid_bytes_are_rejected() {
        decode_edges::<Date>();
        decode_edges::<Time>();
        decode_edges::<DateTime>();
        decode_edges::<Timestamp>();
        decode_edges::<SignedDuration>();
    }

    #[cfg(feature = "chrono")]
    #[test]
    fn dates_and_times_have_the_bytes_of_chrono() {
        use crate::schema::key::Key;

        let text = "2026-01-31T12:34:56.789";
        let theirs: ::chrono::NaiveDateTime = text.parse().unwrap();
        assert_eq!(text.parse::<DateTime>().unwrap().to_bytes(), theirs.to_bytes());
    }
}
