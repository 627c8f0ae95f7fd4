//! Finds the dates and decimal numbers of a record type at a member of release 0.1.2, whose descriptor does not name them.

use serde_json::Value;

use crate::schema::ValueType;

/// `example` is a record that the Rust type accepts.
pub(super) fn with_meanings(value_type: ValueType, example: &Value) -> ValueType {
    let inner = |inner: Box<ValueType>, example| Box::new(with_meanings(*inner, example));
    match (value_type, example.as_str()) {
        // A text that accepts only digits may be a phone number.
        (ValueType::Other, Some("0" | "1")) => ValueType::Decimal,
        (ValueType::Text, Some("2000-01-01")) => ValueType::Date,
        (ValueType::Text, Some("2000-01-01T00:00:00")) => ValueType::LocalTime,
        (ValueType::Text, Some("2000-01-01T00:00:00Z" | "2000-01-01T00:00:00+00:00")) => ValueType::Instant,
        (ValueType::Option(some), _) => ValueType::Option(inner(some, example)),
        (ValueType::List(element), _) => ValueType::List(inner(element, &example[0])),
        (ValueType::Map(value), _) => {
            let first = example.as_object().and_then(|entries| entries.values().next());
            ValueType::Map(inner(value, first.unwrap_or(&Value::Null)))
        }
        (ValueType::Tuple(elements), _) => {
            let elements = elements.into_iter().enumerate();
            ValueType::Tuple(elements.map(|(position, element)| with_meanings(element, &example[position])).collect())
        }
        (ValueType::Struct(fields), _) => {
            let field = |(name, field): (String, _)| {
                let field = with_meanings(field, &example[&name]);
                (name, field)
            };
            ValueType::Struct(fields.into_iter().map(field).collect())
        }
        (other, _) => other,
    }
}
