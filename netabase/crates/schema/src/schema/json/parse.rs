//! Takes numbers and bytes from JSON, and says where a value is wrong.

use std::fmt::{self, Display};

use data_encoding::HEXLOWER_PERMISSIVE;
use serde_json::Value;

use super::shape::Object;

/// A value that does not fit its type.
#[derive(Debug)]
pub(super) struct WrongValue {
    /// The fields and positions that lead to the value, the last one first.
    path: Vec<String>,
    reason: String,
}

impl WrongValue {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        WrongValue { path: Vec::new(), reason: reason.into() }
    }

    /// Returns the error of the value that contains this one.
    pub(super) fn within(mut self, part: impl Display) -> Self {
        self.path.push(shortened(&part.to_string()));
        self
    }
}

impl Display for WrongValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            let path: Vec<&str> = self.path.iter().rev().map(String::as_str).collect();
            write!(f, "`{}`: ", path.join("."))?;
        }
        f.write_str(&self.reason)
    }
}

impl From<WrongValue> for String {
    fn from(error: WrongValue) -> Self {
        error.to_string()
    }
}

pub(super) type Result<T = ()> = std::result::Result<T, WrongValue>;

/// Returns an integer, which is a string if JavaScript cannot represent it.
pub(super) fn integer<T: std::str::FromStr + IntegerRange>(json: &Value) -> Result<T> {
    let parsed = match json {
        Value::Number(number) => number.to_string().parse().ok(),
        Value::String(text) => text.parse().ok(),
        _ => None,
    };
    // The parser of JSON turns an integer beyond 64 bits into a float.
    let is_rounded = json.is_f64() && json.as_f64().is_some_and(|number| number.abs() >= i64::MAX as f64);
    let quotes = if is_rounded { " (a large one in quotes)" } else { "" };
    parsed.ok_or_else(|| expected(&format!("an integer from {} to {}{quotes}", T::MIN, T::MAX), json))
}

/// The range of an integer type, for error messages.
pub(super) trait IntegerRange: Display + Sized {
    const MIN: Self;
    const MAX: Self;
}

macro_rules! integer_ranges {
    ($($type:ident)*) => { $(
        impl IntegerRange for $type {
            const MIN: Self = $type::MIN;
            const MAX: Self = $type::MAX;
        }
    )* };
}
integer_ranges! { i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 }

pub(super) fn float(json: &Value) -> Result<f64> {
    let special = || json.as_str().filter(|text| ["NaN", "inf", "-inf"].contains(text))?.parse().ok();
    json.as_f64().or_else(special).ok_or_else(|| expected("a number", json))
}

/// Returns bytes in hex, or as an array of numbers.
pub(super) fn bytes(json: &Value) -> Result<Vec<u8>> {
    let Some(numbers) = json.as_array() else { return from_hex(json) };
    numbers.iter().enumerate().map(|(at, number)| integer(number).map_err(|error| error.within(at))).collect()
}

/// Returns bytes in hex. Dashes are skipped, so that a UUID can be written as usual.
pub(super) fn from_hex(json: &Value) -> Result<Vec<u8>> {
    let digits = json.as_str().map(|text| text.replace('-', ""));
    let bytes = digits.and_then(|digits| HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok());
    bytes.ok_or_else(|| expected("bytes as a string in hex", json))
}

pub(super) fn expected(what: &str, json: &Value) -> WrongValue {
    WrongValue::new(format!("expected {what}, and not {}", shortened(&json.to_string())))
}

pub(super) fn shortened(text: &str) -> String {
    const SHOWN_MAX: usize = 60;
    text.char_indices().nth(SHOWN_MAX).map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// `object` is `None` if the shape does not show the fields.
pub(super) fn no_such_field(object: Option<&Object>) -> WrongValue {
    let Some(object) = object else { return WrongValue::new("there is no such field") };
    let names: Vec<&str> = object.members.iter().map(|member| member.name.as_str()).collect();
    WrongValue::new(format!("there is no such field; the fields are {}", names.join(", ")))
}
