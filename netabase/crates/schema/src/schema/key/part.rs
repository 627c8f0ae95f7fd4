//! Conversions from what a user writes (`7`, `"lib"`, `(7, 3)`) to the fields of a generated key.
//!
//! There is exactly one source type for each integer field, so that the compiler infers the type of a literal. The
//! derive only sees tokens. These traits resolve the types, so an alias of `String` works like `String`.

use std::convert::Infallible;
use std::fmt;
use std::hash::Hasher;
use std::marker::PhantomData;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::ser::SerializeTuple;
use serde::{Deserializer, Serializer};

use super::{FieldForm, Key, KeyError, KeyForm, PartReader, PartWriter};

/// A key type that the derive generates: `AccountKey`. The derive generates only what needs the names of the fields.
/// [`Key`] is implemented here, for all of them.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a generated key type",
    label = "expected a key type such as `AccountKey`"
)]
pub trait KeyParts: Clone + Ord + Send + Sync + Unpin + 'static {
    /// The type of its field, or the tuple of its fields.
    type Parts;
    /// The name of the type, for `Debug`.
    const NAME: &'static str;
    /// The name and the layout of each field. The names in a tuple struct are empty.
    const FIELDS: &'static [FieldForm];
    /// Passes each field to `out`.
    fn write<W: PartWriter>(&self, out: &mut W) -> Result<(), W::Error>;
    /// Creates a key from the fields that `input` returns.
    fn read<R: PartReader>(input: &mut R) -> Result<Self, R::Error>;
}

#[diagnostic::do_not_recommend]
impl<K: KeyParts> Key for K {
    fn encode(&self, out: &mut Vec<u8>) {
        struct Encode<'a>(&'a mut Vec<u8>);
        impl PartWriter for Encode<'_> {
            type Error = Infallible;
            fn part<K: Key>(&mut self, part: &K) -> Result<(), Infallible> {
                part.encode(self.0);
                Ok(())
            }
        }
        let Ok(()) = self.write(&mut Encode(out));
    }

    fn decode(input: &mut &[u8]) -> Result<Self, KeyError> {
        struct Decode<'a, 'b>(&'a mut &'b [u8]);
        impl PartReader for Decode<'_, '_> {
            type Error = KeyError;
            fn part<K: Key>(&mut self) -> Result<K, KeyError> {
                K::decode(self.0)
            }
        }
        Self::read(&mut Decode(input))
    }

    fn form() -> KeyForm {
        match K::FIELDS {
            [(_, form)] => form(),
            fields => KeyForm::Tuple(fields.iter().map(|(_, form)| form()).collect()),
        }
    }

    fn show(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        struct Show<'a, 'b> {
            f: &'a mut fmt::Formatter<'b>,
            is_first: bool,
        }
        impl PartWriter for Show<'_, '_> {
            type Error = fmt::Error;
            fn part<K: Key>(&mut self, part: &K) -> fmt::Result {
                if !std::mem::take(&mut self.is_first) {
                    self.f.write_str("/")?;
                }
                part.show(self.f)
            }
        }
        self.write(&mut Show { f, is_first: true })
    }

    fn serialize_key<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        /// The only field, which is serialized like the key.
        struct One<S: Serializer>(Result<S, Option<S::Ok>>);
        impl<S: Serializer> PartWriter for One<S> {
            type Error = S::Error;
            fn part<K: Key>(&mut self, part: &K) -> Result<(), S::Error> {
                if let Ok(serializer) = std::mem::replace(&mut self.0, Err(None)) {
                    self.0 = Err(Some(part.serialize_key(serializer)?));
                }
                Ok(())
            }
        }
        struct Tuple<T>(T);
        impl<T: SerializeTuple> PartWriter for Tuple<T> {
            type Error = T::Error;
            fn part<K: Key>(&mut self, part: &K) -> Result<(), T::Error> {
                part.write_element(&mut self.0)
            }
        }
        if K::FIELDS.len() == 1 {
            let mut one = One(Ok(serializer));
            self.write(&mut one)?;
            return one.0.err().flatten().ok_or_else(|| serde::ser::Error::custom("the key has no field"));
        }
        let mut tuple = Tuple(serializer.serialize_tuple(K::FIELDS.len())?);
        self.write(&mut tuple)?;
        tuple.0.end()
    }

    fn deserialize_key<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct One<'de, D>(Option<D>, PhantomData<&'de ()>);
        impl<'de, D: Deserializer<'de>> PartReader for One<'de, D> {
            type Error = D::Error;
            fn part<K: Key>(&mut self) -> Result<K, D::Error> {
                K::deserialize_key(self.0.take().ok_or_else(|| D::Error::custom("the key has one field"))?)
            }
        }
        struct Tuple<'de, A>(A, PhantomData<&'de ()>);
        impl<'de, A: SeqAccess<'de>> PartReader for Tuple<'de, A> {
            type Error = A::Error;
            fn part<K: Key>(&mut self) -> Result<K, A::Error> {
                K::read_element(&mut self.0)
            }
        }
        struct Parts<K>(PhantomData<K>);
        impl<'de, K: KeyParts> Visitor<'de> for Parts<K> {
            type Value = K;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "a key with {} fields", K::FIELDS.len())
            }
            fn visit_seq<A: SeqAccess<'de>>(self, input: A) -> Result<K, A::Error> {
                K::read(&mut Tuple(input, PhantomData))
            }
        }
        if K::FIELDS.len() == 1 {
            return K::read(&mut One(Some(deserializer), PhantomData));
        }
        deserializer.deserialize_tuple(K::FIELDS.len(), Parts(PhantomData))
    }

    fn clone_key(&self) -> Self {
        self.clone()
    }

    fn debug_key(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        struct Named<'a, 'b, 'c>(&'a mut fmt::DebugStruct<'b, 'c>, std::slice::Iter<'a, FieldForm>);
        impl PartWriter for Named<'_, '_, '_> {
            type Error = Infallible;
            fn part<K: Key>(&mut self, part: &K) -> Result<(), Infallible> {
                let name = self.1.next().map_or("", |(name, _)| name);
                self.0.field(name, &DebugPart(&|f| part.debug_key(f)));
                Ok(())
            }
        }
        struct Unnamed<'a, 'b, 'c>(&'a mut fmt::DebugTuple<'b, 'c>);
        impl PartWriter for Unnamed<'_, '_, '_> {
            type Error = Infallible;
            fn part<K: Key>(&mut self, part: &K) -> Result<(), Infallible> {
                self.0.field(&DebugPart(&|f| part.debug_key(f)));
                Ok(())
            }
        }
        if let [("", _), ..] = K::FIELDS {
            let mut tuple = f.debug_tuple(K::NAME);
            let Ok(()) = self.write(&mut Unnamed(&mut tuple));
            tuple.finish()
        } else {
            let mut fields = f.debug_struct(K::NAME);
            let Ok(()) = self.write(&mut Named(&mut fields, K::FIELDS.iter()));
            fields.finish()
        }
    }

    fn compare_key(&self, other: &Self) -> std::cmp::Ordering {
        self.cmp(other)
    }

    fn hash_key<H: Hasher>(&self, state: &mut H) {
        struct Hashed<'a, H>(&'a mut H);
        impl<H: Hasher> PartWriter for Hashed<'_, H> {
            type Error = Infallible;
            fn part<K: Key>(&mut self, part: &K) -> Result<(), Infallible> {
                part.hash_key(self.0);
                Ok(())
            }
        }
        let Ok(()) = self.write(&mut Hashed(state));
    }
}

/// Formats one part of a key within the `Debug` output of the whole key.
#[doc(hidden)]
pub struct DebugPart<'a>(pub &'a dyn Fn(&mut fmt::Formatter<'_>) -> fmt::Result);

impl fmt::Debug for DebugPart<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.0)(f)
    }
}

/// A value of a derived key type, or a reference to one. The query traits are implemented here, for all of them.
#[doc(hidden)]
pub trait KeyValue {
    type Key;
    fn into_value(self) -> Self::Key;
}

#[diagnostic::do_not_recommend]
impl<T: KeyValue> IntoField<T::Key> for T {
    fn into_field(self) -> T::Key {
        self.into_value()
    }
}

/// A value that converts without loss to the type `P` of a key field.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be used for a key field of type `{P}`",
    label = "expected `{P}`",
    note = "convert it first, for example with `u64::from(..)` or `u64::try_from(..)?`"
)]
pub trait IntoField<P> {
    fn into_field(self) -> P;
}

macro_rules! identity_part {
    ($($t:ty)*) => { $(
        impl IntoField<$t> for $t {
            fn into_field(self) -> $t {
                self
            }
        }
    )* };
}

pub(super) use identity_part;

identity_part! { u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 bool char String Vec<u8> }

impl IntoField<String> for &str {
    fn into_field(self) -> String {
        self.to_owned()
    }
}

impl IntoField<String> for &String {
    fn into_field(self) -> String {
        self.clone()
    }
}

impl IntoField<Vec<u8>> for &[u8] {
    fn into_field(self) -> Vec<u8> {
        self.to_vec()
    }
}

impl IntoField<Vec<u8>> for &Vec<u8> {
    fn into_field(self) -> Vec<u8> {
        self.clone()
    }
}

impl<const N: usize> IntoField<Vec<u8>> for &[u8; N] {
    fn into_field(self) -> Vec<u8> {
        self.to_vec()
    }
}

impl<const N: usize> IntoField<[u8; N]> for [u8; N] {
    fn into_field(self) -> [u8; N] {
        self
    }
}

impl<const N: usize> IntoField<[u8; N]> for &[u8; N] {
    fn into_field(self) -> [u8; N] {
        *self
    }
}

impl<P, T: IntoField<P>> IntoField<Option<P>> for Option<T> {
    fn into_field(self) -> Option<P> {
        self.map(T::into_field)
    }
}

macro_rules! tuples {
    ($(($($t:ident $p:ident)*))*) => { $(
        impl<$($p, $t: IntoField<$p>),*> IntoField<($($p,)*)> for ($($t,)*) {
            #[allow(non_snake_case)]
            fn into_field(self) -> ($($p,)*) {
                let ($($t,)*) = self;
                ($($t.into_field(),)*)
            }
        }
    )* };
}

tuples! { (A P) (A P B Q) (A P B Q C R) (A P B Q C R D S) (A P B Q C R D S E T) (A P B Q C R D S E T F U) }
