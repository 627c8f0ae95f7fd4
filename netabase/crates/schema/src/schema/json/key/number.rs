//! Reads numbers with a fraction exactly.

use serde_json::Value;

/// Returns a string, or the digits of a number without an exponent.
pub(super) fn text_of(json: &Value) -> Option<String> {
    match json {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if number.is_f64() => number.as_f64().map(|number| number.to_string()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

/// Returns -1 or 1, and the text after the sign.
pub(super) fn sign(text: &str) -> (i128, &str) {
    text.strip_prefix('-').map_or((1, text.strip_prefix('+').unwrap_or(text)), |rest| (-1, rest))
}

/// Parses digits without a sign.
pub(super) fn digits(text: &str) -> Option<i128> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?
}

/// Parses a number without a sign into its whole part and its fraction, with `places` digits. `None` if it needs more.
pub(super) fn fixed_point(text: &str, places: u32) -> Option<(i128, i128)> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let (fraction, width) = (fraction.trim_end_matches('0'), places as usize);
    (fraction.len() <= width).then_some((digits(whole)?, digits(&format!("{fraction:0<width$}"))?))
}
