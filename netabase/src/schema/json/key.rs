//! Keys as JSON: a value, or an array for several fields.

use data_encoding::HEXLOWER;
use serde_json::Value;

use super::read::integer as json_integer;
use super::write::{WrongValue, expected, from_hex, integer};
use crate::schema::key::{Key, KeyError, KeyForm};

/// Returns the encoded key. An array may have fewer elements than the key has fields: it then selects all keys that begin with
/// them.
pub(crate) fn key_from_json(form: &KeyForm, json: &Value) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    encode(form, json, &mut out)?;
    Ok(out)
}

/// Returns the JSON of a key that a person has typed: a string needs no quotes.
pub(crate) fn key_from_text(form: &KeyForm, text: &str) -> Value {
    // A wrong element of an array must cause an error about that element.
    let is_several = matches!(form, KeyForm::Tuple(_) | KeyForm::Fields(_));
    let fits = |json: &Value| (is_several && json.is_array()) || key_from_json(form, json).is_ok();
    serde_json::from_str(text).ok().filter(fits).unwrap_or_else(|| text.into())
}

/// Returns the bytes with which all keys begin whose first field begins with this text.
pub(crate) fn text_prefix(form: &KeyForm, text: &str) -> Result<Vec<u8>, String> {
    // Only text accepts both. Their encodings differ where the shorter one ends.
    let both = key_from_json(form, &text.into()).ok().zip(key_from_json(form, &format!("{text}?").into()).ok());
    let (whole, longer) = both.ok_or("this field is not text: use `equals`, `from` or `below`")?;
    Ok(whole.into_iter().zip(longer).take_while(|(one, other)| one == other).map(|(byte, _)| byte).collect())
}

fn encode(form: &KeyForm, json: &Value, out: &mut Vec<u8>) -> Result<(), WrongValue> {
    match form {
        KeyForm::Unsigned(1) => integer::<u8>(json).map(|key| key.encode(out)),
        KeyForm::Unsigned(2) => integer::<u16>(json).map(|key| key.encode(out)),
        KeyForm::Unsigned(4) => integer::<u32>(json).map(|key| key.encode(out)),
        KeyForm::Unsigned(8) => integer::<u64>(json).map(|key| key.encode(out)),
        KeyForm::Unsigned(16) => integer::<u128>(json).map(|key| key.encode(out)),
        KeyForm::Signed(1) => integer::<i8>(json).map(|key| key.encode(out)),
        KeyForm::Signed(2) => integer::<i16>(json).map(|key| key.encode(out)),
        KeyForm::Signed(4) => integer::<i32>(json).map(|key| key.encode(out)),
        KeyForm::Signed(8) => integer::<i64>(json).map(|key| key.encode(out)),
        KeyForm::Signed(16) => integer::<i128>(json).map(|key| key.encode(out)),
        KeyForm::Unsigned(_) | KeyForm::Signed(_) => {
            Err(WrongValue::new("the description of the key has an unknown integer type"))
        }
        KeyForm::Bool => {
            json.as_bool().ok_or_else(|| expected("`true` or `false`", json))?.encode(out);
            Ok(())
        }
        KeyForm::Char => {
            let mut characters = json.as_str().unwrap_or_default().chars();
            let character = characters.next().filter(|_| characters.next().is_none());
            character.ok_or_else(|| expected("a string with one character", json))?.encode(out);
            Ok(())
        }
        KeyForm::Text => {
            json.as_str().ok_or_else(|| expected("a string", json))?.to_owned().encode(out);
            Ok(())
        }
        KeyForm::Bytes => {
            from_hex(json)?.encode(out);
            Ok(())
        }
        KeyForm::Array(length) => {
            let bytes = from_hex(json)?;
            if bytes.len() as u64 != *length {
                return Err(expected(&format!("{length} bytes in hex"), json));
            }
            out.extend(bytes);
            Ok(())
        }
        KeyForm::Option(_) if json.is_null() => {
            out.push(0);
            Ok(())
        }
        KeyForm::Option(inner) => {
            out.push(1);
            encode(inner, json, out)
        }
        KeyForm::Variants(names) => {
            let position = names.iter().position(|name| json == name.as_str());
            let position = position.and_then(|position| u16::try_from(position).ok());
            position.ok_or_else(|| expected(&format!("one of {}", names.join(", ")), json))?.encode(out);
            Ok(())
        }
        KeyForm::Spelled(_, inner) => encode(inner, json, out),
        KeyForm::Tuple(forms) => encode_fields(&forms.iter().collect::<Vec<_>>(), json, out),
        KeyForm::Fields(fields) => encode_fields(&fields.iter().map(|(_, form)| form).collect::<Vec<_>>(), json, out),
    }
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
pub(crate) fn key_to_json(form: &KeyForm, mut key: &[u8]) -> Result<Value, KeyError> {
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
        KeyForm::Spelled(_, inner) => decode(inner, input)?,
        KeyForm::Tuple(forms) => forms.iter().map(|form| decode(form, input)).collect::<Result<_, _>>()?,
        KeyForm::Fields(fields) => fields.iter().map(|(_, form)| decode(form, input)).collect::<Result<_, _>>()?,
    })
}
