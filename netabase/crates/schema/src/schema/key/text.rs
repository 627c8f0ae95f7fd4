//! Strings and byte strings.
//!
//! Their length varies, so they are escaped and terminated: a zero byte becomes `00 FF`, and the end is `00 00`. The
//! end sorts before any continuation, so "a" < "a\0" < "ab", even if other fields follow. Arrays have a fixed length
//! and are stored unescaped.

use std::borrow::Cow;
use std::fmt::{self, Display};

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::ser::SerializeTuple;
use serde::{Deserializer, Serializer};

use super::{Key, KeyError, KeyForm, hex, native_key, serde_key, take};

/// Appends the escaped bytes without the terminator. The result is a prefix of every encoded string that starts with
/// `bytes`.
pub(crate) fn escape(bytes: &[u8], out: &mut Vec<u8>) {
    for &byte in bytes {
        out.push(byte);
        if byte == 0 {
            out.push(0xFF);
        }
    }
}

/// A key that is a single string, and so supports `starts_with`.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a string key",
    label = "expected a `String`, or a struct with one `String` field and `#[derive(NetabaseKey)]`"
)]
pub trait Text {
    /// Returns the start of a text as its key has it.
    fn __fold(prefix: &str) -> Cow<'_, str> {
        prefix.into()
    }
}

impl Text for String {}

/// [`Text`] with an unused lifetime. Generated impls use it as a higher-ranked bound, so that the compiler skips the
/// impl for other types instead of reporting an error.
#[doc(hidden)]
pub trait TextFor<'a>: Text {}

impl<T: Text> TextFor<'_> for T {}

fn unescape(input: &mut &[u8]) -> Result<Vec<u8>, KeyError> {
    let mut out = Vec::new();
    loop {
        match **input {
            [0, 0, ..] => {
                *input = &input[2..];
                return Ok(out);
            }
            [0, 0xFF, ..] => {
                out.push(0);
                *input = &input[2..];
            }
            [] | [0] => return Err(KeyError::Short),
            [0, ..] => return Err(KeyError::Malformed),
            [byte, ..] => {
                out.push(byte);
                *input = &input[1..];
            }
        }
    }
}

#[diagnostic::do_not_recommend]
impl Key for String {
    fn encode(&self, out: &mut Vec<u8>) {
        escape(self.as_bytes(), out);
        out.extend_from_slice(&[0, 0]);
    }
    fn decode(input: &mut &[u8]) -> Result<Self, KeyError> {
        String::from_utf8(unescape(input)?).map_err(|_| KeyError::Malformed)
    }
    fn form() -> KeyForm {
        KeyForm::Text
    }
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
    native_key!();
    serde_key!();
}

#[diagnostic::do_not_recommend]
impl Key for Vec<u8> {
    fn encode(&self, out: &mut Vec<u8>) {
        escape(self, out);
        out.extend_from_slice(&[0, 0]);
    }
    fn decode(input: &mut &[u8]) -> Result<Self, KeyError> {
        unescape(input)
    }
    fn form() -> KeyForm {
        KeyForm::Bytes
    }
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&hex(self))
    }
    native_key!();
    serde_key!();
}

#[diagnostic::do_not_recommend]
impl<const N: usize> Key for [u8; N] {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }
    fn decode(input: &mut &[u8]) -> Result<Self, KeyError> {
        take(input)
    }
    fn form() -> KeyForm {
        KeyForm::Array(N as u64)
    }
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&hex(self))
    }
    native_key!();

    // A tuple of N bytes, as serde does for the lengths that it supports.
    fn serialize_key<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut tuple = serializer.serialize_tuple(N)?;
        for byte in self {
            tuple.serialize_element(byte)?;
        }
        tuple.end()
    }

    fn deserialize_key<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Bytes<const N: usize>;
        impl<'de, const N: usize> Visitor<'de> for Bytes<N> {
            type Value = [u8; N];
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{N} bytes")
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<[u8; N], A::Error> {
                let mut bytes = [0; N];
                for (index, byte) in bytes.iter_mut().enumerate() {
                    *byte = access.next_element()?.ok_or_else(|| A::Error::invalid_length(index, &self))?;
                }
                Ok(bytes)
            }
        }
        deserializer.deserialize_tuple(N, Bytes)
    }
}
