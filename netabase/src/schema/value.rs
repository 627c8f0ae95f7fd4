//! Turns records into stored values and back.
//!
//! ```text
//! bincode  [version][the fields]
//! JSON     [version][codec(key and index keys)][the text of serde_json]
//! ```
//! Invariants:
//! - A value is only written if reading it gives the same value.
//! - The encoding of a version follows from the program alone, so all nodes and clients choose the same one.

mod adjust;
mod fits;
mod format;
pub(super) mod json;
mod mirror;
mod refusal;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::format::{Declared, Encoding, Formats, ValueFormat};
pub(super) use self::mirror::StoredAs;
pub use self::mirror::{Mirror, Mirrored};
use super::codec::{self, CodecError};
use super::outline::Outline;
use super::record::{Record, RecordRows, unknown_version};
use super::shape::{Shape, Tracer};
use crate::error::Error;

/// Returns the stored value of a record, for the generated `__encode`. `T` is the type that serde sees.
#[doc(hidden)]
pub fn encode<R: Record, T: StoredAs<R> + RecordSerialize>(record: &R) -> Result<Vec<u8>, Error> {
    let write = |value: &T| R::__format()?.write(value.__writable());
    T::lend(record, write).map_err(|reason| codec_error(R::NAME, reason))
}

/// Decodes a stored value of the version of `R`, for the generated `__decode`.
#[doc(hidden)]
pub fn decode<R: Record, T: StoredAs<R> + RecordDeserialize>(value: &[u8]) -> Result<R, Error> {
    let read = || {
        let format = R::__format()?;
        let (keys, payload) = format.split(value)?;
        let record = T::__read(format, payload)?.into_record();
        if keys.is_some_and(|keys| keys != RecordRows::of(&record)) {
            return Err("its key or an indexed field differs from what it was stored under".to_owned());
        }
        Ok(record)
    };
    read().map_err(|reason| codec_error(R::NAME, reason))
}

pub(super) fn codec_error(record: &str, reason: String) -> Error {
    Error::Codec { record: record.to_owned(), reason }
}

impl ValueFormat {
    /// Returns the keys that travel with a stored value, and the encoded record.
    #[inline]
    pub(super) fn split<'v>(&self, value: &'v [u8]) -> Result<(Option<RecordRows>, &'v [u8]), String> {
        match value.split_first() {
            Some((version, _)) if *version != self.version => Err(unknown_version(*version)),
            Some((_, fields)) if self.encoding == Encoding::Bincode => Ok((None, fields)),
            Some(_) => json::split(value),
            None => Err("the stored value is empty".to_owned()),
        }
    }

    fn write(&self, value: &dyn Writable) -> Result<Vec<u8>, String> {
        if self.encoding == Encoding::Json || self.has_untraced_change || !value.fits(&self.shape) {
            return self.write_checked(value);
        }
        let mut out = vec![self.version];
        value.bincode(&mut out).map_err(|error| error.to_string())?;
        Ok(out)
    }
}

/// A record with `Serialize`, as a trait object. The code that uses it is compiled once, and not for each record type.
#[doc(hidden)]
pub trait Writable {
    fn fits(&self, shape: &Shape) -> bool;
    fn bincode(&self, out: &mut Vec<u8>) -> Result<(), CodecError>;
    fn outline(&self, encoding: Encoding) -> Result<Outline, String>;
}

impl<T: Serialize> Writable for T {
    fn fits(&self, shape: &Shape) -> bool {
        fits::fits(self, shape)
    }

    fn bincode(&self, out: &mut Vec<u8>) -> Result<(), CodecError> {
        codec::encode_into(self, out)
    }

    fn outline(&self, encoding: Encoding) -> Result<Outline, String> {
        Outline::of(self, encoding == Encoding::Json)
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
    fn __writable(&self) -> &dyn Writable;
    #[doc(hidden)]
    fn __boxed(self) -> Box<dyn Writable>
    where
        Self: 'static;
}

#[diagnostic::do_not_recommend]
impl<T: Serialize> RecordSerialize for T {
    fn __writable(&self) -> &dyn Writable {
        self
    }

    fn __boxed(self) -> Box<dyn Writable>
    where
        Self: 'static,
    {
        Box::new(self)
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
    fn __read(format: &ValueFormat, payload: &[u8]) -> Result<Self, String>;
    #[doc(hidden)]
    fn __sample(tracer: Tracer<'_, '_>) -> Option<Self>;
}

#[diagnostic::do_not_recommend]
impl<T: DeserializeOwned> RecordDeserialize for T {
    fn __read(format: &ValueFormat, payload: &[u8]) -> Result<Self, String> {
        match format.encoding {
            Encoding::Bincode => codec::decode_with_gaps(payload, &format.gaps).map_err(|error| error.to_string()),
            Encoding::Json => serde_json::from_slice(payload).map_err(|error| json::reason(payload, &error)),
        }
    }

    fn __sample(tracer: Tracer<'_, '_>) -> Option<Self> {
        T::deserialize(tracer).ok()
    }
}
