//! Shows and writes the records that are stored as JSON. They appear as serde_json writes them, except that integers beyond
//! 2^53 are strings wherever the shape shows an integer.

use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::RawValue;

use super::place::Place;
use super::shape::{JsonShape, SAFE_INTEGER_MAX};

/// Returns the absolute value of an integer in decimal digits.
fn magnitude(text: &str) -> Option<u128> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    digits.parse().ok().filter(|magnitude: &u128| magnitude.to_string() == digits)
}

pub(super) fn read(shape: &JsonShape, text: &[u8]) -> Result<Value, String> {
    show(Place::root(shape)?, serde_json::from_slice(text).map_err(|error| error.to_string())?)
}

fn show(place: Place<'_>, raw: &RawValue) -> Result<Value, String> {
    let (text, damaged) = (raw.get(), |error: serde_json::Error| error.to_string());
    if text.starts_with('{') {
        let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).map_err(damaged)?;
        let members = members.into_iter().map(|(name, raw)| Ok((name.clone(), show(place.member(&name)?, raw)?)));
        return Ok(Value::Object(members.collect::<Result<_, String>>()?));
    }
    if text.starts_with('[') {
        let elements: Vec<&RawValue> = serde_json::from_str(text).map_err(damaged)?;
        return elements.into_iter().enumerate().map(|(position, raw)| show(place.element(position)?, raw)).collect();
    }
    let value: Value = serde_json::from_str(text).map_err(damaged)?;
    match magnitude(text).filter(|magnitude| *magnitude > SAFE_INTEGER_MAX) {
        Some(_) if place.is_wide_integer() => Ok(text.into()),
        Some(_) if value.is_f64() => Err("it has an integer beyond 64 bits in a part that cannot be traced".to_owned()),
        _ => Ok(value),
    }
}

pub(super) fn write(shape: &JsonShape, json: &Value) -> Result<String, String> {
    let mut text = String::new();
    append(Place::root(shape)?, json, &mut text).map(|()| text)
}

fn append(place: Place<'_>, json: &Value, out: &mut String) -> Result<(), String> {
    match json {
        Value::Object(members) => {
            out.push('{');
            for (position, (name, value)) in members.iter().enumerate() {
                out.extend([if position > 0 { "," } else { "" }, &Value::from(&**name).to_string(), ":"]);
                append(place.member(name)?, value, out)?;
            }
            out.push('}');
        }
        Value::Array(elements) => {
            out.push('[');
            for (position, element) in elements.iter().enumerate() {
                out.push_str(if position > 0 { "," } else { "" });
                append(place.element(position)?, element, out)?;
            }
            out.push(']');
        }
        Value::String(text) if place.is_wide_integer() && magnitude(text).is_some() => out.push_str(text),
        other => out.push_str(&other.to_string()),
    }
    Ok(())
}
