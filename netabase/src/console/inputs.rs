//! Converts a record into the inputs of a form, and back.
//!
//! The name of an input is a [`Slot`] and the path of its value, such as `value/labels/0`. The form is drawn from the inputs alone,
//! so after an error it shows what the user has entered.
//!
//! Invariant: unchanged inputs give the same record. A value that its control would alter, or that does not fit its type, gets a
//! control for JSON instead.

use std::collections::BTreeMap;
use std::fmt::Display;

use serde_json::{Map, Number, Value, json};

use super::refused;
use super::values::{is_hidden, json_line, json_lines, plain};
use crate::error::{Error, Result};
use crate::schema::{ValueType, ValueTypeInternal as _};

/// A longer list is edited as JSON.
const LISTED_MAX: usize = 50;
/// Elements can be added to a list up to this number.
pub(super) const ELEMENTS_MAX: usize = 2 * LISTED_MAX;
/// JSON has larger integers as strings.
const NUMBER_MAX: u64 = (1 << 53) - 1;

#[derive(Clone, Copy)]
pub(super) enum Slot {
    /// The text of a control, or the name of a variant.
    Value,
    /// The value as JSON.
    Json,
    /// A field of the key as JSON, which the user cannot change.
    Fixed,
    /// The key is generated when the record is stored.
    Generated,
    /// An optional or omitted field has a value.
    Some,
    /// The stored record lacks this field, so serde gives it a default.
    Omitted,
    /// The lines of the text end in CR LF. A browser sends all line ends like that.
    Crlf,
    Length,
    /// The user has removed this element of a list.
    Dropped,
}

impl Slot {
    pub(super) fn at(self, path: &str) -> String {
        let name = match self {
            Slot::Value => "value",
            Slot::Json => "json",
            Slot::Fixed => "fixed",
            Slot::Generated => "generated",
            Slot::Some => "some",
            Slot::Omitted => "omitted",
            Slot::Crlf => "crlf",
            Slot::Length => "length",
            Slot::Dropped => "dropped",
        };
        format!("{name}{path}")
    }
}

/// Returns the path of a part of a value, as a JSON pointer.
pub(super) fn child(path: &str, name: impl Display) -> String {
    format!("{path}/{}", name.to_string().replace('~', "~0").replace('/', "~1"))
}

#[derive(Default)]
pub(super) struct Inputs(BTreeMap<String, String>);

impl Inputs {
    pub(super) fn received(inputs: BTreeMap<String, String>) -> Inputs {
        Inputs(inputs.into_iter().map(|(name, text)| (name, text.replace("\r\n", "\n"))).collect())
    }

    pub(super) fn get(&self, slot: Slot, path: &str) -> Option<&str> {
        self.0.get(&slot.at(path)).map(String::as_str)
    }

    pub(super) fn has(&self, slot: Slot, path: &str) -> bool {
        self.get(slot, path).is_some()
    }

    pub(super) fn set(&mut self, slot: Slot, path: &str, text: impl Into<String>) {
        self.0.insert(slot.at(path), text.into());
    }

    pub(super) fn length(&self, path: &str) -> usize {
        self.get(Slot::Length, path).and_then(|length| length.parse().ok()).unwrap_or(0).min(ELEMENTS_MAX)
    }

    /// Appends an element to a list, and returns its path.
    pub(super) fn add_element(&mut self, path: &str) -> String {
        let length = self.length(path);
        self.set(Slot::Length, path, (length + 1).to_string());
        child(path, length)
    }

    pub(super) fn fix(&mut self, of: &ValueType, path: &str, value: &Value) {
        self.set(Slot::Fixed, path, json_line(of, value));
    }

    pub(super) fn fill(&mut self, of: &ValueType, path: &str, value: &Value) {
        match (of.kind(), value) {
            (ValueType::Option(_), Value::Null) => {}
            (ValueType::Option(inner), _) => {
                self.set(Slot::Some, path, "on");
                self.fill(inner, path, value);
            }
            (ValueType::Struct(fields), Value::Object(members))
                if members.keys().all(|name| fields.iter().any(|(known, _)| known == name)) =>
            {
                for (name, of) in fields {
                    match members.get(name) {
                        Some(member) => self.fill(of, &child(path, name), member),
                        None => self.set(Slot::Omitted, &child(path, name), "on"),
                    }
                }
            }
            (ValueType::List(of), Value::Array(elements)) if elements.len() <= LISTED_MAX => {
                self.set(Slot::Length, path, elements.len().to_string());
                elements.iter().enumerate().for_each(|(at, element)| self.fill(of, &child(path, at), element));
            }
            (ValueType::Tuple(types), Value::Array(elements)) if types.len() == elements.len() => {
                for (at, (of, element)) in types.iter().zip(elements).enumerate() {
                    self.fill(of, &child(path, at), element);
                }
            }
            (ValueType::Enum(variants), Value::String(name))
                if variants.iter().any(|it| it.0 == *name && it.1.is_none()) =>
            {
                self.set(Slot::Value, path, name);
            }
            (ValueType::Enum(variants), Value::Object(members))
                if members.len() == 1 && variants.iter().any(|it| members.contains_key(&it.0) && it.1.is_some()) =>
            {
                for (name, contents) in members {
                    self.set(Slot::Value, path, name);
                    self.fill(of.member(name), &child(path, name), contents);
                }
            }
            _ if self.fill_control(of, path, value) => {}
            _ => self.set(Slot::Json, path, json_lines(of, value)),
        }
    }

    /// Returns whether an ordinary control can hold this value.
    fn fill_control(&mut self, of: &ValueType, path: &str, value: &Value) -> bool {
        if !matches!(of.kind(), ValueType::Bool | ValueType::Text) && line_hint(of.kind()).is_none() {
            return false;
        }
        let text = plain(value);
        if text.contains("\r\n") {
            self.set(Slot::Crlf, path, "on");
        }
        let text = text.replace("\r\n", "\n");
        let is_visible = !text.contains(|letter| is_hidden(letter) && !"\n\t".contains(letter));
        self.set(Slot::Value, path, text);
        is_visible && self.read(of, path).is_ok_and(|read| read == *value)
    }

    pub(super) fn read(&self, of: &ValueType, path: &str) -> Result<Value> {
        let (fixed, text) = (self.get(Slot::Fixed, path), self.get(Slot::Value, path));
        if fixed.is_none() && matches!(of.kind(), ValueType::Option(_)) {
            return if self.has(Slot::Some, path) { self.read(of.required(), path) } else { Ok(Value::Null) };
        }
        if let Some(json) = fixed.or(self.get(Slot::Json, path)) {
            let invalid = |error| wrong(path, &format!("This is not valid JSON: {error}."));
            let mut value = serde_json::from_str(json).map_err(invalid)?;
            of.restore_digits(&mut value, json).map_err(|error| wrong(path, &error.to_string()))?;
            return Ok(value);
        }
        let entered = || text.ok_or_else(|| wrong(path, "this field is missing"));
        let expected = |what| wrong(path, &format!("expected {what}, and not \"{}\"", text.unwrap_or_default()));
        Ok(match of.kind() {
            ValueType::Bool => (text == Some("true")).into(),
            ValueType::Integer => integer(entered()?.trim()).ok_or_else(|| expected("an integer"))?,
            ValueType::Float => float(entered()?.trim()).ok_or_else(|| expected("a number such as 1.5"))?,
            ValueType::Text if self.has(Slot::Crlf, path) => entered()?.replace('\n', "\r\n").into(),
            ValueType::Text => entered()?.into(),
            ValueType::Hex
            | ValueType::Decimal
            | ValueType::Uuid
            | ValueType::Address
            | ValueType::Date
            | ValueType::LocalTime
            | ValueType::Instant => entered()?.trim().into(),
            ValueType::List(of) => {
                let kept = (0..self.length(path)).map(|at| child(path, at)).filter(|it| !self.has(Slot::Dropped, it));
                kept.map(|path| self.read(of, &path)).collect::<Result<_>>()?
            }
            ValueType::Tuple(types) => {
                types.iter().enumerate().map(|(at, of)| self.read(of, &child(path, at))).collect::<Result<_>>()?
            }
            ValueType::Struct(fields) => {
                let mut members = Map::new();
                for (name, of) in fields {
                    let path = child(path, name);
                    let is_omitted = self.has(Slot::Omitted, &path) && !self.has(Slot::Some, &path);
                    if !is_omitted && !self.has(Slot::Generated, &path) {
                        members.insert(name.clone(), self.read(of, &path)?);
                    }
                }
                members.into()
            }
            ValueType::Enum(variants) => match variants.iter().find(|(name, _)| Some(name.as_str()) == text) {
                Some((name, Some(of))) => json!({ name: self.read(of, &child(path, name))? }),
                Some((name, None)) => name.as_str().into(),
                None => return Err(expected("one of its variants")),
            },
            _ => {
                return Err(wrong(path, "this field is missing"));
            }
        })
    }
}

/// Says what to enter for a type whose control is one line.
pub(super) fn line_hint(kind: &ValueType) -> Option<&'static str> {
    match kind {
        ValueType::Integer => Some("An integer"),
        ValueType::Float | ValueType::Decimal => Some("A number"),
        ValueType::Hex => Some("Bytes in hex"),
        ValueType::Uuid => Some("A UUID"),
        ValueType::Address => Some("An address"),
        ValueType::Date => Some("2026-01-31"),
        ValueType::LocalTime => Some("2026-01-31T12:30:00"),
        ValueType::Instant => Some("2026-01-31T12:30:00Z"),
        _ => None,
    }
}

fn integer(text: &str) -> Option<Value> {
    match text.parse::<i128>() {
        Ok(number) if number.unsigned_abs() <= NUMBER_MAX.into() => i64::try_from(number).ok().map(Value::from),
        Ok(number) => Some(number.to_string().into()),
        Err(_) => text.parse::<u128>().ok().map(|number| number.to_string().into()),
    }
}

fn float(text: &str) -> Option<Value> {
    let number = Number::from_f64(text.parse().ok()?).map(Value::from);
    // A number that is too large must not become infinite.
    number.or_else(|| ["NaN", "inf", "-inf"].contains(&text).then(|| text.into()))
}

/// Returns the name of a value for people, such as `labels.0`.
pub(super) fn label(path: &str) -> String {
    path.trim_start_matches('/').replace('/', ".").replace("~1", "/").replace("~0", "~")
}

fn wrong(path: &str, reason: &str) -> Error {
    refused(if path.is_empty() { reason.to_owned() } else { format!("`{}`: {reason}", label(path)) })
}
