//! Decodes untrusted input in bincode's format, with three limits that bincode's own deserializer lacks:
//!
//! - Strings and byte strings are borrowed from the input before they are copied. bincode would allocate what the length
//!   prefix claims, up to 2^60 bytes.
//! - All sequences and maps together have at most as many elements as the input has bytes, even if an element takes no
//!   bytes (`Vec<()>`). Otherwise a few bytes could make a node count to 2^60.
//! - The nesting depth is at most `DEPTH_MAX`. Otherwise a megabyte of `Some(Some(…` for a recursive type would
//!   overflow the stack.
//!
//! A wrapper around bincode's deserializer could also apply them. But then each type would be compiled for two layers,
//! here and in the crates of our users.

use std::any::type_name;

use bincode::BorrowDecode;
use bincode::error::DecodeError;
use serde::de::value::U32Deserializer;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::gaps::{Fill, Gaps, Owner};
use super::{CONFIGURATION, CodecError, embedded};

/// The maximum nesting depth. serde_json has the same limit.
pub(super) const DEPTH_MAX: u32 = 128;

pub(super) fn decode<T: DeserializeOwned>(mut bytes: &[u8], gaps: Option<&Gaps<'_>>) -> Result<T, CodecError> {
    let value = decode_from(&mut bytes, gaps)?;
    if bytes.is_empty() { Ok(value) } else { Err(CodecError::Trailing(bytes.len())) }
}

pub(super) fn decode_from<T: DeserializeOwned>(input: &mut &[u8], gaps: Option<&Gaps<'_>>) -> Result<T, CodecError> {
    let mut decoder = Decoder { input, depth: DEPTH_MAX, elements: input.len(), gaps };
    let value = T::deserialize(&mut decoder)?;
    *input = &input[input.len() - decoder.input.len()..];
    Ok(value)
}

struct Decoder<'de> {
    /// The rest of the input.
    input: &'de [u8],
    /// How many more levels may be nested.
    depth: u32,
    /// How many more elements the sequences and maps may have.
    elements: usize,
    gaps: Option<&'de Gaps<'de>>,
}

impl<'de> Decoder<'de> {
    /// Reads a value that contains no others. Its format is that of bincode.
    fn read<T: BorrowDecode<'de, ()>>(&mut self) -> Result<T, DecodeError> {
        let (value, read) = bincode::borrow_decode_from_slice(self.input, CONFIGURATION)?;
        self.input = self.input.get(read..).unwrap_or_default();
        Ok(value)
    }

    /// Reads a value that contains others.
    fn nest<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T, DecodeError>) -> Result<T, DecodeError> {
        self.depth = self.depth.checked_sub(1).ok_or_else(too_deep)?;
        let value = read(self)?;
        self.depth += 1;
        Ok(value)
    }

    /// Reads the length of a sequence or map. The length of a tuple comes from its type and needs no limit.
    fn read_length(&mut self) -> Result<usize, DecodeError> {
        let length = self.read()?;
        self.elements = self.elements.checked_sub(length).ok_or_else(too_long)?;
        Ok(length)
    }

    /// Reads the text of a value with this Rust type.
    fn embedded_json(&mut self, rust_type: &str) -> Result<&'de str, DecodeError> {
        self.input = self.input.strip_prefix(&[embedded::MARK]).ok_or_else(not_self_describing)?;
        let text = self.read()?;
        if !embedded::is_allowed(text, rust_type == type_name::<serde_json::Value>()) {
            return Err(DecodeError::custom(
                "this type takes an object or an array only in a record with `#[netabase(json(since = …))]`",
            ));
        }
        Ok(text)
    }

    #[inline]
    fn fields(&mut self, owner: Owner) -> Elements<'_, 'de> {
        Elements { left: owner.fields.len(), owner: self.gaps.map(|_| owner), decoder: self }
    }

    #[inline]
    fn variant(&mut self, name: &'static str, variants: &[&str]) -> Result<Variant<'_, 'de>, DecodeError> {
        let written = self.read()?;
        let index = self.gaps.map_or(written, |gaps| gaps.variant(name, variants, written));
        Ok(Variant { decoder: self, name, index })
    }
}

fn too_deep() -> DecodeError {
    DecodeError::custom(format_args!("the nesting is deeper than {DEPTH_MAX} levels"))
}

fn too_long() -> DecodeError {
    DecodeError::custom("a length is larger than the whole input")
}

fn not_self_describing() -> DecodeError {
    DecodeError::custom("the format does not say which type a value has")
}

macro_rules! read_values {
    ($($deserialize:ident => $visit:ident;)*) => { $(
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
            visitor.$visit(self.read()?)
        }
    )* };
}

impl<'de> Deserializer<'de> for &mut Decoder<'de> {
    type Error = DecodeError;

    read_values! {
        deserialize_bool => visit_bool;
        deserialize_i8 => visit_i8;
        deserialize_i16 => visit_i16;
        deserialize_i32 => visit_i32;
        deserialize_i64 => visit_i64;
        deserialize_i128 => visit_i128;
        deserialize_u16 => visit_u16;
        deserialize_u32 => visit_u32;
        deserialize_u64 => visit_u64;
        deserialize_u128 => visit_u128;
        deserialize_f32 => visit_f32;
        deserialize_f64 => visit_f64;
        deserialize_char => visit_char;
        deserialize_str => visit_borrowed_str;
        deserialize_string => visit_borrowed_str;
        deserialize_bytes => visit_borrowed_bytes;
        deserialize_byte_buf => visit_borrowed_bytes;
    }

    /// serde reads a `Vec<u8>` byte by byte, so this avoids the way through bincode.
    #[inline]
    fn deserialize_u8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.input.split_off_first() {
            Some(byte) => visitor.visit_u8(*byte),
            None => Err(DecodeError::UnexpectedEnd { additional: 1 }),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.read::<u8>()? {
            0 => visitor.visit_none(),
            1 => self.nest(|decoder| visitor.visit_some(decoder)),
            _ => Err(DecodeError::custom("an option is neither `None` nor `Some`")),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, DecodeError> {
        self.nest(|decoder| visitor.visit_newtype_struct(decoder))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let length = self.read_length()?;
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let left = self.read_length()?;
        self.nest(|decoder| visitor.visit_map(Elements { decoder, left, owner: None }))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, DecodeError> {
        self.nest(|decoder| visitor.visit_seq(Elements { decoder, left, owner: None }))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.nest(|decoder| visitor.visit_seq(decoder.fields(Owner { name, variant: None, fields })))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.nest(|decoder| visitor.visit_enum(decoder.variant(name, variants)?))
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let text = self.embedded_json(type_name::<V::Value>())?;
        let mut json = serde_json::Deserializer::from_slice(text.as_bytes());
        let value = json.deserialize_any(visitor).map_err(DecodeError::custom)?;
        json.end().map_err(DecodeError::custom)?;
        Ok(value)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, _: V) -> Result<V::Value, DecodeError> {
        Err(not_self_describing())
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, DecodeError> {
        Err(not_self_describing())
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The elements of a sequence, a map or a tuple.
struct Elements<'d, 'de> {
    decoder: &'d mut Decoder<'de>,
    left: usize,
    /// Only for the fields of a value with gaps.
    owner: Option<Owner>,
}

impl<'de> Elements<'_, 'de> {
    fn next<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, DecodeError> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        let input = match self.fill() {
            Fill::Input => None,
            Fill::Nothing => return Ok(None),
            Fill::Zeros(zeros) => Some(std::mem::replace(&mut self.decoder.input, zeros)),
        };
        let value = seed.deserialize(&mut *self.decoder);
        if let Some(input) = input {
            self.decoder.input = input;
        }
        value.map(Some)
    }

    #[inline]
    fn fill(&self) -> Fill {
        match (self.owner, self.decoder.gaps) {
            (Some(owner), Some(gaps)) => gaps.fill(owner, owner.fields.len() - self.left - 1),
            _ => Fill::Input,
        }
    }
}

impl<'de> SeqAccess<'de> for Elements<'_, 'de> {
    type Error = DecodeError;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, DecodeError> {
        // serde reads a `Vec<u8>` byte by byte, which is several times faster without a call.
        if size_of::<T::Value>() == 1 && self.owner.is_none() && self.left > 0 {
            self.left -= 1;
            return seed.deserialize(&mut *self.decoder).map(Some);
        }
        self.next(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for Elements<'_, 'de> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, DecodeError> {
        self.next(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, DecodeError> {
        seed.deserialize(&mut *self.decoder)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// A variant whose number was read.
struct Variant<'d, 'de> {
    decoder: &'d mut Decoder<'de>,
    /// The name of the enum.
    name: &'static str,
    index: u32,
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = DecodeError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), DecodeError> {
        let index: U32Deserializer<DecodeError> = self.index.into_deserializer();
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<(), DecodeError> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, DecodeError> {
        seed.deserialize(self.decoder)
    }

    fn tuple_variant<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_seq(Elements { decoder: self.decoder, left, owner: None })
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_seq(self.decoder.fields(Owner { name: self.name, variant: Some(self.index), fields }))
    }
}
