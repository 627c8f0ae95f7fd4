//! Encodes keys as bytes that sort like the values, so that every engine returns rows in key order.
//!
//! Used by the generated key types, by queries (bounds) and by the store (rows).
//!
//! Invariants, for every key type:
//! - `encode(a) < encode(b)` if and only if `a < b`.
//! - No encoding is a prefix of another one, so that fields can be concatenated.
//! - `decode` reads exactly what `encode` wrote, and never panics on other bytes.

mod address;
pub(super) mod calendar;
#[cfg(feature = "chrono")]
mod chrono;
mod converted;
#[cfg(feature = "rust_decimal")]
mod decimal;
mod float;
pub(super) mod folded;
mod integer;
#[cfg(feature = "jiff")]
mod jiff;
pub(super) mod moment;
mod option;
mod part;
mod parts;
mod position;
mod record_spelling;
mod shown;
pub(super) mod spelling;
mod std_time;
mod text;
#[cfg(feature = "time")]
mod time;
mod tuple;
#[cfg(feature = "url")]
mod url;
#[cfg(feature = "uuid")]
mod uuid;
mod variant;
#[cfg(feature = "search")]
pub(super) mod words;

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use serde::de::{Error as _, SeqAccess};
use serde::ser::SerializeTuple;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::folded::{Lowercase, Texts, Words};
pub use self::part::{DebugPart, IntoField, KeyParts, KeyValue};
pub(super) use self::parts::length_of;
pub(crate) use self::record_spelling::ShownRecord;
pub use self::shown::shown;
pub(crate) use self::spelling::Spelling;
pub(crate) use self::text::escape;
pub use self::text::{Text, TextFor};
pub use self::variant::{KeyVariants, deserialize_variant, serialize_variant};
use super::generated::Generator;
use super::index::{IndexKeys, distinct};

/// A value that can be a key or an index: its encoded bytes sort like the values.
///
/// Implemented for the types listed below, by `#[derive(NetabaseKey)]` for your own types, and by
/// `#[derive(NetabaseSchema)]` for the key types that it generates. Do not implement it by hand. A key type does not
/// need `Ord`, `Clone` or serde's traits: comparing, cloning and serializing use the encoded bytes.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a key or an index",
    label = "this type cannot be part of a key or an index",
    note = "the key types are `u8` to `u128`, `i8` to `i128`, `f32`, `f64`, `bool`, `char`, `String`, `[u8; N]`, \
            `Vec<u8>`, `SystemTime`, `Duration`, `IpAddr`, `Ipv4Addr`, `Ipv6Addr`, and tuples and `Option`s of key \
            types; for your own types, add `#[derive(NetabaseKey)]` to an enum without fields or to a struct with one \
            field; to refer to another record, use its key type, such as `AccountKey`",
    note = "netabase's feature `uuid` adds `uuid::Uuid`; `time` adds `OffsetDateTime`, `UtcDateTime`, \
            `PrimitiveDateTime`, `Date` and `Time`; `chrono` adds `DateTime<Utc>`, `NaiveDateTime`, `NaiveDate` and \
            `NaiveTime`; `jiff` adds `Timestamp`, `SignedDuration`, and the civil `DateTime`, `Date` and `Time`; \
            `rust_decimal` adds `Decimal`; `url` adds `Url`; enable one in Cargo.toml, such as `features = [\"uuid\"]`",
    note = "to index the elements of another collection, write `index(each)`",
    note = "the size of `usize` and `isize` depends on the machine: use `u64` or `i64`"
)]
pub trait Key: Send + Sync + Unpin + Sized + 'static {
    /// Whether this type is an `Option`. A single-field index then holds only the `Some` values.
    #[doc(hidden)]
    const OPTIONAL: bool = false;

    /// Whether this type is `u8`. A `Vec` of it is one key, and not one per element.
    #[doc(hidden)]
    const IS_BYTE: bool = false;

    #[doc(hidden)]
    const GENERATOR: Option<Generator> = None;

    /// Appends the encoded key to `out`.
    #[doc(hidden)]
    fn encode(&self, out: &mut Vec<u8>);

    /// Decodes one key from the front of `input` and advances `input`.
    #[doc(hidden)]
    fn decode(input: &mut &[u8]) -> Result<Self, KeyError>;

    /// Returns the layout of the encoded bytes, for the descriptor and the fingerprint.
    #[doc(hidden)]
    fn form() -> KeyForm;

    /// Formats the key for `Display` of the generated key types: byte strings in hex, fields separated by `/`.
    #[doc(hidden)]
    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result;

    /// Serializes the key. Not a `Serialize` bound, because serde does not implement it for `[u8; N]` with N > 32.
    #[doc(hidden)]
    fn serialize_key<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error>;

    #[doc(hidden)]
    fn deserialize_key<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>;

    /// Serializes the key as one element of a composite key.
    #[doc(hidden)]
    fn write_element<S: SerializeTuple>(&self, out: &mut S) -> Result<(), S::Error> {
        out.serialize_element(&SerializeKey(self))
    }

    #[doc(hidden)]
    fn read_element<'de, A: SeqAccess<'de>>(input: &mut A) -> Result<Self, A::Error> {
        let element: Option<DeserializeKey<Self>> = input.next_element()?;
        element.map(|element| element.0).ok_or_else(|| A::Error::custom("the key has too few fields"))
    }

    /// Passes this field of a generated key to `out`.
    #[doc(hidden)]
    fn write_part<W: PartWriter>(&self, out: &mut W) -> Result<(), W::Error> {
        out.part(self)
    }

    /// Reads this field of a generated key.
    #[doc(hidden)]
    fn read_part<R: PartReader>(input: &mut R) -> Result<Self, R::Error> {
        input.part()
    }

    // Generated impls call these methods instead of `Clone::clone`, `Ord::cmp` and so on. A field whose type is not a
    // key then violates the same bound everywhere, and the compiler reports it once. The defaults work on the encoded
    // bytes; types with the std traits override them with faster versions (`native_key`).
    #[doc(hidden)]
    fn clone_key(&self) -> Self;

    /// Formats the key like `Debug`.
    #[doc(hidden)]
    fn debug_key(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result;

    #[doc(hidden)]
    fn same_key(&self, other: &Self) -> bool {
        self.compare_key(other).is_eq()
    }

    #[doc(hidden)]
    fn compare_key(&self, other: &Self) -> Ordering {
        self.to_bytes().cmp(&other.to_bytes())
    }

    #[doc(hidden)]
    fn hash_key<H: Hasher>(&self, state: &mut H) {
        self.to_bytes().hash(state);
    }

    #[doc(hidden)]
    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    #[doc(hidden)]
    fn index_keys(&self) -> IndexKeys {
        vec![self.to_bytes()]
    }

    #[doc(hidden)]
    fn element_keys<'a>(elements: impl IntoIterator<Item = &'a Self>) -> IndexKeys {
        distinct(elements.into_iter().map(Self::to_bytes).collect())
    }

    /// Returns the keys of a `Vec` of this type.
    #[doc(hidden)]
    fn vec_keys<'a>(elements: impl IntoIterator<Item = &'a Self>) -> IndexKeys {
        if !Self::IS_BYTE {
            return Self::element_keys(elements);
        }
        let mut bytes = Vec::new();
        elements.into_iter().for_each(|byte| byte.encode(&mut bytes));
        bytes.index_keys()
    }
}

/// `Send + Sync + Unpin` with an unused lifetime. Generated impls use it as a higher-ranked bound: for a key that is
/// not `Send`, the compiler then skips the impl, and reports only the field of the key.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a key or an index",
    label = "the key or an index of the record contains this type, which is not `Send`, `Sync` and `Unpin`"
)]
pub trait KeySendSyncFor<'a>: Send + Sync + Unpin {}

#[diagnostic::do_not_recommend]
impl<T: Send + Sync + Unpin> KeySendSyncFor<'_> for T {}

/// Why bytes could not be decoded as a key of the requested type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The input ends before the key is complete.
    #[error("the input ends before the key is complete")]
    Short,
    /// No value of this type has this encoding.
    #[error("the bytes are not a valid key of this type")]
    Malformed,
    /// Bytes are left over after the key.
    #[error("{0} bytes follow the key")]
    Trailing(usize),
}

/// The layout of encoded keys, as stored in the descriptor.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyForm {
    /// Big-endian, with this number of bytes.
    Unsigned(u8),
    /// Big-endian with the sign bit flipped, with this number of bytes.
    Signed(u8),
    Bool,
    /// The Unicode scalar value, as four bytes big-endian.
    Char,
    /// UTF-8 with escaped zero bytes and a terminator.
    Text,
    /// Bytes with escaped zero bytes and a terminator.
    Bytes,
    /// Unescaped bytes of this length.
    Array(u64),
    Option(Box<KeyForm>),
    Tuple(Vec<KeyForm>),
    /// These fields of the record, concatenated. Used if the name of an index does not say which fields it has.
    Fields(Vec<(String, KeyForm)>),
    /// The position of one of these variants, as two bytes big-endian.
    Variants(Vec<String>),
    /// The bytes of the inner form, which JSON spells in another way.
    Spelled(Spelling, Box<KeyForm>),
}

/// The name of a field, and the function that returns its layout.
#[doc(hidden)]
pub type FieldForm = (&'static str, fn() -> KeyForm);

/// Returns the layout of an index whose name does not say which fields it has. So the layout includes their names: peers
/// must use the same ones.
#[doc(hidden)]
#[must_use]
pub fn fields_form(fields: &[FieldForm]) -> KeyForm {
    KeyForm::Fields(fields.iter().map(|(name, form)| ((*name).to_owned(), form())).collect())
}

/// Decodes a key that must take all of `input`.
pub fn decode_all<K: Key>(mut input: &[u8]) -> Result<K, KeyError> {
    let key = K::decode(&mut input)?;
    if input.is_empty() { Ok(key) } else { Err(KeyError::Trailing(input.len())) }
}

/// Returns the bytes of a value if it is a string, an integer or a UUID.
#[doc(hidden)]
pub fn bytes_of_plain_key(value: &dyn std::any::Any) -> Option<Vec<u8>> {
    macro_rules! first_of {
        ($($key:ty),*) => { None$(.or_else(|| value.downcast_ref::<$key>().map(Key::to_bytes)))* };
    }
    let bytes = first_of!(String, u8, u16, u32, u64, u128, i8, i16, i32, i64, i128);
    #[cfg(feature = "uuid")]
    let bytes = bytes.or_else(|| first_of!(::uuid::Uuid));
    bytes
}

/// Removes `N` bytes from the front of `input` and returns them.
fn take<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], KeyError> {
    let (head, rest) = input.split_first_chunk::<N>().ok_or(KeyError::Short)?;
    *input = rest;
    Ok(*head)
}

/// Returns the bytes as lowercase hexadecimal digits.
fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Implements `serialize_key` and `deserialize_key` for types with serde's traits.
macro_rules! serde_key {
    () => {
        fn serialize_key<S: ::serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            ::serde::Serialize::serialize(self, serializer)
        }
        fn deserialize_key<'de, D: ::serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            ::serde::Deserialize::deserialize(deserializer)
        }
    };
}
use serde_key;

/// Implements the other methods of `Key` for types with `Clone`, `Ord`, `Hash` and `Debug`.
macro_rules! native_key {
    () => {
        fn clone_key(&self) -> Self {
            self.clone()
        }
        fn debug_key(&self, f: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
            ::std::fmt::Debug::fmt(self, f)
        }
        fn same_key(&self, other: &Self) -> bool {
            self == other
        }
        fn compare_key(&self, other: &Self) -> ::std::cmp::Ordering {
            self.cmp(other)
        }
        fn hash_key<H: ::std::hash::Hasher>(&self, state: &mut H) {
            ::std::hash::Hash::hash(self, state);
        }
    };
}
use native_key;

/// Serializes a key that is part of another one.
struct SerializeKey<'a, T>(&'a T);

impl<T: Key> Serialize for SerializeKey<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize_key(serializer)
    }
}

/// Deserializes a key that is part of another one.
struct DeserializeKey<T>(T);

impl<'de, T: Key> Deserialize<'de> for DeserializeKey<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize_key(deserializer).map(DeserializeKey)
    }
}

/// Receives the fields of a key one by one.
#[doc(hidden)]
pub trait PartWriter {
    type Error;
    fn part<K: Key>(&mut self, part: &K) -> Result<(), Self::Error>;
}

/// Returns the fields of a key one by one.
#[doc(hidden)]
pub trait PartReader {
    type Error;
    fn part<K: Key>(&mut self) -> Result<K, Self::Error>;
}

#[cfg(test)]
mod tests;
