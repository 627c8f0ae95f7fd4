//! Encodes the keys that have a [`Spelling`], from every spelling of their type.

use std::net::IpAddr;

use serde_json::Value;

use super::number::{fixed_point, sign, text_of};
use super::{WrongValue, bytes, encode as encode_form, encode_variant, expected, from_hex, time};
use crate::schema::key::folded::lowercase;
use crate::schema::key::spelling::DECIMAL_DIGITS;
use crate::schema::key::{Key, KeyForm, Spelling};

pub(super) fn encode(spelling: &Spelling, inner: &KeyForm, json: &Value, out: &mut Vec<u8>) -> Result<(), WrongValue> {
    let key = match spelling {
        Spelling::Names(names) => {
            // The name in the record wins if it is also the Rust name of another variant.
            return encode_variant(names, json, out).or_else(|error| encode_form(inner, json, out).map_err(|_| error));
        }
        Spelling::Field(name) => {
            let field = json.as_object().filter(|fields| fields.len() == 1).and_then(|fields| fields.get(name));
            return encode_form(inner, field.unwrap_or(json), out);
        }
        Spelling::Hex => match (from_hex(json), inner) {
            (Ok(bytes), KeyForm::Tuple(forms)) if bytes.len() == forms.len() => bytes,
            _ => return encode_form(inner, json, out),
        },
        Spelling::Numbers | Spelling::Uuid | Spelling::Words => return encode_form(inner, json, out),
        Spelling::Lowercase => lowercase(json.as_str().ok_or_else(|| expected("a string", json))?).to_bytes(),
        Spelling::Float => float(inner, json)?,
        Spelling::Decimal { .. } => decimal(json)
            .ok_or_else(|| expected(&format!("a number with up to {DECIMAL_DIGITS} digits after the point"), json))?,
        Spelling::Address { .. } => address(inner, json)?,
        Spelling::Time(spelling) => return time::encode(*spelling, inner, json, out),
    };
    out.extend(key);
    Ok(())
}

fn float(form: &KeyForm, json: &Value) -> Result<Vec<u8>, WrongValue> {
    let number = text_of(json).and_then(|text| text.parse::<f64>().ok()).ok_or_else(|| expected("a number", json))?;
    match form {
        KeyForm::Unsigned(4) if number.is_finite() && (number as f32).is_infinite() => {
            Err(expected("a number in the range of an `f32`", json))
        }
        KeyForm::Unsigned(4) => Ok((number as f32).to_bytes()),
        _ => Ok(number.to_bytes()),
    }
}

fn decimal(json: &Value) -> Option<Vec<u8>> {
    let text = text_of(json)?;
    let (sign, digits) = sign(&text);
    fixed_point(digits, DECIMAL_DIGITS).map(|(whole, fraction)| (sign * whole, sign * fraction).to_bytes())
}

fn address(form: &KeyForm, json: &Value) -> Result<Vec<u8>, WrongValue> {
    let variant = json.as_object().filter(|fields| fields.len() == 1).and_then(|fields| fields.iter().next());
    let address = match variant {
        Some((name, octets)) => {
            bare_address(octets).filter(|address| name == if address.is_ipv4() { "V4" } else { "V6" })
        }
        None => bare_address(json),
    };
    match (form, address) {
        (KeyForm::Unsigned(4), Some(IpAddr::V4(address))) => Ok(address.to_bytes()),
        (KeyForm::Unsigned(4), _) => Err(expected("an IPv4 address, such as \"192.0.2.1\"", json)),
        (KeyForm::Unsigned(_), Some(IpAddr::V6(address))) => Ok(address.to_bytes()),
        (KeyForm::Unsigned(_), _) => Err(expected("an IPv6 address, such as \"2001:db8::1\"", json)),
        (_, Some(address)) => Ok(address.to_bytes()),
        (_, None) => Err(expected("an IP address, such as \"192.0.2.1\"", json)),
    }
}

/// Reads an address as text or as its bytes.
fn bare_address(json: &Value) -> Option<IpAddr> {
    json.as_str().and_then(|text| text.parse().ok()).or_else(|| {
        let octets = &bytes(json).ok()?[..];
        <[u8; 4]>::try_from(octets).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from)).ok()
    })
}
