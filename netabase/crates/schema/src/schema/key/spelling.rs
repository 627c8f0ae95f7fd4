//! How JSON spells the value of a key: as the record shows the field.
//!
//! `Key::form` gives the spelling that people read best. `KeyForm::shown_as` replaces it by that of a record.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};
use serde_json::{Number, Value, json};

use super::moment::TimeSpelling;
use super::{Key, KeyForm, hex};

/// The digits after the point in the key of a decimal number: the most that a `Decimal` has.
pub(crate) const DECIMAL_DIGITS: u32 = 28;

/// The meaning of the bytes of a key, as far as their layout does not show it.
///
/// Descriptors store spellings as JSON: add variants, but do not rename any.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Spelling {
    /// serde's names of the variants of an enum, by position.
    Names(Vec<String>),
    /// An object with this one field, which holds the inner form. Only here can the inner form have spellings of its own.
    Field(String),
    /// A tuple of `u8` as a string in hex.
    Hex,
    /// Bytes as an array of numbers.
    Numbers,
    /// 16 bytes in hex, with dashes.
    Uuid,
    /// An `f32` or an `f64`.
    Float,
    /// A decimal number, as a string or as a number.
    Decimal { is_text: bool },
    /// An IP address, as text or as its bytes in hex.
    Address { is_text: bool },
    /// A date, a time or a duration.
    Time(TimeSpelling),
    /// Text that is converted to lower case.
    Lowercase,
    /// One word of a text. In a query, a text to search for.
    Words,
}

impl KeyForm {
    /// Returns the layout without spellings. Only this part affects the stored bytes.
    pub(crate) fn bare(&self) -> KeyForm {
        match self {
            KeyForm::Spelled(_, inner) => inner.bare(),
            KeyForm::Option(inner) => KeyForm::Option(Box::new(inner.bare())),
            KeyForm::Tuple(forms) => KeyForm::Tuple(forms.iter().map(KeyForm::bare).collect()),
            KeyForm::Fields(fields) => {
                KeyForm::Fields(fields.iter().map(|(name, form)| (name.clone(), form.bare())).collect())
            }
            other => other.clone(),
        }
    }

    pub(super) fn spelled(self, spelling: Spelling) -> KeyForm {
        KeyForm::Spelled(spelling, Box::new(self))
    }
}

impl Spelling {
    /// Decodes one key with the layout `inner` and returns its JSON.
    ///
    /// Returns `None` and leaves `input` unchanged if the bytes are not a whole value, and for texts and [`Spelling::Field`]. The caller
    /// then shows the inner form.
    pub fn read(&self, inner: &KeyForm, input: &mut &[u8]) -> Option<Value> {
        let rest = &mut &**input;
        let json = match self {
            Spelling::Names(names) => names.get(usize::from(u16::decode(rest).ok()?))?.as_str().into(),
            Spelling::Field(_) | Spelling::Lowercase | Spelling::Words => return None,
            Spelling::Hex => hex(&bytes(inner, rest)?).into(),
            Spelling::Numbers => bytes(inner, rest)?.into(),
            Spelling::Uuid => {
                let bytes = <[u8; 16]>::decode(rest).ok()?;
                [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| hex(&bytes[group])).join("-").into()
            }
            Spelling::Float if *inner == u32::form() => number(f32::decode(rest).ok()?.to_string()),
            Spelling::Float => number(f64::decode(rest).ok()?.to_string()),
            Spelling::Decimal { is_text: true } => decimal(rest)?.into(),
            Spelling::Decimal { is_text: false } => number(decimal(rest)?),
            Spelling::Address { is_text } => address(inner, *is_text, rest)?,
            Spelling::Time(time) => time.read(rest)?,
        };
        *input = rest;
        Some(json)
    }
}

/// Whether serde's `rename_all` can turn one name into the other.
pub fn is_same_word(one: &str, other: &str) -> bool {
    let letters = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    letters(one) == letters(other)
}

fn bytes(form: &KeyForm, input: &mut &[u8]) -> Option<Vec<u8>> {
    let length = match form {
        KeyForm::Array(length) => usize::try_from(*length).ok()?,
        KeyForm::Tuple(forms) => forms.len(),
        _ => return Vec::decode(input).ok(),
    };
    input.split_off(..length).map(<[u8]>::to_vec)
}

/// Returns a number, or the text if no number of JSON has exactly these digits.
fn number(text: String) -> Value {
    let exact = text.parse::<f64>().ok().filter(|number| number.to_string() == text);
    exact.and_then(Number::from_f64).map_or(Value::String(text), Value::Number)
}

fn decimal(input: &mut &[u8]) -> Option<String> {
    let (whole, fraction) = <(i128, i128)>::decode(input).ok()?;
    let is_valid = whole.signum() * fraction.signum() >= 0 && fraction.unsigned_abs() < 10_u128.pow(DECIMAL_DIGITS);
    let sign = if whole < 0 || fraction < 0 { "-" } else { "" };
    let (whole, fraction) = (whole.unsigned_abs(), fraction.unsigned_abs());
    let text = format!("{sign}{whole}.{fraction:0digits$}", digits = DECIMAL_DIGITS as usize);
    is_valid.then(|| text.trim_end_matches('0').trim_end_matches('.').to_owned())
}

fn address(form: &KeyForm, is_text: bool, input: &mut &[u8]) -> Option<Value> {
    let address = match form {
        KeyForm::Unsigned(4) => Ipv4Addr::decode(input).ok()?.into(),
        KeyForm::Unsigned(_) => Ipv6Addr::decode(input).ok()?.into(),
        _ => IpAddr::decode(input).ok()?,
    };
    let (variant, octets) = match address {
        IpAddr::V4(address) => ("V4", hex(&address.octets())),
        IpAddr::V6(address) => ("V6", hex(&address.octets())),
    };
    Some(match form {
        _ if is_text => address.to_string().into(),
        KeyForm::Unsigned(_) => octets.into(),
        _ => json!({ variant: octets }),
    })
}
