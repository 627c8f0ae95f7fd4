//! Keys as JSON: each field as the record shows it, and an array for several fields.
//!
//! The input can also have every other spelling of its type, so that a query stays valid when a record changes its format.

mod number;
mod spelled;
#[cfg(test)]
mod tests;
mod time;

use data_encoding::HEXLOWER;
use serde_json::{Value, json};

pub use self::time::instant_from_text;
use super::parse::{self, WrongValue, expected, from_hex, integer};
use super::read::integer as json_integer;
use crate::schema::key::spelling::is_same_word;
use crate::schema::key::{Key, KeyError, KeyForm, Spelling};

/// Returns the encoded key. An array may have fewer elements than the key has fields: it then selects all keys that begin with
/// them.
pub fn key_from_json(form: &KeyForm, json: &Value) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    encode(form, json, &mut out)?;
    Ok(out)
}

/// Returns the JSON of a key that a person has typed: a string needs no quotes. A whole key of a type with several spellings
/// gets that of the record.
pub fn key_from_text(form: &KeyForm, text: &str) -> Value {
    let key = |json: &Value| key_from_json(form, json).ok();
    let string = Value::from(text);
    let fits = |json: &Value| match json {
        // A wrong element of an array must cause an error about that element.
        Value::Array(_) if matches!(form, KeyForm::Tuple(_) | KeyForm::Fields(_)) => true,
        // The parser of JSON rounds a number with many digits.
        Value::Number(_) => key(json).is_some_and(|number| key(&string).is_none_or(|exact| exact == number)),
        _ => key(json).is_some(),
    };
    let json = serde_json::from_str(text).ok().filter(fits).unwrap_or(string);
    key(&json).filter(|_| form.bare() != *form).and_then(|key| key_to_json(form, &key).ok()).unwrap_or(json)
}

/// Returns the bytes with which all keys begin whose first field begins with this text.
pub fn text_prefix(form: &KeyForm, text: &str) -> Result<Vec<u8>, String> {
    // Only text accepts both. Their encodings differ where the shorter one ends.
    let both = key_from_json(form, &text.into()).ok().zip(key_from_json(form, &format!("{text}?").into()).ok());
    let (whole, longer) = both.ok_or("this field is not text: use `equals`, `from` or `below`")?;
    Ok(whole.into_iter().zip(longer).take_while(|(one, other)| one == other).map(|(byte, _)| byte).collect())
}

fn encode(form: &KeyForm, json: &Value, out: &mut Vec<u8>) -> Result<(), WrongValue> {
    match form {
        KeyForm::Unsigned(1) => integer::<u8>(json)?.encode(out),
        KeyForm::Unsigned(2) => integer::<u16>(json)?.encode(out),
        KeyForm::Unsigned(4) => integer::<u32>(json)?.encode(out),
        KeyForm::Unsigned(8) => integer::<u64>(json)?.encode(out),
        KeyForm::Unsigned(16) => integer::<u128>(json)?.encode(out),
        KeyForm::Signed(1) => integer::<i8>(json)?.encode(out),
        KeyForm::Signed(2) => integer::<i16>(json)?.encode(out),
        KeyForm::Signed(4) => integer::<i32>(json)?.encode(out),
        KeyForm::Signed(8) => integer::<i64>(json)?.encode(out),
        KeyForm::Signed(16) => integer::<i128>(json)?.encode(out),
        KeyForm::Unsigned(_) | KeyForm::Signed(_) => {
            return Err(WrongValue::new("the description of the key has an unknown integer type"));
        }
        KeyForm::Bool => json.as_bool().ok_or_else(|| expected("`true` or `false`", json))?.encode(out),
        KeyForm::Char => {
            let character = json.as_str().and_then(|text| text.parse::<char>().ok());
            character.ok_or_else(|| expected("a string with one character", json))?.encode(out);
        }
        KeyForm::Text => json.as_str().ok_or_else(|| expected("a string", json))?.to_owned().encode(out),
        KeyForm::Bytes => bytes(json)?.encode(out),
        KeyForm::Array(length) => {
            let bytes = bytes(json)?;
            if bytes.len() as u64 != *length {
                return Err(expected(&format!("{length} bytes in hex"), json));
            }
            out.extend(bytes);
        }
        KeyForm::Option(_) if json.is_null() => out.push(0),
        KeyForm::Option(inner) => {
            out.push(1);
            encode(inner, json, out)?;
        }
        KeyForm::Variants(names) => encode_variant(names, json, out).or_else(|error| {
            // The shape lacks serde's names of this enum, as in a record with `flatten`.
            let mut alike = names.iter().filter(|name| json.as_str().is_some_and(|text| is_same_word(name, text)));
            match (alike.next(), alike.next()) {
                (Some(name), None) => encode_variant(names, &name.as_str().into(), out),
                _ => Err(error),
            }
        })?,
        KeyForm::Spelled(spelling, inner) => spelled::encode(spelling, inner, json, out)?,
        KeyForm::Tuple(forms) => encode_fields(&forms.iter().collect::<Vec<_>>(), json, out)?,
        KeyForm::Fields(fields) => {
            // The value of the only field needs no array around it, even if it is an array itself.
            if let [(_, form)] = &fields[..]
                && let Ok(key) = key_from_json(form, json)
            {
                out.extend(key);
                return Ok(());
            }
            encode_fields(&fields.iter().map(|(_, form)| form).collect::<Vec<_>>(), json, out)?;
        }
    }
    Ok(())
}

/// Reads bytes in hex, or as an array of numbers.
fn bytes(json: &Value) -> Result<Vec<u8>, WrongValue> {
    // An array of strings can be the hex of a key's only field.
    let has_numbers = json.as_array().is_some_and(|numbers| numbers.iter().all(Value::is_number));
    if has_numbers { parse::bytes(json) } else { from_hex(json) }
}

fn encode_variant(names: &[String], json: &Value, out: &mut Vec<u8>) -> Result<(), WrongValue> {
    let position = names.iter().position(|name| json == name.as_str());
    let position = position.and_then(|position| u16::try_from(position).ok());
    position.ok_or_else(|| expected(&format!("one of {}", names.join(", ")), json))?.encode(out);
    Ok(())
}

fn encode_fields(forms: &[&KeyForm], json: &Value, out: &mut Vec<u8>) -> Result<(), WrongValue> {
    let single = std::slice::from_ref(json);
    let values = json.as_array().map_or(single, |values| values);
    if values.len() > forms.len() {
        return Err(expected(&format!("an array with up to {} elements", forms.len()), json));
    }
    for (position, (form, value)) in forms.iter().zip(values).enumerate() {
        encode(form, value, out).map_err(|error| error.within(position))?;
    }
    Ok(())
}

/// Returns an encoded key as JSON.
pub fn key_to_json(form: &KeyForm, mut key: &[u8]) -> Result<Value, KeyError> {
    let json = decode(form, &mut key)?;
    if key.is_empty() { Ok(json) } else { Err(KeyError::Trailing(key.len())) }
}

fn decode(form: &KeyForm, input: &mut &[u8]) -> Result<Value, KeyError> {
    Ok(match form {
        KeyForm::Unsigned(1) => u8::decode(input)?.into(),
        KeyForm::Unsigned(2) => u16::decode(input)?.into(),
        KeyForm::Unsigned(4) => u32::decode(input)?.into(),
        KeyForm::Unsigned(8) => json_integer(u64::decode(input)?),
        KeyForm::Unsigned(16) => {
            let key = u128::decode(input)?;
            i128::try_from(key).map_or_else(|_| key.to_string().into(), json_integer)
        }
        KeyForm::Signed(1) => i8::decode(input)?.into(),
        KeyForm::Signed(2) => i16::decode(input)?.into(),
        KeyForm::Signed(4) => i32::decode(input)?.into(),
        KeyForm::Signed(8) => json_integer(i64::decode(input)?),
        KeyForm::Signed(16) => json_integer(i128::decode(input)?),
        KeyForm::Unsigned(_) | KeyForm::Signed(_) => return Err(KeyError::Malformed),
        KeyForm::Bool => bool::decode(input)?.into(),
        KeyForm::Char => char::decode(input)?.to_string().into(),
        KeyForm::Text => String::decode(input)?.into(),
        KeyForm::Bytes => HEXLOWER.encode(&Vec::<u8>::decode(input)?).into(),
        KeyForm::Array(length) => {
            let length = usize::try_from(*length).map_err(|_| KeyError::Short)?;
            let (bytes, rest) = input.split_at_checked(length).ok_or(KeyError::Short)?;
            *input = rest;
            HEXLOWER.encode(bytes).into()
        }
        KeyForm::Option(inner) => match u8::decode(input)? {
            0 => Value::Null,
            1 => decode(inner, input)?,
            _ => return Err(KeyError::Malformed),
        },
        KeyForm::Variants(names) => {
            let name = names.get(usize::from(u16::decode(input)?)).ok_or(KeyError::Malformed)?;
            name.as_str().into()
        }
        KeyForm::Spelled(Spelling::Field(name), inner) => json!({ name: decode(inner, input)? }),
        KeyForm::Spelled(spelling, inner) => spelling.read(inner, input).map_or_else(|| decode(inner, input), Ok)?,
        KeyForm::Tuple(forms) => forms.iter().map(|form| decode(form, input)).collect::<Result<_, _>>()?,
        KeyForm::Fields(fields) => fields.iter().map(|(_, form)| decode(form, input)).collect::<Result<_, _>>()?,
    })
}
