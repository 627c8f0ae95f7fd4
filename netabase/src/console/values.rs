//! Shows values, numbers and messages as HTML.
//!
//! Invariant: data never changes how other text looks. maud escapes HTML, and [`visible`] escapes the characters that a browser
//! hides or that reorder text.

use std::time::Duration;

use crate::schema::{ValueType, ValueTypeInternal as _};
use maud::{Markup, html};
use serde_json::Value;

/// A longer value is cut off in lists.
const SHORT_CHARS_MAX: usize = 120;
pub(super) const SHORT_ELEMENTS_MAX: usize = 8;

/// Whether this is a control character, a bidirectional one, or a space or line break without a width. The console and the
/// command line show such a character as an escape sequence.
#[must_use]
pub fn is_hidden(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{180e}' | '\u{2060}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns the escape sequence of JSON. All hidden characters fit into four digits.
fn escape(letter: char) -> String {
    match letter {
        '\n' => r"\n".to_owned(),
        '\r' => r"\r".to_owned(),
        '\t' => r"\t".to_owned(),
        _ => format!(r"\u{:04x}", u32::from(letter)),
    }
}

/// Splits a text into ordinary parts, each with the escape sequence of the character after it.
fn parts<'t>(text: &'t str, kept: &'t str) -> impl Iterator<Item = (&'t str, Option<String>)> {
    let is_escaped = move |letter: char| is_hidden(letter) && !kept.contains(letter);
    text.split_inclusive(is_escaped).map(move |part| match part.strip_suffix(is_escaped) {
        Some(ordinary) => (ordinary, part.chars().next_back().map(escape)),
        None => (part, None),
    })
}

fn escaped_except(text: &str, kept: &str) -> String {
    parts(text, kept).map(|(ordinary, escape)| ordinary.to_owned() + &escape.unwrap_or_default()).collect()
}

/// Returns a text for a place that allows no markup.
pub(super) fn escaped(text: &str) -> String {
    escaped_except(text, "")
}

/// Marks each escape sequence, so that it differs from a text with a backslash.
fn visible_except(text: &str, kept: &str) -> Markup {
    html! { @for (ordinary, escape) in parts(text, kept) { (ordinary) @if let Some(escape) = escape { mark { (escape) } } } }
}

pub(super) fn visible(text: &str) -> Markup {
    visible_except(text, "")
}

/// Returns JSON in one line, with the fields in their declared order and without hidden characters.
pub(super) fn json_line(of: &ValueType, value: &Value) -> String {
    escaped(&serde_json::to_string(&of.ordered(value)).expect("a JSON value always encodes"))
}

/// Like [`json_line`], but indented.
pub(super) fn json_lines(of: &ValueType, value: &Value) -> String {
    escaped_except(&serde_json::to_string_pretty(&of.ordered(value)).expect("a JSON value always encodes"), "\n")
}

/// Shows a value in one line.
pub(super) fn short(of: &ValueType, value: &Value) -> Markup {
    match (value, of.required()) {
        (Value::Null, _) => html! { span.none { "None" } },
        (Value::String(text), _) if text.is_empty() => html! { span.none { "empty" } },
        (Value::String(text), _) => cut(text),
        (Value::Array(elements), ValueType::List(element)) if !elements.is_empty() => {
            list(elements, SHORT_ELEMENTS_MAX, |value| short(element, value))
        }
        _ => cut(&json_line(of, value)),
    }
}

pub(super) fn list(elements: &[Value], shown_max: usize, show: impl Fn(&Value) -> Markup) -> Markup {
    html! {
        span.list {
            @for element in elements.iter().take(shown_max) { span.tag { (show(element)) } " " }
            @if elements.len() > shown_max { span.muted { "and " (elements.len() - shown_max) " more" } }
        }
    }
}

fn cut(text: &str) -> Markup {
    let end = text.char_indices().nth(SHORT_CHARS_MAX).map_or(text.len(), |(end, _)| end);
    html! { bdi.value { (visible(&text[..end])) @if end < text.len() { "…" } } }
}

pub(super) fn whole(of: &ValueType, value: &Value) -> Markup {
    let is_list = matches!(of.required(), ValueType::List(_));
    let is_scalar = |value: &Value| !value.is_array() && !value.is_object();
    match value {
        Value::String(text) if !text.is_empty() => html! { bdi.value.lines { (visible_except(text, "\n\t")) } },
        Value::Null | Value::String(_) => short(of, value),
        Value::Array(elements) if is_list && !elements.is_empty() && elements.iter().all(is_scalar) => {
            list(elements, usize::MAX, |element| whole(of.single(), element))
        }
        _ => html! { span.value.lines { (json_lines(of, value)) } },
    }
}

/// Returns the text of a string, and any other value as JSON.
pub(super) fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Shows a message, in which backticks mark code. It may quote data.
pub(super) fn prose(text: &str) -> Markup {
    html! {
        @for (number, part) in text.split('`').enumerate() {
            @if number % 2 == 1 { code { (visible(part)) } } @else { (visible(part)) }
        }
    }
}

/// Returns "1 record" or "2 records".
pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", number(count), if count == 1 { "" } else { "s" })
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
