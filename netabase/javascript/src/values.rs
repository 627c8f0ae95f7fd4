//! Passes values between JavaScript and Rust as JSON.
//!
//! JavaScript has rounded a number beyond 2^53, and prints further digits as zeros. So such a number counts as a float, which a field
//! for integers refuses.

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

pub(crate) fn has_large_numbers(json: &Value) -> bool {
    match json {
        Value::Array(elements) => elements.iter().any(has_large_numbers),
        Value::Object(members) => members.values().any(has_large_numbers),
        _ => large_number(json).is_some(),
    }
}

/// Gives each large number the digits of the stored one that JavaScript has rounded to it. Only untyped parts of a record, such as
/// a `serde_json::Value`, show large integers as numbers.
pub(crate) fn restore_digits(given: &mut Value, stored: &Value) {
    match given {
        Value::Array(elements) => elements.iter_mut().enumerate().for_each(|(at, it)| restore_digits(it, &stored[at])),
        Value::Object(members) => members.iter_mut().for_each(|(name, it)| restore_digits(it, &stored[name])),
        _ if large_number(given).is_some() && large_number(given) == large_number(stored) => given.clone_from(stored),
        _ => {}
    }
}
