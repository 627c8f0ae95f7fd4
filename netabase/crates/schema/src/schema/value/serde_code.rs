//! The user's `Serialize` and `Deserialize` of a record type, as function pointers. So the code that calls them is compiled once,
//! and not for each record type.
//!
//! If a field has `#[netabase(store)]`, the derive generates a *mirror*: the struct without the attributes that skip the field.
//! The functions then call the code that serde derives for the mirror.

use std::any::TypeId;
use std::sync::OnceLock;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::fits::fits;
use super::format::{Read, Serde};
use super::{AnyRecord, Declared, RecordRows, ValueFormat, json};
use crate::schema::codec::Encoding;
use crate::schema::codec::{self, CodecError, Gap};
use crate::schema::outline::Outline;
use crate::schema::record::Record;
use crate::schema::shape::{Shape, Tracer};

#[doc(hidden)]
#[derive(Debug)]
pub struct Writer<R> {
    fits: fn(&R, &Shape) -> bool,
    bincode: fn(&R, &mut Vec<u8>) -> Result<(), CodecError>,
    outline: fn(&R, bool) -> Result<Outline, String>,
}

#[doc(hidden)]
#[derive(Debug)]
pub struct Reader<R> {
    pub(super) read: Read<R>,
    pub(super) sample: fn(Tracer<'_, '_>) -> Option<R>,
}

fn read<T: DeserializeOwned>(encoding: Encoding, gaps: &[Gap], payload: &[u8]) -> Result<T, String> {
    match encoding {
        Encoding::Bincode => codec::decode_with_gaps(payload, gaps).map_err(|error| error.to_string()),
        Encoding::Json => serde_json::from_slice(payload).map_err(|error| json::reason(payload, &error)),
    }
}

impl<R: Record> AnyRecord for R {
    fn fits(&self, shape: &Shape) -> bool {
        (R::__writer().fits)(self, shape)
    }

    fn bincode(&self, out: &mut Vec<u8>) -> Result<(), CodecError> {
        (R::__writer().bincode)(self, out)
    }

    fn outline(&self, encoding: Encoding) -> Result<Outline, String> {
        (R::__writer().outline)(self, encoding == Encoding::Json)
    }

    fn rows(&self) -> RecordRows {
        RecordRows { key: crate::schema::Key::to_bytes(&self.key()), index_keys: self.__index_keys() }
    }
}

/// Requires `serde::Serialize`, to encode the record.
#[diagnostic::on_unimplemented(
    message = "the record `{Self}` does not implement `serde::Serialize`",
    label = "add `#[derive(serde::Serialize)]` to this struct",
    note = "`serde` must be a dependency with the feature `derive`"
)]
pub trait RecordSerialize: Sized {
    #[doc(hidden)]
    fn __writer() -> Writer<Self>;
}

#[diagnostic::do_not_recommend]
impl<T: Serialize> RecordSerialize for T {
    fn __writer() -> Writer<T> {
        Writer { fits, bincode: codec::encode_into, outline: Outline::of }
    }
}

/// Requires `serde::Deserialize`, to decode the record.
#[diagnostic::on_unimplemented(
    message = "the record `{Self}` does not implement `serde::Deserialize`",
    label = "add `#[derive(serde::Deserialize)]` to this struct",
    note = "`serde` must be a dependency with the feature `derive`"
)]
pub trait RecordDeserialize: Sized {
    #[doc(hidden)]
    fn __reader() -> Reader<Self>;
}

#[diagnostic::do_not_recommend]
impl<T: DeserializeOwned> RecordDeserialize for T {
    fn __reader() -> Reader<T> {
        Reader { read, sample: |tracer| T::deserialize(tracer).ok() }
    }
}

/// A record with a mirror.
#[doc(hidden)]
pub trait Mirror: Sized {
    fn __serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error>;
    fn __deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>;

    fn __writer() -> Writer<Self> {
        Writer {
            fits: |record, shape| fits(&Mirrored(record), shape),
            bincode: |record, out| codec::encode_into(&Mirrored(record), out),
            outline: |record, is_human_readable| Outline::of(&Mirrored(record), is_human_readable),
        }
    }

    fn __reader() -> Reader<Self> {
        Reader {
            read: |encoding, gaps, payload| read(encoding, gaps, payload).map(|Mirrored(record)| record),
            sample: |tracer| Self::__deserialize(tracer).ok(),
        }
    }
}

struct Mirrored<R>(R);

impl<R: Mirror> Serialize for Mirrored<&R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.__serialize(serializer)
    }
}

impl<'de, R: Mirror> Deserialize<'de> for Mirrored<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        R::__deserialize(deserializer).map(Mirrored)
    }
}

impl Serde {
    fn of<R: Record>() -> Serde {
        Serde {
            id: TypeId::of::<R>(),
            has_computed_keys: R::__VTABLE.indexes.iter().any(|index| index.is_computed),
            sample: |tracer| Some(Box::new((R::__reader().sample)(tracer)?)),
            read: |encoding, gaps, payload| Ok(Box::new((R::__reader().read)(encoding, gaps, payload)?)),
        }
    }
}

/// The formats of a struct, in a static of the generated `__format`. A generic struct has one for each list of arguments.
#[doc(hidden)]
#[derive(Debug)]
pub struct Formats(OnceLock<Box<Known>>);

impl Formats {
    #[expect(clippy::new_without_default, reason = "only used for statics")]
    #[must_use]
    pub const fn new() -> Formats {
        Formats(OnceLock::new())
    }

    /// Returns the format of the values of `R`, or the reason why they cannot be stored.
    #[inline]
    pub fn of<R: Record>(&'static self, declared: &Declared) -> Result<&'static ValueFormat, String> {
        match self.0.get().filter(|first| first.id == TypeId::of::<R>()) {
            Some(first) => first.format.as_ref().map_err(String::clone),
            None => self.find_or_add(declared, Serde::of::<R>()),
        }
    }

    fn find_or_add(&'static self, declared: &Declared, serde: Serde) -> Result<&'static ValueFormat, String> {
        let new =
            || Box::new(Known { id: serde.id, format: ValueFormat::new(declared, serde), others: Formats::new() });
        let known = self.0.get_or_init(new);
        if known.id == serde.id {
            known.format.as_ref().map_err(String::clone)
        } else {
            known.others.find_or_add(declared, serde)
        }
    }
}

#[derive(Debug)]
struct Known {
    id: TypeId,
    format: Result<ValueFormat, String>,
    others: Formats,
}
