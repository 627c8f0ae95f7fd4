//! Keys of `chrono`'s dates and times, with no time zone or in UTC, as numbers that sort like the values.
//!
//! chrono represents a leap second as a second with more than 1,000,000,000 nanoseconds, and so do the keys.

use std::fmt::Display;

use ::chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, NaiveTime, Timelike, Utc};

use super::converted::converted_keys;
use super::moment::{Library, TimeKind};
use super::native_key;

converted_keys! {
    native_key, Display::fmt;
    // Days; day 1 is the first day of the year 1.
    NaiveDate: i32 as Library::Chrono.spelling(TimeKind::Date),
        |date| date.num_days_from_ce(), NaiveDate::from_num_days_from_ce_opt;
    // Seconds since midnight, and nanoseconds.
    NaiveTime: (u32, u32) as Library::Chrono.spelling(TimeKind::Time),
        |time| (time.num_seconds_from_midnight(), time.nanosecond()),
        |(seconds, nanoseconds)| NaiveTime::from_num_seconds_from_midnight_opt(seconds, nanoseconds);
    NaiveDateTime: (NaiveDate, NaiveTime) as Library::Chrono.spelling(TimeKind::DateTime),
        |local| (local.date(), local.time()), |(date, time)| Some(NaiveDateTime::new(date, time));
    DateTime<Utc>: NaiveDateTime as Library::Chrono.spelling(TimeKind::Utc),
        DateTime::naive_utc, |utc| Some(utc.and_utc());
}

#[cfg(test)]
mod tests {
    use ::chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime, Utc};

    use crate::schema::key::tests::{check_all, decode_edges};

    fn dates() -> Vec<NaiveDate> {
        let near = [(-4713, 328), (-1, 365), (0, 1), (0, 366), (1, 1), (1969, 365), (1970, 1), (2000, 60), (2026, 1)];
        let far = [Some(NaiveDate::MIN), NaiveDate::MIN.succ_opt(), NaiveDate::MAX.pred_opt(), Some(NaiveDate::MAX)];
        let near = near.map(|(year, day)| NaiveDate::from_yo_opt(year, day));
        far.into_iter().chain(near).map(|date| date.expect("a date")).collect()
    }

    /// Includes leap seconds, at the end of the day and during the day.
    fn times() -> Vec<NaiveTime> {
        let time = |h, m, s, n| NaiveTime::from_hms_nano_opt(h, m, s, n).expect("a time");
        vec![
            NaiveTime::MIN,
            time(0, 0, 0, 1),
            time(0, 0, 59, 999_999_999),
            time(0, 0, 59, 1_000_000_000),
            time(0, 1, 0, 0),
            time(12, 34, 56, 789),
            time(23, 59, 59, 999_999_999),
            time(23, 59, 59, 1_000_000_000),
            time(23, 59, 59, 1_999_999_999),
        ]
    }

    fn locals() -> Vec<NaiveDateTime> {
        dates().into_iter().flat_map(|date| times().into_iter().map(move |time| date.and_time(time))).collect()
    }

    #[test]
    fn keys_sort_and_roundtrip() {
        check_all(&dates());
        check_all(&times());
        check_all(&locals());
        check_all(&locals().iter().map(NaiveDateTime::and_utc).collect::<Vec<DateTime<Utc>>>());
        check_all(&[DateTime::<Utc>::MIN_UTC, DateTime::UNIX_EPOCH, DateTime::<Utc>::MAX_UTC]);
    }

    #[test]
    fn invalid_bytes_are_rejected() {
        decode_edges::<NaiveDate>();
        decode_edges::<NaiveTime>();
        decode_edges::<NaiveDateTime>();
        decode_edges::<DateTime<Utc>>();
    }
}
