//! The conditions that the console checks itself, on the JSON of each record, if no index or filter can decide them.
//!
//! Invariant: a matcher selects the same records as an index on its field would. So a list matches if one of its elements does,
//! and `None` is neither below nor above any value.

use std::cmp::Ordering;
use std::mem::discriminant;
use std::net::SocketAddr;

use serde_json::Value;

use super::filter::{Condition, Operator};
use super::model::Folding;
use super::refused;
use super::values::plain;
use crate::error::Result;
use crate::schema::{Searched, ValueType, ValueTypeInternal as _, instant_from_text, lowercase};

pub(super) struct Matcher<'m> {
    /// The names that lead to the field. Empty for the whole record.
    pub(super) path: Vec<&'m str>,
    of: &'m ValueType,
    test: Test,
    is_negated: bool,
}

enum Test {
    IsSome,
    /// The result of the comparison with this value is one of these.
    Compares(Comparable, &'static [Ordering]),
    Contains(String),
    Starts(String),
    StartsInAnyCase(String),
    Words(Searched),
}

#[derive(PartialEq, PartialOrd)]
enum Comparable {
    /// Whether it is at least zero, and its bits. So `i128` and `u128` fit.
    Integer(bool, u128),
    Float(f64),
    Position(usize),
    Address(SocketAddr),
    Instant((i128, u32)),
    Text(String),
}

impl<'m> Matcher<'m> {
    pub(super) fn of(path: Vec<&'m str>, of: &'m ValueType, condition: &Condition) -> Result<Matcher<'m>> {
        let (name, text, single) = (&condition.subject, condition.text(), of.single());
        let compares = |results| {
            let value = Comparable::parse(single, &text);
            let value = value.map_err(|what| refused(format!("`{name}`: expected {what}, and not \"{text}\"")));
            value.map(|value| Test::Compares(value, results))
        };
        let has_order =
            !matches!(single, ValueType::Struct(_) | ValueType::Tuple(_) | ValueType::Map(_) | ValueType::List(_));
        let test = match condition.operator {
            Operator::IsNone | Operator::IsSome => Test::IsSome,
            Operator::Equals | Operator::Differs => compares(&[Ordering::Equal])?,
            Operator::From | Operator::Below if !has_order => {
                return Err(refused(format!("`{name}` has no order: compare one of its fields, or use `contains`")));
            }
            Operator::From => compares(&[Ordering::Equal, Ordering::Greater])?,
            Operator::Below => compares(&[Ordering::Less])?,
            Operator::Contains => Test::Contains(lowercase(&text)),
            Operator::Starts => Test::Starts(text.clone()),
        };
        Ok(Matcher { path, of, test, is_negated: condition.is_negated() })
    }

    /// Searches as an index with this folding does: for words, or else for the start of a text.
    pub(super) fn search(path: Vec<&'m str>, of: &'m ValueType, text: &str, folding: Folding) -> Matcher<'m> {
        let test = match folding {
            Folding::Words => Test::Words(Searched::of(text)),
            Folding::Lowercase => Test::StartsInAnyCase(lowercase(text)),
            Folding::None => Test::Starts(text.to_owned()),
        };
        Matcher { path, of, test, is_negated: false }
    }

    pub(super) fn accepts(&self, record: &Value) -> bool {
        let value = self.path.iter().fold(record, |value, name| &value[*name]);
        let elements = value.as_array().filter(|_| matches!(self.of.required(), ValueType::List(_)));
        let mut values = elements.map_or(std::slice::from_ref(value), Vec::as_slice).iter().filter(|it| !it.is_null());
        let is_met = match &self.test {
            Test::IsSome => !value.is_null(),
            Test::Compares(wanted, results) => values.any(|value| {
                let value = Comparable::parse(self.of.single(), &text_of(self.of.single(), value)).ok();
                let value = value.filter(|it| discriminant(it) == discriminant(wanted));
                value.and_then(|value| value.partial_cmp(wanted)).is_some_and(|result| results.contains(&result))
            }),
            Test::Contains(text) => texts(self.of, value).iter().any(|found| lowercase(found).contains(text)),
            Test::Starts(text) => values.any(|value| text_of(self.of.single(), value).starts_with(text)),
            Test::StartsInAnyCase(text) => values.any(|value| lowercase(&plain(value)).starts_with(text)),
            Test::Words(wanted) => wanted.is_in(&texts(self.of, value)),
        };
        is_met != self.is_negated
    }
}

/// Returns the texts, numbers and booleans at any depth, with the names of variants and the keys of maps.
fn texts(of: &ValueType, value: &Value) -> Vec<String> {
    match value {
        Value::Null => Vec::new(),
        Value::Array(elements) => elements.iter().enumerate().flat_map(|(at, it)| texts(of.element(at), it)).collect(),
        Value::Object(members) => {
            let names = members.keys().filter(|_| matches!(of.required(), ValueType::Enum(_) | ValueType::Map(_)));
            names.cloned().chain(members.iter().flat_map(|(name, it)| texts(of.member(name), it))).collect()
        }
        _ => vec![plain(value)],
    }
}

/// A variant with fields is an object with its name.
fn text_of(of: &ValueType, value: &Value) -> String {
    let variant = value.as_object().filter(|_| matches!(of.kind(), ValueType::Enum(_))).and_then(|it| it.keys().next());
    variant.cloned().unwrap_or_else(|| plain(value))
}

impl Comparable {
    /// The error says what is expected.
    fn parse(of: &ValueType, text: &str) -> Result<Comparable, String> {
        let position = |names: Vec<&str>| {
            let position = names.iter().position(|name| *name == text.trim());
            position.map(Comparable::Position).ok_or_else(|| format!("one of {}", names.join(", ")))
        };
        let integer = || {
            let signed = text.trim().parse::<i128>().map(|number| (number >= 0, number.cast_unsigned()));
            let (sign, bits) = signed.or_else(|_| text.trim().parse().map(|number| (true, number))).ok()?;
            Some(Comparable::Integer(sign, bits))
        };
        match of.kind() {
            ValueType::Bool => position(vec!["false", "true"]),
            ValueType::Enum(variants) => position(variants.iter().map(|(name, _)| name.as_str()).collect()),
            ValueType::Integer => integer().ok_or_else(|| "an integer".to_owned()),
            ValueType::Float => text.trim().parse().map(Comparable::Float).map_err(|_| "a number".to_owned()),
            ValueType::Text => Ok(Comparable::Text(text.to_owned())),
            ValueType::Address => {
                let socket = text.trim().parse().or_else(|_| text.trim().parse().map(|ip| SocketAddr::new(ip, 0)));
                socket.map(Comparable::Address).map_err(|_| "an address".to_owned())
            }
            ValueType::Date | ValueType::LocalTime | ValueType::Instant => instant_from_text(text.trim())
                .map(Comparable::Instant)
                .ok_or_else(|| "a date such as 2026-01-31, or a time such as 2026-01-31T12:30:00".to_owned()),
            ValueType::Hex | ValueType::Uuid => Ok(Comparable::Text(text.trim().replace('-', "").to_ascii_lowercase())),
            _ => Ok(match serde_json::from_str::<Value>(text) {
                Ok(json) => json.as_f64().map_or_else(|| Comparable::Text(json.to_string()), Comparable::Float),
                Err(_) => Comparable::Text(text.to_owned()),
            }),
        }
    }
}
