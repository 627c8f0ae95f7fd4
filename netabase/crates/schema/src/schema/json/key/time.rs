//! Encodes the keys of dates, times and durations from JSON, without their Rust types.

use serde_json::{Map, Value};

use super::number::{digits, fixed_point, sign, text_of};
use super::{WrongValue, expected, integer, key_from_json};
use crate::schema::key::moment::{
    Library, Moment, NANOS_PER_SECOND, SECONDS_PER_DAY, TimeKind, TimeSpelling, TimeStyle,
};
use crate::schema::key::{Key, KeyForm, calendar};

const SECOND: i128 = NANOS_PER_SECOND as i128;

/// A timestamp without a unit is read in the largest unit in which it is less than this many seconds from 1970. That is
/// right in every unit for the years 1974 to 5137.
const TIMESTAMP_SECONDS_MAX: i128 = 100_000_000_000;

pub(super) fn encode(time: TimeSpelling, inner: &KeyForm, json: &Value, out: &mut Vec<u8>) -> Result<(), WrongValue> {
    // The keys of chrono and time can also be written as the numbers in which they are stored.
    let as_stored = || key_from_json(inner, json).ok().filter(|_| has_stored_spelling(time));
    let key = moment(time, json).filter(|moment| time.has(*moment)).and_then(|moment| key(time, moment));
    let what = match time.kind {
        TimeKind::Date => "a date, such as \"2026-01-31\"",
        TimeKind::Time => "a time, such as \"12:30:00\"",
        TimeKind::DateTime => "a date and a time without a zone, such as \"2026-01-31T12:30:00\"",
        TimeKind::Utc | TimeKind::Offset => "a date and a time, such as \"2026-01-31T12:30:00Z\"",
        TimeKind::Duration => "a duration, such as \"PT1H30M\" or \"250ms\"",
    };
    out.extend(key.or_else(as_stored).ok_or_else(|| expected(what, json))?);
    Ok(())
}

fn has_stored_spelling(time: TimeSpelling) -> bool {
    matches!(time.library, Library::Chrono | Library::Time)
}

fn key(time: TimeSpelling, Moment { seconds, nanos }: Moment) -> Option<Vec<u8>> {
    let date = || i32::try_from(seconds.div_euclid(SECONDS_PER_DAY) + time.library.day_of_1970()).ok();
    let of_day = seconds.rem_euclid(SECONDS_PER_DAY) as u32;
    let time_key = match time.library {
        Library::Time => (u64::from(of_day) * u64::from(NANOS_PER_SECOND) + u64::from(nanos)).to_bytes(),
        _ => (of_day, nanos).to_bytes(),
    };
    Some(match (time.kind, time.library) {
        (TimeKind::Date, _) => date()?.to_bytes(),
        (TimeKind::Time, _) => time_key,
        (TimeKind::DateTime, _) | (TimeKind::Utc, Library::Chrono) => [date()?.to_bytes(), time_key].concat(),
        (TimeKind::Utc | TimeKind::Offset, _) => (i64::try_from(seconds).ok()?, nanos).to_bytes(),
        (TimeKind::Duration, Library::Jiff) => seconds.checked_mul(SECOND)?.checked_add(nanos.into())?.to_bytes(),
        (TimeKind::Duration, _) => (u64::try_from(seconds).ok()?, nanos).to_bytes(),
    })
}

fn moment(time: TimeSpelling, json: &Value) -> Option<Moment> {
    match json {
        Value::Object(fields) => from_object(time.kind, fields),
        Value::Array(parts) if time.library == Library::Time => from_array(time.kind, parts),
        _ => {
            let text = text_of(json)?;
            from_number(time, &text).or_else(|| from_text(time.kind, &text))
        }
    }
}

/// Reads a `SystemTime` or a `Duration` as serde writes it.
fn from_object(kind: TimeKind, fields: &Map<String, Value>) -> Option<Moment> {
    let (seconds, nanos) = match kind {
        _ if fields.len() != 2 => return None,
        TimeKind::Duration => ("secs", "nanos"),
        TimeKind::Utc | TimeKind::Offset => ("secs_since_epoch", "nanos_since_epoch"),
        _ => return None,
    };
    Some(Moment { seconds: integer(fields.get(seconds)?).ok()?, nanos: integer(fields.get(nanos)?).ok()? })
}

/// Reads a value of the crate `time` as serde writes it.
fn from_array(kind: TimeKind, parts: &[Value]) -> Option<Moment> {
    let parts: Vec<_> = parts.iter().map(|part| integer::<i32>(part).ok().map(i128::from)).collect::<Option<_>>()?;
    let midnight = |year, ordinal| {
        let days = calendar::days(year, 1, 1) + ordinal - 1;
        (calendar::date(days).0 == year).then_some(days * SECONDS_PER_DAY)
    };
    let (start, time) = match (kind, &parts[..]) {
        (TimeKind::Date, &[year, ordinal]) => (midnight(year, ordinal)?, &[0; 4][..]),
        (TimeKind::Time, time) => (0, time),
        (TimeKind::Offset | TimeKind::Utc, &[year, ordinal, _, _, _, _, hours, minutes, seconds]) => {
            (midnight(year, ordinal)? - (hours * 3_600 + minutes * 60 + seconds), &parts[2..6])
        }
        (TimeKind::Offset | TimeKind::Utc | TimeKind::DateTime, &[year, ordinal, ref time @ ..]) => {
            (midnight(year, ordinal)?, time)
        }
        _ => return None,
    };
    let &[hour @ 0..24, minute @ 0..60, second @ 0..60, nanos] = time else { return None };
    Some(Moment { seconds: start + hour * 3_600 + minute * 60 + second, nanos: nanos.try_into().ok()? })
}

/// Reads a timestamp, or the seconds of a duration.
fn from_number(time: TimeSpelling, text: &str) -> Option<Moment> {
    let (sign, number) = sign(text);
    let nanos = times_unit(number, SECOND)?;
    let nanos = match (time.kind, time.style) {
        (TimeKind::Date | TimeKind::Time, _) => return None,
        // The size of a duration does not show the unit in which the record counts it.
        (TimeKind::Duration, TimeStyle::Number) => return None,
        (_, TimeStyle::Number) => {
            let in_units = [1, 1_000, 1_000_000, SECOND].map(|per_second| nanos / per_second);
            in_units.into_iter().find(|nanos| nanos / SECOND < TIMESTAMP_SECONDS_MAX)?
        }
        _ if has_stored_spelling(time) => return None,
        _ => nanos,
    };
    Some(Moment::from_nanos(sign * nanos))
}

/// Reads a date or an instant as an index does. Returns the seconds since 1970, and the nanoseconds after them.
pub fn instant_from_text(text: &str) -> Option<(i128, u32)> {
    from_text(TimeKind::Utc, text).map(|moment| (moment.seconds, moment.nanos))
}

/// Reads ISO 8601. A date alone means midnight, and an instant without an offset is in UTC.
fn from_text(kind: TimeKind, text: &str) -> Option<Moment> {
    let text = text.to_ascii_uppercase();
    let (day, rest) = text.split_once(['T', ' ']).unwrap_or((&text, "00:00"));
    let (time, offset) = match kind {
        TimeKind::Duration => return duration(&text),
        TimeKind::Time => return time_of_day(&text),
        TimeKind::Date => return Some(Moment { seconds: date(&text)?, nanos: 0 }),
        TimeKind::DateTime => (rest, ""),
        TimeKind::Utc | TimeKind::Offset => rest.split_at(rest.find(['Z', 'U', '+', '-']).unwrap_or(rest.len())),
    };
    let time = time_of_day(time.trim_end())?;
    Some(Moment { seconds: date(day)? + time.seconds - offset_seconds(offset)?, ..time })
}

/// Returns the seconds from 1970 to the start of a day.
fn date(text: &str) -> Option<i128> {
    let (sign, text) = sign(text);
    let parts: Vec<_> = text.split('-').map(digits).collect::<Option<_>>()?;
    let [year @ 0..1_000_000_000_000, month @ 1..=12, day @ 1..=31] = parts[..] else { return None };
    let days = calendar::days(sign * year, month, day);
    (calendar::date(days) == (sign * year, month, day)).then_some(days * SECONDS_PER_DAY)
}

fn time_of_day(text: &str) -> Option<Moment> {
    let (hour, rest) = text.split_once(':')?;
    let (minute, second) = rest.split_once(':').unwrap_or((rest, "0"));
    let (hour @ 0..24, minute @ 0..60, (second @ 0..=60, nanos)) =
        (digits(hour)?, digits(minute)?, fixed_point(second, 9)?)
    else {
        return None;
    };
    // A leap second continues the second before it.
    let leap = second / 60;
    Some(Moment { seconds: hour * 3_600 + minute * 60 + second - leap, nanos: (nanos + leap * SECOND) as u32 })
}

fn offset_seconds(text: &str) -> Option<i128> {
    if ["", "Z", "UTC"].contains(&text) {
        return Some(0);
    }
    let (sign, text) = sign(text);
    let text = text.replace(':', "");
    let number = digits(&format!("{text:0<6}")).filter(|_| [2, 4, 6].contains(&text.len()))?;
    let (hours @ 0..26, minutes @ 0..60, seconds @ 0..60) = (number / 10_000, number / 100 % 100, number % 100) else {
        return None;
    };
    Some(sign * (hours * 3_600 + minutes * 60 + seconds))
}

/// Reads `PT1H30M` or `1H 30M`.
fn duration(text: &str) -> Option<Moment> {
    let (sign, text) = sign(text);
    let mut rest = text.strip_prefix("PT").unwrap_or(text);
    let mut nanos = 0_i128;
    loop {
        let (number, after) = rest.split_at(rest.find(|next: char| next.is_ascii_alphabetic())?);
        let (unit, after) = after.split_at(after.find(|next: char| !next.is_ascii_alphabetic()).unwrap_or(after.len()));
        let unit = match unit {
            "D" | "DAY" | "DAYS" => SECONDS_PER_DAY * SECOND,
            "H" => 3_600 * SECOND,
            "M" => 60 * SECOND,
            "S" => SECOND,
            "MS" => 1_000_000,
            "US" => 1_000,
            "NS" => 1,
            _ => return None,
        };
        nanos = nanos.checked_add(times_unit(number.trim(), unit)?)?;
        if after.is_empty() {
            return Some(Moment::from_nanos(sign * nanos));
        }
        rest = after;
    }
}

/// Returns the nanoseconds in a number of units.
fn times_unit(number: &str, unit_nanos: i128) -> Option<i128> {
    let (whole, fraction) = fixed_point(number, 9)?;
    whole.checked_mul(unit_nanos)?.checked_add(fraction * unit_nanos / SECOND)
}
