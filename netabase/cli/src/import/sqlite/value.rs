//! Converts a value of SQLite into the JSON of its field. A column can hold any kind of value, so the field's type decides.

use std::borrow::Cow;

use netabase::tools::ValueType;
use rusqlite::types::ValueRef;
use serde_json::Value;

use super::times::TimeColumn;
use crate::import::json::parse_cell;
use crate::import::spelling::Speller;

const UUID_BYTES: usize = 16;

pub(super) struct Field {
    /// The position of its column in the table.
    pub(super) column: usize,
    pub(super) name: String,
    /// Without the `Option` around it.
    pub(super) value_type: ValueType,
    pub(super) is_optional: bool,
    /// Whether it has bytes, which JSON shows as numbers.
    pub(super) is_byte_list: bool,
    /// Set if it is an instant.
    pub(super) times: Option<TimeColumn>,
}

impl Field {
    pub(super) fn new(column: usize, name: &str, declared: &ValueType) -> Field {
        let value_type = if let ValueType::Option(inner) = declared { inner } else { declared };
        let is_optional = value_type != declared;
        let value_type = value_type.clone();
        Field { column, name: name.to_owned(), value_type, is_optional, is_byte_list: false, times: None }
    }

    pub(super) fn is_list(&self) -> bool {
        matches!(self.value_type, ValueType::List(_))
    }

    /// A value that does not fit stays as it is. The check of the record then refuses it.
    pub(super) fn convert(&self, stored: ValueRef<'_>, speller: &Speller<'_>) -> Result<Value, String> {
        use ValueRef::{Blob, Integer, Null, Real, Text};

        if let (Some(times), Integer(number)) = (&self.times, stored) {
            return times.format(number).map(Value::from);
        }

        let mut value = match (&self.value_type, stored) {
            (_, Null) => return Ok(Value::Null),
            _ if self.is_byte_list => return Ok(bytes(stored).as_ref().into()),
            (ValueType::Hex, _) => return Ok(hex(&bytes(stored)).into()),
            (ValueType::Text, _) => return Ok(utf8(&bytes(stored))?.into()),
            // These are the fewest digits that give the same float: 0.99, and not 0.98999999999999999111.
            (ValueType::Decimal, Real(number)) => return Ok(number.to_string().into()),
            (ValueType::Float, Integer(number)) if number as f64 as i128 != i128::from(number) => {
                return Err(format!("a float would round {number}: use an integer or a `Decimal`"));
            }
            (ValueType::Date | ValueType::LocalTime, Integer(number)) => {
                return Err(format!("{number} is a number: if it is a Unix time, make the field a `DateTime<Utc>`"));
            }
            (_, Integer(_) | Real(_)) => plain(stored),
            (ValueType::Uuid, Blob(blob)) if blob.len() == UUID_BYTES => with_dashes(&hex(blob)).into(),
            (_, Text(text) | Blob(text)) => self.parse(utf8(text)?)?,
        };
        speller.respell(&mut value, &self.value_type).map(|()| value)
    }

    fn parse(&self, text: &str) -> Result<Value, String> {
        use ValueType::{Enum, List, Map, Other, Struct, Tuple, Uuid};

        Ok(match &self.value_type {
            // Django stores UUIDs in this way.
            Uuid if text.len() == 2 * UUID_BYTES && text.is_ascii() => with_dashes(text).into(),
            Enum(_) if !text.starts_with(['{', '"']) => text.into(),
            Enum(_) | List(_) | Map(_) | Other | Struct(_) | Tuple(_) => {
                parse_cell(text, &self.value_type)?.unwrap_or_else(|| text.into())
            }
            _ => text.into(),
        })
    }
}

/// Returns a value without regard to a field. Bytes are in hex.
pub(super) fn plain(stored: ValueRef<'_>) -> Value {
    match stored {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(number) => number.into(),
        ValueRef::Real(number) if number.is_finite() => number.into(),
        ValueRef::Real(infinite) => infinite.to_string().into(),
        ValueRef::Text(text) => utf8(text).map_or_else(|_| hex(text).into(), Value::from),
        ValueRef::Blob(blob) => hex(blob).into(),
    }
}

/// A number gives the bytes of its text.
fn bytes(stored: ValueRef<'_>) -> Cow<'_, [u8]> {
    match stored {
        ValueRef::Null => Cow::default(),
        ValueRef::Integer(number) => number.to_string().into_bytes().into(),
        ValueRef::Real(number) => format!("{number:?}").into_bytes().into(),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => bytes.into(),
    }
}

fn utf8(bytes: &[u8]) -> Result<&str, &'static str> {
    std::str::from_utf8(bytes).map_err(|_| "the value is not UTF-8: correct it, or make the field a `Vec<u8>`")
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

fn with_dashes(digits: &str) -> String {
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}
