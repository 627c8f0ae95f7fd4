//! Reads stored values into JSON.

use data_encoding::HEXLOWER;
use serde::de::DeserializeOwned;
use serde_json::{Map, Number, Value};

use super::layout::{DEPTH_MAX, Layout, SAFE_INTEGER_MAX, is_name, is_nullable, merged_type};
use crate::schema::codec;
use crate::schema::shape::{Field, Form, Kind, TypeShape};

pub(super) struct Reader<'r> {
    types: &'r [TypeShape],
    /// The rest of the input.
    input: &'r [u8],
    /// How many more levels may be nested.
    depth: u32,
    /// How many more values may follow. Some take no bytes, so the input alone is no limit.
    values: usize,
}

impl<'r> Reader<'r> {
    pub(super) fn new(types: &'r [TypeShape], input: &'r [u8]) -> Self {
        Reader { types, input, depth: DEPTH_MAX, values: 1_024 + 2 * input.len() }
    }

    /// Reads a value that must take all of the input.
    pub(super) fn read_all(mut self, form: &Form) -> Result<Value, String> {
        let value = self.read(form)?;
        if self.input.is_empty() { Ok(value) } else { Err(format!("{} bytes are left over", self.input.len())) }
    }

    fn read(&mut self, form: &Form) -> Result<Value, String> {
        self.values = self.values.checked_sub(1).ok_or("it has too many values")?;
        self.depth = self.depth.checked_sub(1).ok_or("it is nested too deeply")?;
        let value = match form {
            Form::Leaf(name) => self.leaf(name)?,
            Form::Option(inner) => match self.decode::<u8>()? {
                0 => Value::Null,
                1 if is_nullable(self.types, inner) => entry("some", self.read(inner)?),
                1 => self.read(inner)?,
                _ => return Err("an option is neither `None` nor `Some`".to_owned()),
            },
            Form::Seq(inner) => {
                let length = self.length()?;
                self.elements(length, inner)?
            }
            Form::Array(length, inner) => self.elements(usize::try_from(*length).unwrap_or(usize::MAX), inner)?,
            Form::Map(key, value) => self.map(key, value)?,
            Form::Tuple(forms) => forms.iter().map(|form| self.read(form)).collect::<Result<_, _>>()?,
            Form::Type(id) => match self.types.get(*id as usize) {
                Some(known) => self.read_type(known, form)?,
                None => return Err("its description lacks a type".to_owned()),
            },
            Form::OneOf(_) | Form::Unseen => {
                return Err("a type has its own `Deserialize`, which only the program itself can use".to_owned());
            }
        };
        self.depth += 1;
        Ok(value)
    }

    fn read_type(&mut self, known: &TypeShape, form: &Form) -> Result<Value, String> {
        match &known.kind {
            Kind::Struct(fields) => {
                let Some((_, parts)) = merged_type(self.types, form) else { return self.fields(fields) };
                // The first part is the value, and the others are the changes since it was read.
                let mut values = parts.iter().map(|part| self.read(&part.form)).collect::<Result<Vec<_>, _>>()?;
                if values.is_empty() { Ok(Value::Null) } else { Ok(values.swap_remove(0)) }
            }
            Kind::Enum(variants) => {
                let variant = variants.get(self.decode::<u32>()? as usize).ok_or("an enum has an unknown variant")?;
                if variant.fields.is_empty() {
                    return Ok(variant.name.as_str().into());
                }
                Ok(entry(&variant.name, self.fields(&variant.fields)?))
            }
        }
    }

    fn fields(&mut self, fields: &[Field]) -> Result<Value, String> {
        match (Layout::of(fields), fields) {
            (Layout::Inner, [field, ..]) => self.read(&field.form),
            (Layout::Array, _) => fields.iter().map(|field| self.read(&field.form)).collect(),
            _ => {
                let fields = fields.iter().map(|field| Ok((field.name.clone(), self.read(&field.form)?)));
                Ok(Value::Object(fields.collect::<Result<_, String>>()?))
            }
        }
    }

    /// Reads the elements of a sequence or an array.
    fn elements(&mut self, length: usize, form: &Form) -> Result<Value, String> {
        if matches!(form, Form::Leaf(name) if name == "u8") {
            let (bytes, rest) = self.input.split_at_checked(length).ok_or("it ends too early")?;
            self.input = rest;
            return Ok(HEXLOWER.encode(bytes).into());
        }
        // Without `collect`, which would reserve memory for the claimed length.
        let mut elements = Vec::new();
        for _ in 0..length {
            elements.push(self.read(form)?);
        }
        Ok(elements.into())
    }

    fn map(&mut self, key: &Form, value: &Form) -> Result<Value, String> {
        let mut entries = Vec::new();
        for _ in 0..self.length()? {
            entries.push((self.read(key)?, self.read(value)?));
        }
        if !is_name(self.types, key) {
            return Ok(entries.into_iter().map(|(key, value)| Value::Array(vec![key, value])).collect());
        }
        let count = entries.len();
        let name = |key| if let Value::String(text) = key { text } else { key.to_string() };
        let object: Map<_, _> = entries.into_iter().map(|(key, value)| (name(key), value)).collect();
        if object.len() == count { Ok(Value::Object(object)) } else { Err("a map has the same key twice".to_owned()) }
    }

    fn length(&mut self) -> Result<usize, String> {
        let length = self.decode::<u64>()?;
        usize::try_from(length).ok().filter(|length| *length <= self.values).ok_or_else(|| "it is damaged".to_owned())
    }

    fn leaf(&mut self, name: &str) -> Result<Value, String> {
        Ok(match name {
            "bool" => self.decode::<bool>()?.into(),
            "i8" => self.decode::<i8>()?.into(),
            "i16" => self.decode::<i16>()?.into(),
            "i32" => self.decode::<i32>()?.into(),
            "i64" => integer(self.decode::<i64>()?),
            "i128" => integer(self.decode::<i128>()?),
            "u8" => self.decode::<u8>()?.into(),
            "u16" => self.decode::<u16>()?.into(),
            "u32" => self.decode::<u32>()?.into(),
            "u64" => integer(self.decode::<u64>()?),
            "u128" => {
                let value = self.decode::<u128>()?;
                i128::try_from(value).map_or_else(|_| value.to_string().into(), integer)
            }
            // The shortest decimal number that leads back to the same value.
            "f32" => float(self.decode::<f32>()?.to_string()),
            "f64" => float(self.decode::<f64>()?.to_string()),
            "char" => self.decode::<char>()?.to_string().into(),
            "string" => self.decode::<String>()?.into(),
            "bytes" => {
                let length = self.length()?;
                self.elements(length, &Form::Leaf("u8".to_owned()))?
            }
            "unit" => Value::Null,
            _ => return Err(format!("its description has the unknown type `{name}`")),
        })
    }

    fn decode<T: DeserializeOwned>(&mut self) -> Result<T, String> {
        codec::decode_from(&mut self.input).map_err(|error| error.to_string())
    }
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
