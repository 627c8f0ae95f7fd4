//! Passes values between JavaScript and Rust as JSON.
//!
//! JavaScript has rounded a number beyond 2^53, and prints further digits as zeros. So such a number counts as a float, which a field
//! for integers refuses.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use wasm_bindgen::prelude::*;

use crate::failure::invalid;

const SAFE_INTEGER_MAX: f64 = ((1_u64 << 53) - 1) as f64;

/// Missing values become `null`.
pub(crate) fn json(value: &JsValue) -> Result<Value, JsError> {
    let text = js_sys::JSON::stringify(value).ok().and_then(|text| text.as_string());
    let mut json = serde_json::from_str(text.as_deref().unwrap_or("null")).map_err(invalid)?;
    make_floats(&mut json);
    Ok(json)
}

pub(crate) fn from_js<T: DeserializeOwned>(value: &JsValue) -> Result<T, JsError> {
    serde_json::from_value(json(value)?).map_err(invalid)
}

pub(crate) fn to_js(value: &impl Serialize) -> Result<JsValue, JsError> {
    parse(&serde_json::to_string(value)?)
}

pub(crate) fn parse(json: &str) -> Result<JsValue, JsError> {
    js_sys::JSON::parse(json).map_err(|_| JsError::new("the answer is no JSON"))
}

fn large_number(json: &Value) -> Option<f64> {
    json.as_f64().filter(|number| number.abs() > SAFE_INTEGER_MAX)
}

fn make_floats(json: &mut Value) {
    match json {
        Value::Array(elements) => elements.iter_mut().for_each(make_floats),
        Value::Object(members) => members.values_mut().for_each(make_floats),
        _ => large_number(json).into_iter().for_each(|number| *json = number.into()),
    }
}

fn large_numbers(json: &Value) -> Vec<&Value> {
    match json {
        Value::Array(elements) => elements.iter().flat_map(large_numbers).collect(),
        Value::Object(members) => members.values().flat_map(large_numbers).collect(),
        _ => large_number(json).map(|_| json).into_iter().collect(),
    }
}

pub(crate) fn has_large_numbers(json: &Value) -> bool {
    !large_numbers(json).is_empty()
}

/// Gives each large number the digits of the stored one that JavaScript has rounded to it. Only untyped parts of a record, such as
/// a `serde_json::Value`, show large integers as numbers.
pub(crate) fn restore_digits(given: &mut Value, stored: &Value) {
    let mut exact = ExactNumbers::new();
    for number in large_numbers(stored) {
        exact.entry(rounded_bits(number)).or_insert(Some(number)).take_if(|other| *other != number);
    }
    restore_part(given, stored, &exact);
}

/// The large numbers of a stored record, by their `rounded_bits`. `None` if several are rounded to the same one.
type ExactNumbers<'v> = BTreeMap<Option<u64>, Option<&'v Value>>;

fn rounded_bits(json: &Value) -> Option<u64> {
    large_number(json).map(f64::to_bits)
}

fn restore_part(given: &mut Value, stored: &Value, exact: &ExactNumbers<'_>) {
    match given {
        Value::Array(all) => all.iter_mut().enumerate().for_each(|(at, it)| restore_part(it, &stored[at], exact)),
        Value::Object(all) => all.iter_mut().for_each(|(name, it)| restore_part(it, &stored[name], exact)),
        _ => match exact.get(&rounded_bits(given)) {
            // The page may have moved the number, for example within an array.
            Some(Some(only)) => given.clone_from(only),
            Some(None) if rounded_bits(given) == rounded_bits(stored) => given.clone_from(stored),
            _ => {}
        },
    }
}
