//! Finds the fields with decimal numbers, which exports and imports treat as text.

use netabase::tools::ValueType;
use serde_json::Value;

/// Whether a type that is text in JSON accepts only numbers, as `Decimal` does.
pub(crate) fn is_decimal(example: &Value) -> bool {
    example == "0" || example == "1"
}

/// Turns the fields with decimal numbers into text. Their types let the format choose, but only text keeps all of their digits.
/// Bytes in hex become text as well, since a table treats them alike.
pub(crate) fn with_decimals(value_type: ValueType, example: &Value) -> ValueType {
    match value_type {
        ValueType::Hex => ValueType::Text,
        ValueType::Other if is_decimal(example) => ValueType::Text,
        ValueType::Option(inner) => ValueType::Option(with_decimals(*inner, example).into()),
        ValueType::Struct(fields) => {
            let field = |(name, field): (String, _)| {
                let field = with_decimals(field, &example[&name]);
                (name, field)
            };
            ValueType::Struct(fields.into_iter().map(field).collect())
        }
        other => other,
    }
}
