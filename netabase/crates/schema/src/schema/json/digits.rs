//! serde_json reads each number with a fraction, and each integer beyond 64 bits, as a float. This restores the lost digits.

use std::collections::BTreeMap;

use serde::de::Error as _;
use serde_json::Value;
use serde_json::value::RawValue;

use super::parse::{Result, WrongValue, shortened};
use super::value_type::{ValueType, ValueTypeInternal as _};

impl ValueType {
    /// Corrects a value of this type that serde_json has parsed from `json`. A long number becomes a string with all its digits if the
    /// type has an integer or a decimal there. A float keeps the nearest value.
    ///
    /// # Errors
    /// If a number was rounded in a place whose type is unknown, such as a `serde_json::Value`. The message has the path of the field.
    pub fn restore_digits(&self, parsed: &mut Value, json: &str) -> serde_json::Result<()> {
        restore(self, parsed, json).map_err(serde_json::Error::custom)
    }
}

fn restore(of: &ValueType, parsed: &mut Value, json: &str) -> Result {
    if !has_many_digits(json) {
        return Ok(());
    }

    let other_text = |error: serde_json::Error| WrongValue::new(error.to_string());
    match parsed {
        Value::Object(members) => {
            for (name, raw) in serde_json::from_str::<BTreeMap<String, &RawValue>>(json).map_err(other_text)? {
                let Some(value) = members.get_mut(&name) else { continue };
                restore(of.member(&name), value, raw.get()).map_err(|error| error.within(&name))?;
            }
        }
        Value::Array(elements) => {
            let raw_elements: Vec<&RawValue> = serde_json::from_str(json).map_err(other_text)?;
            for (position, (value, raw)) in elements.iter_mut().zip(raw_elements).enumerate() {
                restore(of.element(position), value, raw.get()).map_err(|error| error.within(position))?;
            }
        }
        Value::Number(number) if number.is_f64() => match of.required() {
            ValueType::Integer | ValueType::Decimal => *parsed = json.trim().into(),
            ValueType::Other if !number.as_f64().is_some_and(|float| is_print_of(float, json)) => {
                return Err(WrongValue::new(format!("{} would be rounded: write it in quotes", shortened(json))));
            }
            _ => {}
        },
        _ => {}
    }
    Ok(())
}

/// Returns whether the text may contain a number with more digits than every float keeps.
fn has_many_digits(json: &str) -> bool {
    let mut runs = json.as_bytes().split(|byte| !byte.is_ascii_digit() && *byte != b'.');
    runs.any(|run| run.len() > f64::DIGITS as usize)
}

/// Returns whether a program could have printed the float like this: C prints 0.1 as `0.10000000000000001`.
fn is_print_of(float: f64, number: &str) -> bool {
    // The exact value of a float has at most 767 digits.
    const DIGITS_MAX: usize = 767;

    let digits = significant_digits(number);
    let precision = digits.len().clamp(1, DIGITS_MAX) - 1;
    [format!("{float:e}"), format!("{float:.precision$e}")].iter().any(|printed| significant_digits(printed) == digits)
}

pub(super) fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restored(of: ValueType, number: &str) -> String {
        let list = ValueType::List(ValueType::Option(of.into()).into());
        let json = format!("[ {number} ]");
        let mut parsed: Value = serde_json::from_str(&json).unwrap();
        list.restore_digits(&mut parsed, &json).map_or_else(|error| error.to_string(), |()| parsed[0].to_string())
    }

    #[test]
    fn only_a_float_loses_digits() {
        for number in ["2.500000000000000001", "4503599627370497.5", "-340282366920938463463374607431768211455"] {
            assert_eq!(restored(ValueType::Decimal, number), format!("\"{number}\""));
            assert_eq!(restored(ValueType::Integer, number), format!("\"{number}\""));
            assert_eq!(
                restored(ValueType::Other, number),
                format!("`0`: {number} would be rounded: write it in quotes")
            );
        }
        assert_eq!(restored(ValueType::Float, "2.500000000000000001"), "2.5");
        assert_eq!(restored(ValueType::Other, "0.10000000000000001"), "0.1");
        assert_eq!(restored(ValueType::Other, "0.30000000000000004"), "0.30000000000000004");
        assert_eq!(restored(ValueType::Integer, "18446744073709551615"), "18446744073709551615");
    }
}
