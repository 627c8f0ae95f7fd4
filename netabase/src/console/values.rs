//! Shows values, numbers and messages as HTML. maud escapes all text.

use std::time::Duration;

use maud::{Markup, html};
use serde_json::Value;

use crate::handle::JsonType;

/// A longer value is cut off in lists.
const SHORT_CHARS_MAX: usize = 120;

/// Returns the fields of a record in the order of its type. Those of another version follow.
pub(super) fn fields<'r>(record_type: &JsonType, record: &'r Value) -> Vec<(&'r str, &'r Value)> {
    let Some(object) = record.as_object() else { return vec![("value", record)] };
    let mut fields: Vec<_> = object.iter().map(|(name, value)| (name.as_str(), value)).collect();
    fields.sort_by_key(|(name, _)| record_type.fields.iter().position(|field| field == name).unwrap_or(usize::MAX));
    fields
}

/// Shows a value in one line.
pub(super) fn short(value: &Value) -> Markup {
    let text = plain(value);
    let end = text.char_indices().nth(SHORT_CHARS_MAX).map_or(text.len(), |(end, _)| end);
    html! { span.value.muted[value.is_null() || value == ""] { (text[..end]) @if end < text.len() { "…" } } }
}

pub(super) fn whole(value: &Value) -> Markup {
    html! { pre.value.muted[value.is_null()] { @if value.is_string() { (plain(value)) } @else { (format!("{value:#}")) } } }
}

/// Shows each field of a key as the record does.
pub(super) fn key_text(record_type: &JsonType, key: &Value) -> String {
    let fields = key.as_array().filter(|_| record_type.key.len() > 1);
    fields.map_or_else(|| plain(key), |fields| fields.iter().map(plain).collect::<Vec<_>>().join(" / "))
}

/// Leaves out the quotes of a string, unless it is empty.
fn plain(value: &Value) -> String {
    value.as_str().filter(|text| !text.is_empty()).map_or_else(|| value.to_string(), str::to_owned)
}

/// Shows a message, in which backticks mark code.
pub(super) fn prose(text: &str) -> Markup {
    html! { @for (number, part) in text.split('`').enumerate() { @if number % 2 == 1 { code { (part) } } @else { (part) } } }
}

pub(super) fn number(number: u64) -> String {
    if number < 1_000 { number.to_string() } else { format!("{},{:03}", self::number(number / 1_000), number % 1_000) }
}

pub(super) fn bytes(bytes: u64) -> String {
    let (shift, unit) = [(40, "TiB"), (30, "GiB"), (20, "MiB")]
        .into_iter()
        .find(|(shift, _)| bytes >> shift > 0)
        .unwrap_or((10, "KiB"));
    format!("{:.1} {unit}", bytes as f64 / (1_u64 << shift) as f64)
}

pub(super) fn ago(elapsed: Duration) -> String {
    match elapsed.as_secs() {
        0..2 => "now".to_owned(),
        seconds @ 2..60 => format!("{seconds} s ago"),
        seconds @ 60..3_600 => format!("{} min ago", seconds / 60),
        seconds => format!("{} h ago", seconds / 3_600),
    }
}
