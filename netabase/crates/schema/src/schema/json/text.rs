//! Shows and writes the records that are stored as JSON. They appear as serde_json writes them, except that integers beyond
//! 2^53 are strings wherever the shape shows an integer.

use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::RawValue;

use super::layout::{DEPTH_MAX, Layout, SAFE_INTEGER_MAX};
use crate::schema::shape::{Field, Form, Kind, Shape, TypeShape};

/// What the shape says about a JSON value.
#[derive(Clone, Copy)]
struct Place<'s> {
    types: &'s [TypeShape],
    known: Known<'s>,
    /// How many more levels may be nested.
    depth: u32,
}

#[derive(Clone, Copy)]
enum Known<'s> {
    Form(&'s Form),
    Fields(&'s [Field]),
    Nothing,
}

impl<'s> Place<'s> {
    fn root(shape: &'s Shape) -> Result<Self, String> {
        Place { types: &shape.types, known: Known::Nothing, depth: DEPTH_MAX + 1 }.inner(Known::Form(&shape.root))
    }

    /// Returns the place of a value in this one, without the options and newtypes that JSON does not show.
    fn inner(self, mut known: Known<'s>) -> Result<Self, String> {
        // A newtype may lead to itself.
        for _ in 0..DEPTH_MAX {
            known = match known {
                Known::Form(Form::Option(inner)) => Known::Form(inner),
                Known::Fields(fields) if matches!(Layout::of(fields), Layout::Inner) => Known::Form(&fields[0].form),
                _ => match self.kind(known) {
                    Some(Kind::Struct(fields)) => Known::Fields(fields),
                    _ => break,
                },
            };
        }
        Ok(Place { known, depth: self.depth.checked_sub(1).ok_or("it is nested too deeply")?, ..self })
    }

    fn kind(self, known: Known<'s>) -> Option<&'s Kind> {
        let Known::Form(Form::Type(id)) = known else { return None };
        Some(&self.types.get(*id as usize)?.kind)
    }

    fn member(self, name: &str) -> Result<Self, String> {
        let known = match (self.known, self.kind(self.known)) {
            (Known::Form(Form::Map(_, value)), _) => Some(Known::Form(value)),
            (Known::Fields(fields), _) => fields.iter().find(|it| it.name == name).map(|it| Known::Form(&it.form)),
            (_, Some(Kind::Enum(all))) => all.iter().find(|it| it.name == name).map(|it| Known::Fields(&it.fields)),
            _ => None,
        };
        self.inner(known.unwrap_or(Known::Nothing))
    }

    fn element(self, position: usize) -> Result<Self, String> {
        let form = match self.known {
            Known::Form(Form::Seq(element) | Form::Array(_, element)) => Some(&**element),
            Known::Form(Form::Tuple(forms)) => forms.get(position),
            Known::Fields(fields) => fields.get(position).map(|field| &field.form),
            _ => None,
        };
        self.inner(form.map_or(Known::Nothing, Known::Form))
    }

    fn is_wide_integer(self) -> bool {
        matches!(self.known, Known::Form(Form::Leaf(name)) if ["i64", "u64", "i128", "u128"].contains(&name.as_str()))
    }
}

/// Returns the absolute value of an integer in decimal digits.
fn magnitude(text: &str) -> Option<u128> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    digits.parse().ok().filter(|magnitude: &u128| magnitude.to_string() == digits)
}

pub(super) fn read(shape: &Shape, text: &[u8]) -> Result<Value, String> {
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

pub(super) fn write(shape: &Shape, json: &Value) -> Result<String, String> {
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
