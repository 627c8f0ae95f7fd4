//! Rewrites dates and times into ISO 8601. The type of the field then checks that they exist.

use std::time::{Duration, UNIX_EPOCH};

use netabase::tools::ValueType;
use serde_json::{Value, json};

use crate::arguments::{DateOrder, Spellings};
use crate::utc_offset::{number, parse_offset};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
const MIDNIGHT: &str = "00:00:00";
/// No date is longer, and a longer text need not be split.
const DATE_BYTES_MAX: usize = 80;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum DateKind {
    Date,
    /// A date and a time without a zone.
    Local,
    Instant,
    SystemTime,
}

impl DateKind {
    pub(super) fn of(value_type: &ValueType) -> Option<DateKind> {
        match value_type {
            ValueType::Date => Some(DateKind::Date),
            ValueType::LocalTime => Some(DateKind::Local),
            ValueType::Instant => Some(DateKind::Instant),
            ValueType::Struct(fields)
                if fields.iter().map(|(name, _)| name).eq(["secs_since_epoch", "nanos_since_epoch"]) =>
            {
                Some(DateKind::SystemTime)
            }
            _ => None,
        }
    }

    /// Returns `None` if the text is no value of this kind.
    pub(super) fn respell(self, text: &str, options: &Spellings) -> Result<Option<Value>, String> {
        let text =
            Some(text.trim()).filter(|text| text.len() <= DATE_BYTES_MAX).unwrap_or_default().to_ascii_lowercase();
        if is_serial(&text) {
            return Err(
                "may be a spreadsheet's count of days, from 1900 or from 1904: format the cells as dates".into()
            );
        }
        // The hour stands before the first colon.
        let hour = text.find(':').map(|colon| text[..colon].trim_end_matches(|sign: char| sign.is_ascii_digit()).len());
        let (day, clock) = text.split_at(hour.unwrap_or(text.len()));
        // After a date, `-05:00` is an offset.
        let Some((time, offset)) = time_of_day(clock).filter(|_| !day.ends_with(['-', '+'])) else { return Ok(None) };
        let Some(date) = date(day.strip_suffix('t').unwrap_or(day), options.date_order)? else { return Ok(None) };
        let local = format!("{date}T{time}");
        Ok(match (self, offset, offset.or(options.utc_offset)) {
            (DateKind::Date, None, _) if time == MIDNIGHT => Some(date.into()),
            (DateKind::Local, None, _) => Some(local.into()),
            (DateKind::Date | DateKind::Local, ..) => None,
            (_, _, None) => {
                return Err(format!(
                    "has no time zone: write \"{local}Z\" if it is in UTC, or add `--utc-offset`, as in `--utc-offset +01:00`"
                ));
            }
            (DateKind::Instant, _, Some(minutes)) => {
                let sign = if minutes < 0 { '-' } else { '+' };
                Some(format!("{local}{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60).into())
            }
            (DateKind::SystemTime, _, Some(minutes)) => system_time(&local, minutes),
        })
    }
}

/// Whether this is a number of five digits, as spreadsheets store the dates since 1927. A fraction is the time of day.
fn is_serial(text: &str) -> bool {
    let (days, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    days.len() == 5 && days.bytes().chain(fraction.bytes()).all(|digit| digit.is_ascii_digit())
}

fn system_time(local: &str, offset_minutes: i32) -> Option<Value> {
    let local = humantime::parse_rfc3339_weak(local).ok()?.duration_since(UNIX_EPOCH).ok()?;
    let offset = Duration::from_secs(u64::from(offset_minutes.unsigned_abs()) * 60);
    let time = if offset_minutes < 0 { local + offset } else { local.checked_sub(offset)? };
    Some(json!({"secs_since_epoch": time.as_secs(), "nanos_since_epoch": time.subsec_nanos()}))
}

/// Returns a date in ISO 8601. Its year must have four digits.
fn date(text: &str, order: Option<DateOrder>) -> Result<Option<String>, String> {
    if !text.starts_with(|first: char| first.is_ascii_alphanumeric()) {
        return Ok(None);
    }
    let words =
        text.split([' ', ',', '.', '/', '-']).filter(|word| !word.is_empty() && position(&WEEKDAYS, word).is_none());
    let words: Vec<&str> = words.collect();
    let named_month = |word| position(&MONTHS, word).map(|position| position as u32 + 1);
    let (year, month, day) = match words[..] {
        [all] if all.len() == 8 && all.is_ascii() => (&all[..4], number(&all[4..6]), number(&all[6..])),
        [year, month, day] if number(year).is_some() && year.len() == 4 => {
            (year, number(month).or(named_month(month)), number(day))
        }
        [day, month, year] | [month, day, year] if named_month(month).is_some() => {
            (year, named_month(month), number(day.trim_end_matches(['s', 't', 'n', 'd', 'r', 'h'])))
        }
        [first, second, year] if year.len() == 4 => match (number(first), number(second), order) {
            (day, month, Some(DateOrder::Dmy)) | (month, day, Some(DateOrder::Mdy)) => (year, month, day),
            // Dates with points begin with the day everywhere.
            (day, month, None) if text.contains(&format!("{first}.")) || day == month => (year, month, day),
            (day @ Some(13..), month, None) | (month, day @ Some(13..), None) => (year, month, day),
            (Some(_), Some(_), None) => {
                return Err(
                    "can begin with the day or with the month: add `--date-order dmy` or `--date-order mdy`".to_owned()
                );
            }
            _ => return Ok(None),
        },
        _ => return Ok(None),
    };
    let parts = number(year).filter(|_| year.len() == 4).zip(month).zip(day);
    let parts = parts.filter(|((_, month), day)| (1..=12).contains(month) && (1..=31).contains(day));
    Ok(parts.map(|((year, month), day)| format!("{year:04}-{month:02}-{day:02}")))
}

/// Returns a time in ISO 8601, and its offset in minutes. An empty text means midnight.
fn time_of_day(text: &str) -> Option<(String, Option<i32>)> {
    if text.is_empty() {
        return Some((MIDNIGHT.to_owned(), None));
    }
    let (time, rest) =
        text.split_at(text.find(|sign: char| !sign.is_ascii_digit() && !":.,".contains(sign)).unwrap_or(text.len()));
    let (time, fraction) = time.split_once(['.', ',']).unwrap_or((time, ""));
    let (hour, minute, second) = match time.split(':').map(number).collect::<Option<Vec<_>>>()?[..] {
        [hour, minute] if fraction.is_empty() => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let (hour, zone) = match rest.trim_start().split_at_checked(2) {
        Some(("am", zone)) if hour <= 12 => (hour % 12, zone),
        Some(("pm", zone)) if hour <= 12 => (hour % 12 + 12, zone),
        _ => (hour, rest),
    };
    let offset = if zone.is_empty() { None } else { Some(parse_offset(zone).ok()?) };
    let fraction = fraction.trim_end_matches('0');
    let point = if fraction.is_empty() { "" } else { "." };
    Some((format!("{hour:02}:{minute:02}:{second:02}{point}{fraction}"), offset))
}

/// Finds an English name, which may be shortened to three letters.
fn position(names: &[&str], word: &str) -> Option<usize> {
    names.iter().position(|name| word.len() >= 3 && name.starts_with(word))
}
