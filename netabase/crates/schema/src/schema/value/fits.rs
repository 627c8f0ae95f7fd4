//! A serializer without output: it checks that a value is written exactly as its shape says that it is read.
//!
//! Every write runs it, so it allocates nothing and gives no reason. `adjust` finds the reason.

use std::{fmt, slice};

use serde::ser::{self, Serialize, Serializer};

use crate::schema::shape::{Field, Form, Kind, Shape, TypeShape};

/// Whether bincode writes the value so that the type with this shape reads it.
pub(super) fn fits<T: Serialize>(value: &T, shape: &Shape) -> bool {
    value.serialize(Expected { types: &shape.types, form: &shape.root }).is_ok()
}

#[derive(Debug, thiserror::Error)]
#[error("the value does not have the shape")]
struct Misfit;

impl ser::Error for Misfit {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Misfit
    }
}

type Result<T = ()> = std::result::Result<T, Misfit>;

#[inline]
fn require(condition: bool) -> Result {
    if condition { Ok(()) } else { Err(Misfit) }
}

#[derive(Clone, Copy)]
struct Expected<'s> {
    types: &'s [TypeShape],
    form: &'s Form,
}

impl<'s> Expected<'s> {
    #[inline]
    fn leaf(self, name: &str) -> Result {
        require(matches!(self.form, Form::Leaf(leaf) if leaf == name))
    }

    #[inline]
    fn kind(self) -> Result<&'s Kind> {
        let Form::Type(id) = self.form else { return Err(Misfit) };
        Ok(&self.types.get(*id as usize).ok_or(Misfit)?.kind)
    }

    #[inline]
    fn structure(self) -> Result<Fields<'s>> {
        let Kind::Struct(fields) = self.kind()? else { return Err(Misfit) };
        Ok(Fields { types: self.types, left: fields.iter() })
    }

    #[inline]
    fn variant(self, index: u32, name: &str) -> Result<Fields<'s>> {
        let Kind::Enum(variants) = self.kind()? else { return Err(Misfit) };
        let variant = variants.get(index as usize).filter(|variant| variant.name == name).ok_or(Misfit)?;
        Ok(Fields { types: self.types, left: variant.fields.iter() })
    }
}

macro_rules! leaves {
    ($($method:ident($type:ty) => $name:literal;)*) => { $(
        #[inline]
        fn $method(self, _: $type) -> Result {
            self.leaf($name)
        }
    )* };
}

impl<'s> Serializer for Expected<'s> {
    type Ok = ();
    type Error = Misfit;
    type SerializeSeq = Repeated<'s>;
    type SerializeMap = Entries<'s>;
    type SerializeTuple = Elements<'s>;
    type SerializeTupleStruct = Fields<'s>;
    type SerializeTupleVariant = Fields<'s>;
    type SerializeStruct = Fields<'s>;
    type SerializeStructVariant = Fields<'s>;

    leaves! {
        serialize_bool(bool) => "bool";
        serialize_i8(i8) => "i8";
        serialize_i16(i16) => "i16";
        serialize_i32(i32) => "i32";
        serialize_i64(i64) => "i64";
        serialize_i128(i128) => "i128";
        serialize_u8(u8) => "u8";
        serialize_u16(u16) => "u16";
        serialize_u32(u32) => "u32";
        serialize_u64(u64) => "u64";
        serialize_u128(u128) => "u128";
        serialize_f32(f32) => "f32";
        serialize_f64(f64) => "f64";
        serialize_char(char) => "char";
        serialize_str(&str) => "string";
        serialize_bytes(&[u8]) => "bytes";
        serialize_unit_struct(&'static str) => "unit";
    }

    fn collect_str<T: fmt::Display + ?Sized>(self, _: &T) -> Result {
        self.leaf("string")
    }

    fn serialize_unit(self) -> Result {
        self.leaf("unit")
    }

    #[inline]
    fn serialize_none(self) -> Result {
        require(matches!(self.form, Form::Option(_)))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        let Form::Option(form) = self.form else { return Err(Misfit) };
        value.serialize(Expected { form, ..self })
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result {
        value.serialize(self.structure()?.only()?)
    }

    #[inline]
    fn serialize_unit_variant(self, _: &'static str, index: u32, name: &'static str) -> Result {
        self.variant(index, name)?.finish()
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        index: u32,
        name: &'static str,
        value: &T,
    ) -> Result {
        value.serialize(self.variant(index, name)?.only()?)
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Repeated<'s>> {
        let (Form::Seq(form), Some(left)) = (self.form, length) else { return Err(Misfit) };
        Ok(Repeated { element: Expected { form, ..self }, left })
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Entries<'s>> {
        let (Form::Map(key, value), Some(left)) = (self.form, length) else { return Err(Misfit) };
        Ok(Entries { keys: Repeated { element: Expected { form: key, ..self }, left }, value })
    }

    fn serialize_tuple(self, _: usize) -> Result<Elements<'s>> {
        match self.form {
            Form::Array(length, form) => {
                Ok(Elements::Equal(Repeated { element: Expected { form, ..self }, left: *length as usize }))
            }
            Form::Tuple(forms) => Ok(Elements::Different(self.types, forms.iter())),
            _ => Err(Misfit),
        }
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Fields<'s>> {
        self.structure()
    }

    #[inline]
    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Fields<'s>> {
        self.structure()
    }

    fn serialize_tuple_variant(self, _: &'static str, index: u32, name: &'static str, _: usize) -> Result<Fields<'s>> {
        self.variant(index, name)
    }

    fn serialize_struct_variant(self, _: &'static str, index: u32, name: &'static str, _: usize) -> Result<Fields<'s>> {
        self.variant(index, name)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// The fields that a struct or a variant has still to write.
struct Fields<'s> {
    types: &'s [TypeShape],
    left: slice::Iter<'s, Field>,
}

impl<'s> Fields<'s> {
    #[inline]
    fn next(&mut self, name: Option<&str>) -> Result<Expected<'s>> {
        let field = self.left.next().filter(|field| name.is_none_or(|name| field.name == name)).ok_or(Misfit)?;
        Ok(Expected { types: self.types, form: &field.form })
    }

    fn only(mut self) -> Result<Expected<'s>> {
        let field = self.next(None)?;
        self.finish().map(|()| field)
    }

    #[inline]
    fn finish(self) -> Result {
        require(self.left.len() == 0)
    }
}

/// The elements that a sequence or an array has still to write.
struct Repeated<'s> {
    element: Expected<'s>,
    left: usize,
}

impl<'s> Repeated<'s> {
    #[inline]
    fn next(&mut self) -> Result<Expected<'s>> {
        self.left = self.left.checked_sub(1).ok_or(Misfit)?;
        Ok(self.element)
    }

    #[inline]
    fn finish(self) -> Result {
        require(self.left == 0)
    }
}

/// The elements that a tuple has still to write.
enum Elements<'s> {
    Equal(Repeated<'s>),
    Different(&'s [TypeShape], slice::Iter<'s, Form>),
}

impl<'s> Elements<'s> {
    #[inline]
    fn next(&mut self) -> Result<Expected<'s>> {
        match self {
            Elements::Equal(elements) => elements.next(),
            Elements::Different(types, left) => Ok(Expected { types, form: left.next().ok_or(Misfit)? }),
        }
    }

    fn finish(self) -> Result {
        match self {
            Elements::Equal(elements) => elements.finish(),
            Elements::Different(_, left) => require(left.len() == 0),
        }
    }
}

macro_rules! parts {
    ($($trait:ident for $type:ident: $method:ident($($name:ident)?) => next($($argument:expr)?);)*) => { $(
        impl ser::$trait for $type<'_> {
            type Ok = ();
            type Error = Misfit;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result {
                value.serialize(self.next($($argument)?)?)
            }

            #[inline]
            fn end(self) -> Result {
                self.finish()
            }
        }
    )* };
}

parts! {
    SerializeSeq for Repeated: serialize_element() => next();
    SerializeTuple for Elements: serialize_element() => next();
    SerializeTupleStruct for Fields: serialize_field() => next(None);
    SerializeTupleVariant for Fields: serialize_field() => next(None);
    SerializeStruct for Fields: serialize_field(name) => next(Some(name));
    SerializeStructVariant for Fields: serialize_field(name) => next(Some(name));
}

/// The entries that a map has still to write.
struct Entries<'s> {
    keys: Repeated<'s>,
    value: &'s Form,
}

impl ser::SerializeMap for Entries<'_> {
    type Ok = ();
    type Error = Misfit;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result {
        key.serialize(self.keys.next()?)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        value.serialize(Expected { form: self.value, ..self.keys.element })
    }

    fn end(self) -> Result {
        self.keys.finish()
    }
}
