//! Reads values in bincode into JSON.

use data_encoding::HEXLOWER;
use serde::de::DeserializeOwned;
use serde_json::{Map, Number, Value};

use super::shape::{DEPTH_MAX, Integer, JsonShape, Node, SAFE_INTEGER_MAX, Variant};
use crate::schema::codec::{self, embedded};
use crate::schema::shape::Meaning;

pub(super) struct Reader<'r> {
    shape: &'r JsonShape,
    /// The rest of the input.
    input: &'r [u8],
    /// How many more levels may be nested.
    depth: u32,
    /// How many more values may follow. Some take no bytes, so the input alone is no limit.
    values: usize,
}

impl<'r> Reader<'r> {
    pub(super) fn new(shape: &'r JsonShape, input: &'r [u8]) -> Self {
        Reader { shape, input, depth: DEPTH_MAX, values: 1_024 + 2 * input.len() }
    }

    /// Reads values that must take all of the input, and returns the first one.
    pub(super) fn read_all(mut self, first: &Node, others: &[Node]) -> Result<Value, String> {
        let value = self.first_of(first, others)?;
        if self.input.is_empty() { Ok(value) } else { Err(format!("{} bytes are left over", self.input.len())) }
    }

    fn first_of(&mut self, first: &Node, others: &[Node]) -> Result<Value, String> {
        let value = self.read(first)?;
        others.iter().try_for_each(|other| self.read(other).map(drop))?;
        Ok(value)
    }

    fn read(&mut self, node: &Node) -> Result<Value, String> {
        self.values = self.values.checked_sub(1).ok_or("it has too many values")?;
        self.depth = self.depth.checked_sub(1).ok_or("it is nested too deeply")?;
        let value = self.read_at_this_level(node)?;
        self.depth += 1;
        Ok(value)
    }

    fn read_at_this_level(&mut self, node: &Node) -> Result<Value, String> {
        Ok(match node {
            Node::Null => Value::Null,
            Node::Bool => self.decode::<bool>()?.into(),
            Node::Integer(integer) => self.integer(*integer)?,
            // The shortest decimal number that leads back to the same value.
            Node::Float { bits: 32, .. } => float(self.decode::<f32>()?.to_string()),
            Node::Float { .. } => float(self.decode::<f64>()?.to_string()),
            Node::Char => self.decode::<char>()?.to_string().into(),
            Node::Text => self.decode::<String>()?.into(),
            Node::Bytes { length, .. } => self.bytes(*length)?.into(),
            Node::Option { some, is_wrapped } => match self.decode::<u8>()? {
                0 => Value::Null,
                1 if *is_wrapped => entry("some", self.read(some)?),
                1 => self.read(some)?,
                _ => return Err("an option is neither `None` nor `Some`".to_owned()),
            },
            Node::List(element) => {
                let length = self.length()?;
                self.elements(length, element)?
            }
            Node::Array(length, element) => self.elements(*length, element)?,
            Node::Tuple(elements) => elements.iter().map(|element| self.read(element)).collect::<Result<_, _>>()?,
            Node::Map { key, value, is_object } => self.map(key, value, *is_object)?,
            Node::Named(id) => self.read_at_this_level(&self.shape.types[id].node)?,
            Node::Newtype(inner) => self.read(inner)?,
            Node::Object(object) => {
                let members = object.members.iter().map(|it| Ok((it.name.clone(), self.read(&it.node)?)));
                Value::Object(members.collect::<Result<_, String>>()?)
            }
            Node::Enum(variants) => self.variant(variants)?,
            Node::Merged(merged) => self.first_of(&merged.value, &merged.changes)?,
            Node::Meant { meaning, stored, is_text } => match (meaning, &**stored) {
                (Meaning::Uuid, Node::Bytes { length, .. }) if *is_text => with_dashes(self.bytes(*length)?).into(),
                (Meaning::Address(address), stored) if *is_text && !matches!(stored, Node::Text) => {
                    address.read(&mut self.input)?.into()
                }
                (_, stored) => self.read_at_this_level(stored)?,
            },
            Node::Any => match self.decode::<(u8, String)>()? {
                (embedded::MARK, text) => serde_json::from_str(&text).map_err(|error| error.to_string())?,
                _ => return Err("it is damaged".to_owned()),
            },
            Node::Untraced => {
                return Err("a type has its own `Deserialize`, which only the program itself can use".to_owned());
            }
        })
    }

    fn variant(&mut self, variants: &[Variant]) -> Result<Value, String> {
        let variant = variants.get(self.decode::<u32>()? as usize).ok_or("an enum has an unknown variant")?;
        Ok(match &variant.contents {
            Some(contents) => entry(&variant.name, self.read_at_this_level(contents)?),
            None => variant.name.as_str().into(),
        })
    }

    fn bytes(&mut self, length: Option<u64>) -> Result<String, String> {
        let length = length.map_or_else(|| self.length(), Ok)?;
        let bytes = usize::try_from(length).ok().and_then(|length| self.input.split_off(..length));
        Ok(HEXLOWER.encode(bytes.ok_or("it ends too early")?))
    }

    fn elements(&mut self, length: u64, element: &Node) -> Result<Value, String> {
        // Without `collect`, which would reserve memory for the claimed length.
        let mut elements = Vec::new();
        for _ in 0..length {
            elements.push(self.read(element)?);
        }
        Ok(elements.into())
    }

    fn map(&mut self, key: &Node, value: &Node, is_object: bool) -> Result<Value, String> {
        let mut entries = Vec::new();
        for _ in 0..self.length()? {
            entries.push((self.read(key)?, self.read(value)?));
        }
        if !is_object {
            return Ok(entries.into_iter().map(|(key, value)| Value::Array(vec![key, value])).collect());
        }

        let count = entries.len();
        let name = |key| if let Value::String(text) = key { text } else { key.to_string() };
        let object: Map<_, _> = entries.into_iter().map(|(key, value)| (name(key), value)).collect();
        if object.len() == count { Ok(Value::Object(object)) } else { Err("a map has the same key twice".to_owned()) }
    }

    fn length(&mut self) -> Result<u64, String> {
        let length = self.decode::<u64>()?;
        if length <= self.values as u64 { Ok(length) } else { Err("it is damaged".to_owned()) }
    }

    fn integer(&mut self, Integer { is_signed, bits }: Integer) -> Result<Value, String> {
        Ok(match (is_signed, bits) {
            (true, 8) => self.decode::<i8>()?.into(),
            (true, 16) => self.decode::<i16>()?.into(),
            (true, 32) => self.decode::<i32>()?.into(),
            (true, 64) => integer(self.decode::<i64>()?),
            (true, _) => integer(self.decode::<i128>()?),
            (false, 8) => self.decode::<u8>()?.into(),
            (false, 16) => self.decode::<u16>()?.into(),
            (false, 32) => self.decode::<u32>()?.into(),
            (false, 64) => integer(self.decode::<u64>()?),
            (false, _) => {
                let value = self.decode::<u128>()?;
                i128::try_from(value).map_or_else(|_| value.to_string().into(), integer)
            }
        })
    }

    fn decode<T: DeserializeOwned>(&mut self) -> Result<T, String> {
        codec::decode_from(&mut self.input).map_err(|error| error.to_string())
    }
}

/// Turns 16 bytes in hex into the usual text of a UUID.
fn with_dashes(hex: String) -> String {
    if hex.len() == 32 { [0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &hex[group]).join("-") } else { hex }
}

fn entry(name: &str, value: Value) -> Value {
    Value::Object(Map::from_iter([(name.to_owned(), value)]))
}

/// Returns an integer. JavaScript represents only some of the large ones.
pub(super) fn integer(value: impl Into<i128>) -> Value {
    let value = value.into();
    match i64::try_from(value) {
        Ok(small) if value.unsigned_abs() <= SAFE_INTEGER_MAX => small.into(),
        _ => value.to_string().into(),
    }
}

/// JSON has no infinity, and no number that is not one.
fn float(text: String) -> Value {
    text.parse().ok().and_then(Number::from_f64).map_or(Value::String(text), Value::Number)
}
