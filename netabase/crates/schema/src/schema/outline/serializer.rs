//! The serializer that builds an [`Outline`].

use std::fmt;

use serde::ser::{self, Serialize, Serializer};

use super::{Outline, Path, WrittenField, WrittenVariant, place};

/// The error of a user's `Serialize`.
#[derive(Debug, thiserror::Error)]
#[error(
    "serde refuses to write {} ({reason}): store another value, or change its `Serialize` or `#[serde(skip)]`",
    place(.path)
)]
pub(super) struct Unwritable {
    path: Path,
    reason: String,
}

impl ser::Error for Unwritable {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Unwritable { path: Path::new(), reason: reason.to_string() }
    }
}

type Result<T = Outline> = std::result::Result<T, Unwritable>;

#[derive(Clone, Copy)]
pub(super) struct Outliner {
    pub(super) is_human_readable: bool,
}

/// A value with several parts, while they are written.
pub(super) struct Parts {
    outliner: Outliner,
    /// The name of the struct or variant.
    name: &'static str,
    variant: Option<WrittenVariant>,
    /// Of a map: keys and values in turn.
    elements: Vec<Outline>,
    fields: Vec<WrittenField>,
}

impl Outliner {
    fn parts(self, name: &'static str, variant: Option<WrittenVariant>) -> Result<Parts> {
        Ok(Parts { outliner: self, name, variant, elements: Vec::new(), fields: Vec::new() })
    }
}

fn variant(owner: &'static str, index: u32, name: &'static str) -> WrittenVariant {
    WrittenVariant { owner, name, index, fields: None }
}

macro_rules! leaves {
    ($($method:ident($type:ty) => $outline:expr;)*) => { $(
        fn $method(self, value: $type) -> Result {
            Ok($outline(value))
        }
    )* };
}

impl Serializer for Outliner {
    type Ok = Outline;
    type Error = Unwritable;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    leaves! {
        serialize_bool(bool) => Outline::Bool;
        serialize_i8(i8) => Outline::I8;
        serialize_i16(i16) => Outline::I16;
        serialize_i32(i32) => Outline::I32;
        serialize_i64(i64) => Outline::I64;
        serialize_i128(i128) => Outline::I128;
        serialize_u8(u8) => Outline::U8;
        serialize_u16(u16) => Outline::U16;
        serialize_u32(u32) => Outline::U32;
        serialize_u64(u64) => Outline::U64;
        serialize_u128(u128) => Outline::U128;
        serialize_f32(f32) => |value: f32| Outline::F32(value.to_bits());
        serialize_f64(f64) => |value: f64| Outline::F64(value.to_bits());
        serialize_char(char) => Outline::Char;
        serialize_str(&str) => |value: &str| Outline::Text(value.to_owned());
        serialize_bytes(&[u8]) => |value: &[u8]| Outline::Bytes(value.to_owned());
        serialize_unit_struct(&'static str) => |_| Outline::Unit;
    }

    fn serialize_unit(self) -> Result {
        Ok(Outline::Unit)
    }

    fn serialize_none(self) -> Result {
        Ok(Outline::Option(None))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        Ok(Outline::Option(Some(Box::new(value.serialize(self)?))))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result {
        Ok(Outline::Newtype(Box::new(value.serialize(self)?)))
    }

    fn serialize_unit_variant(self, owner: &'static str, index: u32, name: &'static str) -> Result {
        Ok(Outline::Variant(Box::new(variant(owner, index, name))))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        owner: &'static str,
        index: u32,
        name: &'static str,
        value: &T,
    ) -> Result {
        let fields = Some(self.serialize_newtype_struct(name, value)?);
        Ok(Outline::Variant(Box::new(WrittenVariant { fields, ..variant(owner, index, name) })))
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Result {
        let mut elements: Vec<_> =
            elements.into_iter().map(|element| element.serialize(self)).collect::<Result<_>>()?;
        // Only the name of the type shows that the order is random.
        if std::any::type_name::<I>().split('<').next().is_some_and(|name| name.ends_with("::HashSet")) {
            elements.sort_unstable();
        }
        Ok(Outline::Seq(elements))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts> {
        self.parts("", None)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Parts> {
        self.parts("", None)
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts> {
        self.parts("", None)
    }

    fn serialize_tuple_struct(self, name: &'static str, _: usize) -> Result<Parts> {
        self.parts(name, None)
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Parts> {
        self.parts(name, None)
    }

    fn serialize_tuple_variant(self, owner: &'static str, index: u32, name: &'static str, _: usize) -> Result<Parts> {
        self.parts(name, Some(variant(owner, index, name)))
    }

    fn serialize_struct_variant(self, owner: &'static str, index: u32, name: &'static str, _: usize) -> Result<Parts> {
        self.parts(name, Some(variant(owner, index, name)))
    }

    fn is_human_readable(&self) -> bool {
        self.is_human_readable
    }
}

impl Parts {
    fn element(&mut self, element: Result) -> Result<()> {
        self.elements.push(element?);
        Ok(())
    }

    fn field(&mut self, name: &'static str, value: Option<Result>) -> Result<()> {
        let within = |mut error: Unwritable| {
            error.path.insert(0, name);
            error
        };
        self.fields.push((name, value.transpose().map_err(within)?));
        Ok(())
    }

    fn end_with(mut self, outline: fn(Parts) -> Outline) -> Result {
        Ok(match self.variant.take() {
            Some(variant) => Outline::Variant(Box::new(WrittenVariant { fields: Some(outline(self)), ..variant })),
            None => outline(self),
        })
    }
}

macro_rules! elements {
    ($($trait:ident::$method:ident => $outline:ident;)*) => { $(
        impl ser::$trait for Parts {
            type Ok = Outline;
            type Error = Unwritable;

            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
                self.element(value.serialize(self.outliner))
            }

            fn end(self) -> Result {
                self.end_with(|parts| Outline::$outline(parts.elements))
            }
        }
    )* };
}

elements! {
    SerializeSeq::serialize_element => Seq;
    SerializeTuple::serialize_element => Tuple;
    SerializeTupleStruct::serialize_field => Tuple;
    SerializeTupleVariant::serialize_field => Tuple;
}

macro_rules! fields {
    ($($trait:ident)*) => { $(
        impl ser::$trait for Parts {
            type Ok = Outline;
            type Error = Unwritable;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<()> {
                self.field(name, Some(value.serialize(self.outliner)))
            }

            fn skip_field(&mut self, name: &'static str) -> Result<()> {
                self.field(name, None)
            }

            fn end(self) -> Result {
                self.end_with(|parts| Outline::Struct(parts.name, parts.fields))
            }
        }
    )* };
}

fields! { SerializeStruct SerializeStructVariant }

impl ser::SerializeMap for Parts {
    type Ok = Outline;
    type Error = Unwritable;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.element(key.serialize(self.outliner))
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.element(value.serialize(self.outliner))
    }

    fn end(self) -> Result {
        let mut elements = self.elements.into_iter();
        Ok(Outline::Map(std::iter::from_fn(|| elements.next().zip(elements.next())).collect()))
    }
}
