//! Writes values in bincode from JSON. It accepts what a read shows, and the forms in which serde_json writes the same types.

use std::collections::HashSet;

use serde::Serialize;
use serde_json::Value;

use super::omissions::Omissions;
use super::parse::{Result, WrongValue, bytes, expected, float, integer, no_such_field};
use super::shape::{DEPTH_MAX, Integer, JsonShape, Merged, MergedKind, Node, Object, Variant};
use crate::schema::codec::{self, embedded};
use crate::schema::merge::{Counter, Text};
use crate::schema::shape::{AddressType, Meaning};

pub(super) struct Writer<'w> {
    shape: &'w JsonShape,
    out: Vec<u8>,
    /// How many more levels may be nested.
    depth: u32,
    /// `None` if no field may be left to its default.
    omissions: Option<Omissions<'w>>,
}

impl<'w> Writer<'w> {
    /// Appends to `out`.
    pub(super) fn new(shape: &'w JsonShape, out: Vec<u8>) -> Self {
        Writer { shape, out, depth: DEPTH_MAX, omissions: None }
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

    pub(super) fn write(&mut self, node: &'w Node, json: &Value) -> Result {
        self.depth = self.depth.checked_sub(1).ok_or_else(|| WrongValue::new("the value is nested too deeply"))?;
        self.write_at_this_level(node, json)?;
        self.depth += 1;
        Ok(())
    }

    fn write_at_this_level(&mut self, node: &'w Node, json: &Value) -> Result {
        match node {
            Node::Null if json.is_null() => Ok(()),
            Node::Null => Err(expected("`null`", json)),
            Node::Bool => self.encode(&json.as_bool().ok_or_else(|| expected("`true` or `false`", json))?),
            Node::Integer(integer) => self.integer(*integer, json),
            Node::Float { bits, .. } => self.float(*bits, json),
            Node::Char => {
                let character = json.as_str().and_then(|text| text.parse::<char>().ok());
                self.encode(&character.ok_or_else(|| expected("a string with one character", json))?)
            }
            Node::Text => self.encode(json.as_str().ok_or_else(|| expected("a string", json))?),
            Node::Bytes { length, .. } => self.bytes(*length, json),
            Node::Option { .. } if json.is_null() => self.encode(&0_u8),
            Node::Option { some, is_wrapped } => {
                let wrapper = json.as_object().filter(|members| *is_wrapped && members.len() == 1);
                self.encode(&1_u8)?;
                self.write(some, wrapper.and_then(|members| members.get("some")).unwrap_or(json))
            }
            Node::List(element) => {
                let elements = json.as_array().ok_or_else(|| expected("an array", json))?;
                self.encode(&elements.len())?;
                self.elements(std::iter::repeat(&**element), elements)
            }
            Node::Array(length, element) => self.elements(std::iter::repeat(&**element), exactly(*length, json)?),
            Node::Tuple(elements) => self.elements(elements.iter(), exactly(elements.len() as u64, json)?),
            Node::Map { key, value, .. } => self.map(key, value, json),
            Node::Named(id) => self.write_at_this_level(&self.shape.types[id].node, json),
            Node::Newtype(inner) => self.write(inner, json),
            Node::Object(object) => self.object(object, json),
            Node::Enum(variants) => self.variant(variants, json),
            // Merged fields are stored elsewhere. Here, each has its default value, whose parts are all zero or empty.
            Node::Merged(merged) => (0..=merged.changes.len()).try_for_each(|_| self.encode(&0_u8)),
            Node::Meant { meaning: Meaning::Address(address), stored, .. } => self.address(*address, stored, json),
            Node::Meant { stored, .. } => self.write_at_this_level(stored, json),
            Node::Any => self.encode(&(embedded::MARK, json.to_string())),
            Node::Untraced => {
                Err(WrongValue::new("this type has its own `Deserialize`, so only the program itself can write it"))
            }
        }
    }

    fn elements(&mut self, nodes: impl Iterator<Item = &'w Node>, elements: &[Value]) -> Result {
        for (position, (node, element)) in nodes.zip(elements).enumerate() {
            self.write(node, element).map_err(|error| error.within(position))?;
        }
        Ok(())
    }

    fn map(&mut self, key: &'w Node, value: &'w Node, json: &Value) -> Result {
        match json {
            Value::Object(entries) => {
                self.encode(&entries.len())?;
                let mut keys = HashSet::new();
                for (name, entry) in entries {
                    let start = self.out.len();
                    self.map_key(key, name).map_err(|error| error.within(name))?;
                    if !keys.insert(self.out[start..].to_vec()) {
                        return Err(WrongValue::new("the map has this key in two spellings").within(name));
                    }
                    self.write(value, entry).map_err(|error| error.within(name))?;
                }
                Ok(())
            }
            Value::Array(entries) => {
                self.encode(&entries.len())?;
                for (position, entry) in entries.iter().enumerate() {
                    let written = exactly(2, entry).and_then(|pair| self.elements([key, value].into_iter(), pair));
                    written.map_err(|error| error.within(position))?;
                }
                Ok(())
            }
            _ => Err(expected("an object, or an array of pairs", json)),
        }
    }

    pub(super) fn map_key(&mut self, key: &'w Node, name: &str) -> Result {
        // serde_json writes the keys `true` and `0.5` as strings.
        let unquoted = matches!(key, Node::Bool | Node::Float { .. }).then(|| name.parse().ok()).flatten();
        self.write(key, &unquoted.unwrap_or_else(|| name.into()))
    }

    fn variant(&mut self, variants: &'w [Variant], json: &Value) -> Result {
        let (name, contents) = match json {
            Value::String(name) => (name, &Value::Null),
            Value::Object(entries) if entries.len() == 1 => entries.iter().next().expect("there is one"),
            _ => return Err(expected("the name of a variant, or an object with it", json)),
        };
        let Some(index) = variants.iter().position(|variant| variant.name == *name) else {
            let names: Vec<&str> = variants.iter().map(|variant| variant.name.as_str()).collect();
            return Err(expected(&format!("one of the variants {}", names.join(", ")), json));
        };

        self.encode(&(index as u32))?;
        let is_empty = contents.as_object().is_some_and(serde_json::Map::is_empty)
            || contents.as_array().is_some_and(Vec::is_empty);
        match &variants[index].contents {
            // serde_json writes `Name {}` and `Name()` like this.
            None if is_empty => Ok(()),
            node => self.write_at_this_level(node.as_ref().unwrap_or(&Node::Null), contents),
        }
        .map_err(|error| error.within(name))
    }

    fn object(&mut self, object: &'w Object, json: &Value) -> Result {
        let entries = json.as_object().ok_or_else(|| expected("an object", json))?;
        if let Some(unknown) = entries.keys().find(|name| object.member(name).is_none()) {
            return Err(no_such_field(Some(object)).within(unknown));
        }

        for member in &object.members {
            let value = entries.get(&member.name);
            let is_absent = value.is_none() && !matches!(member.node, Node::Merged(_));
            if self.omissions.as_mut().is_some_and(|omissions| omissions.omits(object, member, is_absent)) {
                continue;
            }
            if is_absent && !matches!(member.node, Node::Option { .. }) {
                return Err(WrongValue::new("this field is missing").within(&member.name));
            }
            self.write(&member.node, value.unwrap_or(&Value::Null)).map_err(|error| error.within(&member.name))?;
        }
        Ok(())
    }

    /// Writes a merged field that changes from `before` to `json`. Without `json`, nothing changes.
    pub(super) fn write_merged(&mut self, merged: &'w Merged, json: Option<&Value>, before: Option<&Value>) -> Result {
        let json = json.or(before).unwrap_or(&Value::Null);
        let before = before.unwrap_or(&Value::Null);
        match merged.kind {
            MergedKind::Counter => {
                let number = |json: &Value| if json.is_null() { Ok(0) } else { integer::<i64>(json) };
                let (before, value) = (number(before)?, number(json)?);
                value.checked_sub(before).ok_or_else(|| expected("a change that fits an `i64`", json))?;
                self.encode(&Counter::changed(before, value))
            }
            MergedKind::Text => {
                let text = |json: &'_ Value| match json {
                    Value::Null => Ok(String::new()),
                    Value::String(text) => Ok(text.clone()),
                    _ => Err(expected("a string", json)),
                };
                match (text(before)?, text(json)?) {
                    (before, text) if before == text => self.encode(&Text::unchanged(text)),
                    (before, text) if before.is_empty() => self.encode(&Text::from(text)),
                    _ => Err(WrongValue::new(
                        "a `Text` changes only by position: edit it in an editor, or with `append` or `replace` in a patch",
                    )),
                }
            }
            MergedKind::Set => self.set(&merged.value, json, before),
        }
    }

    /// Writes the elements, and then each change with whether it is an insertion.
    fn set(&mut self, elements: &'w Node, json: &Value, before: &Value) -> Result {
        let after = self.set_elements(elements, json)?;
        let before = self.set_elements(elements, before)?;
        self.encode(&after.len())?;
        self.out.extend(after.concat());

        // An element can have several spellings in JSON, so the bytes are compared.
        let difference = |all: &[Vec<u8>], without: &[Vec<u8>], is_inserted: bool| {
            let without: HashSet<_> = without.iter().collect();
            let changed = all.iter().filter(|element| !without.contains(element));
            changed.map(|element| [element, &[is_inserted.into()][..]].concat()).collect::<Vec<_>>()
        };
        let changes = [difference(&after, &before, true), difference(&before, &after, false)].concat();
        self.encode(&changes.len())?;
        self.out.extend(changes.concat());
        Ok(())
    }

    fn set_elements(&self, elements: &'w Node, json: &Value) -> Result<Vec<Vec<u8>>> {
        let encode = |node, (position, element)| {
            let mut writer = Writer::new(self.shape, Vec::new());
            writer.write(node, element).map_err(|error| error.within(position))?;
            Ok(writer.finish())
        };
        match (elements, json) {
            (_, Value::Null) => Ok(Vec::new()),
            // A `Set<u8>` is shown like all bytes.
            (Node::Bytes { .. }, _) => Ok(bytes(json)?.into_iter().map(|byte| vec![byte]).collect()),
            (Node::List(node), Value::Array(all)) => all.iter().enumerate().map(|it| encode(node, it)).collect(),
            _ => Err(expected("an array", json)),
        }
    }

    fn address(&mut self, address: AddressType, stored: &'w Node, json: &Value) -> Result {
        if matches!(stored, Node::Text) {
            return self.write_at_this_level(stored, json);
        }
        if let Some(encoded) = json.as_str().and_then(|text| address.encode(text)) {
            self.out.extend(encoded);
            return Ok(());
        }
        let usual = || expected(&format!("an address such as \"{}\"", address.example()), json);
        self.write_at_this_level(stored, json).map_err(|_| usual())
    }

    fn bytes(&mut self, length: Option<u64>, json: &Value) -> Result {
        let bytes = bytes(json)?;
        match length {
            None => self.encode(&bytes),
            Some(length) if bytes.len() as u64 == length => {
                self.out.extend(bytes);
                Ok(())
            }
            Some(length) => Err(expected(&format!("{length} bytes in hex"), json)),
        }
    }

    fn integer(&mut self, Integer { is_signed, bits }: Integer, json: &Value) -> Result {
        match (is_signed, bits) {
            (true, 8) => self.encode(&integer::<i8>(json)?),
            (true, 16) => self.encode(&integer::<i16>(json)?),
            (true, 32) => self.encode(&integer::<i32>(json)?),
            (true, 64) => self.encode(&integer::<i64>(json)?),
            (true, _) => self.encode(&integer::<i128>(json)?),
            (false, 8) => self.encode(&integer::<u8>(json)?),
            (false, 16) => self.encode(&integer::<u16>(json)?),
            (false, 32) => self.encode(&integer::<u32>(json)?),
            (false, 64) => self.encode(&integer::<u64>(json)?),
            (false, _) => self.encode(&integer::<u128>(json)?),
        }
    }

    fn float(&mut self, bits: u32, json: &Value) -> Result {
        let number = float(json)?;
        match bits {
            32 if number.is_finite() && !(number as f32).is_finite() => {
                Err(expected("a number in the range of an `f32`", json))
            }
            32 => self.encode(&(number as f32)),
            _ => self.encode(&number),
        }
    }

    fn encode<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        codec::encode_into(&value, &mut self.out).map_err(|error| WrongValue::new(error.to_string()))
    }
}

fn exactly(length: u64, json: &Value) -> Result<&[Value]> {
    let elements = json.as_array().filter(|elements| elements.len() as u64 == length);
    elements.map(Vec::as_slice).ok_or_else(|| expected(&format!("an array with {length} elements"), json))
}
