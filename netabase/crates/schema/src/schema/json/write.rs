//! Writes values from JSON, in the format of stored values.

use std::collections::HashSet;
use std::fmt::{self, Display};

use data_encoding::HEXLOWER_PERMISSIVE;
use serde::Serialize;
use serde_json::Value;

use super::layout::{DEPTH_MAX, Layout, is_nullable, merged_type};
use super::omissions::{Omissions, Owner};
use crate::schema::codec;
use crate::schema::merge::{self, Counter, Text};
use crate::schema::shape::{Field, Form, Kind, TypeShape, Variant};

/// A value that does not fit its type.
#[derive(Debug)]
pub(super) struct WrongValue {
    /// The fields and positions that lead to the value, the last one first.
    path: Vec<String>,
    reason: String,
}

impl WrongValue {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        WrongValue { path: Vec::new(), reason: reason.into() }
    }

    /// Returns the error of the value that contains this one.
    pub(super) fn within(mut self, part: impl Display) -> Self {
        self.path.push(shortened(&part.to_string()));
        self
    }
}

impl Display for WrongValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            let path: Vec<&str> = self.path.iter().rev().map(String::as_str).collect();
            write!(f, "`{}`: ", path.join("."))?;
        }
        f.write_str(&self.reason)
    }
}

impl From<WrongValue> for String {
    fn from(error: WrongValue) -> Self {
        error.to_string()
    }
}

type Result<T = ()> = std::result::Result<T, WrongValue>;

pub(super) struct Writer<'w> {
    types: &'w [TypeShape],
    out: Vec<u8>,
    /// How many more levels may be nested.
    depth: u32,
    /// `None` if no field may be left to its default.
    omissions: Option<Omissions<'w>>,
}

impl<'w> Writer<'w> {
    /// Appends to `out`.
    pub(super) fn new(types: &'w [TypeShape], out: Vec<u8>) -> Self {
        Writer { types, out, depth: DEPTH_MAX, omissions: None }
    }

    /// Lets the value omit the fields that its JSON lacks.
    pub(super) fn with_omissions(self, omissions: Option<Omissions<'w>>) -> Self {
        Writer { omissions, ..self }
    }

    pub(super) fn finish(self) -> Vec<u8> {
        match self.omissions {
            Some(omissions) => omissions.draft(self.out),
            None => self.out,
        }
    }

    pub(super) fn write(&mut self, form: &Form, json: &Value) -> Result {
        self.depth = self.depth.checked_sub(1).ok_or_else(|| WrongValue::new("the value is nested too deeply"))?;
        self.write_nested(form, json)?;
        self.depth += 1;
        Ok(())
    }

    fn write_nested(&mut self, form: &Form, json: &Value) -> Result {
        match form {
            Form::Leaf(name) => self.leaf(name, json),
            Form::Option(inner) => {
                let some = match json {
                    Value::Null => return self.encode(&0_u8),
                    _ if !is_nullable(self.types, inner) => json,
                    _ => json.get("some").ok_or_else(|| expected("`null`, or {\"some\": …}", json))?,
                };
                self.encode(&1_u8)?;
                self.write(inner, some)
            }
            Form::Seq(inner) => match bytes_of(inner, json)? {
                Some(bytes) => self.encode(&bytes),
                None => {
                    let elements = json.as_array().ok_or_else(|| expected("an array", json))?;
                    self.encode(&elements.len())?;
                    self.elements(elements.iter().map(|element| (&**inner, element)))
                }
            },
            Form::Array(length, inner) => match bytes_of(inner, json)? {
                Some(bytes) if bytes.len() as u64 == *length => {
                    self.out.extend(bytes);
                    Ok(())
                }
                Some(_) => Err(expected(&format!("{length} bytes in hex"), json)),
                None => {
                    let elements = json.as_array().filter(|elements| elements.len() as u64 == *length);
                    let elements =
                        elements.ok_or_else(|| expected(&format!("an array with {length} elements"), json))?;
                    self.elements(elements.iter().map(|element| (&**inner, element)))
                }
            },
            Form::Tuple(forms) => {
                let elements = json.as_array().filter(|elements| elements.len() == forms.len());
                let elements =
                    elements.ok_or_else(|| expected(&format!("an array with {} elements", forms.len()), json))?;
                self.elements(forms.iter().zip(elements))
            }
            Form::Map(key, value) => self.map(key, value, json),
            Form::Type(id) => {
                if let Some((_, parts)) = merged_type(self.types, form) {
                    // Merged fields are stored elsewhere. Here, each has its default value, whose parts are all zero or empty.
                    return parts.iter().try_for_each(|_| self.encode(&0_u8));
                }
                match self.types.get(*id as usize) {
                    Some(TypeShape { name, kind: Kind::Struct(fields) }) => self.fields((name, None), fields, json),
                    Some(TypeShape { name, kind: Kind::Enum(variants) }) => self.variant(name, variants, json),
                    None => Err(WrongValue::new("the description of the record lacks a type")),
                }
            }
            Form::OneOf(_) | Form::Unseen => {
                Err(WrongValue::new("this type has its own `Deserialize`, so only the program itself can write it"))
            }
        }
    }

    fn elements<'v>(&mut self, elements: impl Iterator<Item = (&'v Form, &'v Value)>) -> Result {
        for (position, (form, element)) in elements.enumerate() {
            self.write(form, element).map_err(|error| error.within(position))?;
        }
        Ok(())
    }

    fn map(&mut self, key: &Form, value: &Form, json: &Value) -> Result {
        match json {
            Value::Object(entries) => {
                self.encode(&entries.len())?;
                for (name, entry) in entries {
                    self.write(key, &name.as_str().into()).map_err(|error| error.within(name))?;
                    self.write(value, entry).map_err(|error| error.within(name))?;
                }
                Ok(())
            }
            Value::Array(entries) => {
                self.encode(&entries.len())?;
                let pair = Form::Tuple(vec![key.clone(), value.clone()]);
                self.elements(entries.iter().map(|entry| (&pair, entry)))
            }
            _ => Err(expected("an object, or an array of pairs", json)),
        }
    }

    fn variant(&mut self, owner: &'w str, variants: &'w [Variant], json: &Value) -> Result {
        let (name, fields) = match json {
            Value::String(name) => (name, &Value::Null),
            Value::Object(entries) if entries.len() == 1 => entries.iter().next().expect("there is one"),
            _ => return Err(expected("the name of a variant, or an object with it", json)),
        };
        let Some(index) = variants.iter().position(|variant| variant.name == *name) else {
            let names: Vec<&str> = variants.iter().map(|variant| variant.name.as_str()).collect();
            return Err(expected(&format!("one of the variants {}", names.join(", ")), json));
        };
        self.encode(&(index as u32))?;
        match &variants[index].fields[..] {
            [] => Ok(()),
            known => {
                self.fields((owner, Some(&variants[index].name)), known, fields).map_err(|error| error.within(name))
            }
        }
    }

    fn fields(&mut self, owner: Owner<'w>, fields: &'w [Field], json: &Value) -> Result {
        match (Layout::of(fields), fields) {
            (Layout::Inner, [field, ..]) => self.write(&field.form, json),
            (Layout::Array, _) => {
                let elements = json.as_array().filter(|elements| elements.len() == fields.len());
                let elements =
                    elements.ok_or_else(|| expected(&format!("an array with {} elements", fields.len()), json))?;
                self.elements(fields.iter().map(|field| &field.form).zip(elements))
            }
            _ => {
                let entries = json.as_object().ok_or_else(|| expected("an object", json))?;
                if let Some(unknown) = entries.keys().find(|name| fields.iter().all(|field| field.name != **name)) {
                    let names: Vec<&str> = fields.iter().map(|field| field.name.as_str()).collect();
                    let reason = format!("there is no such field; the fields are {}", names.join(", "));
                    return Err(WrongValue::new(reason).within(unknown));
                }
                for field in fields {
                    let value = entries.get(&field.name);
                    let is_absent = value.is_none() && merged_type(self.types, &field.form).is_none();
                    if self.omissions.as_mut().is_some_and(|omissions| {
                        omissions.omits(owner, field, is_absent && !is_ambiguous(self.types, owner.0))
                    }) {
                        continue;
                    }
                    if is_absent && !matches!(field.form, Form::Option(_)) {
                        return Err(WrongValue::new("this field is missing").within(&field.name));
                    }
                    self.write(&field.form, value.unwrap_or(&Value::Null))
                        .map_err(|error| error.within(&field.name))?;
                }
                Ok(())
            }
        }
    }

    /// Writes a merged field that changes from `before` to `json`. Without `json`, nothing changes.
    pub(super) fn write_merged(&mut self, form: &Form, json: Option<&Value>, before: Option<&Value>) -> Result {
        let null = Value::Null;
        let json = json.or(before).unwrap_or(&null);
        let before = before.unwrap_or(&null);
        match merged_type(self.types, form) {
            Some((merge::COUNTER, _)) => {
                let number = |json| if json == &null { Ok(0) } else { integer::<i64>(json) };
                let (before, after) = (number(before)?, number(json)?);
                self.encode(&Counter::changed(before, after))
            }
            Some((merge::TEXT, _)) => {
                let text = |json: &'_ Value| match json {
                    Value::Null => Ok(String::new()),
                    Value::String(text) => Ok(text.clone()),
                    _ => Err(expected("a string", json)),
                };
                let mut changed = Text::unchanged(text(before)?);
                changed.set(&text(json)?);
                self.encode(&changed)
            }
            Some((_, [elements, changes])) => {
                let list = |json: &Value| match json {
                    Value::Null => Ok(Vec::new()),
                    Value::Array(elements) => Ok(elements.clone()),
                    // A `Set<u8>` is shown like all bytes.
                    Value::String(_) if elements.form == Form::Seq(Form::Leaf("u8".into()).into()) => {
                        Ok(from_hex(json)?.into_iter().map(Value::from).collect())
                    }
                    _ => Err(expected("an array", json)),
                };
                let (before, after) = (list(before)?, list(json)?);
                let difference = |all: &[Value], without: &[Value], is_inserted: bool| {
                    let without: HashSet<&Value> = without.iter().collect();
                    let elements = all.iter().filter(|element| !without.contains(element)).cloned();
                    elements.map(|element| Value::Array(vec![element, is_inserted.into()])).collect::<Vec<_>>()
                };
                let changed = [difference(&after, &before, true), difference(&before, &after, false)].concat();
                self.write(&elements.form, &after.into())?;
                self.write(&changes.form, &changed.into())
            }
            _ => Err(WrongValue::new("the description of the record is invalid")),
        }
    }

    fn leaf(&mut self, name: &str, json: &Value) -> Result {
        match name {
            "bool" => self.encode(&json.as_bool().ok_or_else(|| expected("`true` or `false`", json))?),
            "i8" => self.encode(&integer::<i8>(json)?),
            "i16" => self.encode(&integer::<i16>(json)?),
            "i32" => self.encode(&integer::<i32>(json)?),
            "i64" => self.encode(&integer::<i64>(json)?),
            "i128" => self.encode(&integer::<i128>(json)?),
            "u8" => self.encode(&integer::<u8>(json)?),
            "u16" => self.encode(&integer::<u16>(json)?),
            "u32" => self.encode(&integer::<u32>(json)?),
            "u64" => self.encode(&integer::<u64>(json)?),
            "u128" => self.encode(&integer::<u128>(json)?),
            "f32" => {
                let number = float(json)?;
                if number.is_finite() && !(number as f32).is_finite() {
                    return Err(expected("a number in the range of an `f32`", json));
                }
                self.encode(&(number as f32))
            }
            "f64" => self.encode(&float(json)?),
            "char" => {
                let character = json.as_str().and_then(|text| text.parse::<char>().ok());
                self.encode(&character.ok_or_else(|| expected("a string with one character", json))?)
            }
            "string" => self.encode(json.as_str().ok_or_else(|| expected("a string", json))?),
            "bytes" => self.encode(&from_hex(json)?),
            "unit" if json.is_null() => Ok(()),
            "unit" => Err(expected("`null`", json)),
            _ => Err(WrongValue::new(format!("the description of the record has the unknown type `{name}`"))),
        }
    }

    fn encode<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        codec::encode_into(&value, &mut self.out).map_err(|error| WrongValue::new(error.to_string()))
    }
}

/// Returns an integer, which is a string if JavaScript cannot represent it.
pub(super) fn integer<T: std::str::FromStr + IntegerRange>(json: &Value) -> Result<T> {
    let parsed = match json {
        Value::Number(number) => number.to_string().parse().ok(),
        Value::String(text) => text.parse().ok(),
        _ => None,
    };
    parsed.ok_or_else(|| expected(&format!("an integer from {} to {}", T::MIN, T::MAX), json))
}

/// The range of an integer type, for error messages.
pub(super) trait IntegerRange: Display + Sized {
    const MIN: Self;
    const MAX: Self;
}

macro_rules! integer_ranges {
    ($($type:ident)*) => { $(
        impl IntegerRange for $type {
            const MIN: Self = $type::MIN;
            const MAX: Self = $type::MAX;
        }
    )* };
}
integer_ranges! { i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 }

fn float(json: &Value) -> Result<f64> {
    let special = || json.as_str().filter(|text| ["NaN", "inf", "-inf"].contains(text))?.parse().ok();
    json.as_f64().or_else(special).ok_or_else(|| expected("a number", json))
}

/// Returns the bytes of a sequence of `u8`, if the JSON is a string.
fn bytes_of(inner: &Form, json: &Value) -> Result<Option<Vec<u8>>> {
    let is_bytes = matches!(inner, Form::Leaf(name) if name == "u8");
    if is_bytes && json.is_string() { from_hex(json).map(Some) } else { Ok(None) }
}

/// Returns bytes in hex. Dashes are skipped, so that a UUID can be written as usual.
pub(super) fn from_hex(json: &Value) -> Result<Vec<u8>> {
    let digits = json.as_str().map(|text| text.replace('-', ""));
    let bytes = digits.and_then(|digits| HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok());
    bytes.ok_or_else(|| expected("bytes as a string in hex", json))
}

pub(super) fn expected(what: &str, json: &Value) -> WrongValue {
    WrongValue::new(format!("expected {what}, and not {}", shortened(&json.to_string())))
}

fn shortened(text: &str) -> String {
    const SHOWN_MAX: usize = 60;
    text.char_indices().nth(SHOWN_MAX).map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// Whether types with different members have this name. A draft could not say which of them omits a field.
fn is_ambiguous(types: &[TypeShape], name: &str) -> bool {
    let namesakes = types.iter().filter(|known| known.name == name);
    let mut members =
        namesakes.map(|known| known.kind.fields().into_iter().map(|(variant, field)| (variant, &field.name)));
    members.next().is_some_and(|first| members.any(|other| !other.eq(first.clone())))
}
