//! Turns records into stored values and back.
//!
//! ```text
//! bincode  [version][the fields]
//! JSON     [version][codec(key and index keys)][the text of serde_json]
//! ```
//! The keys of computed indexes follow: see `computed`.
//!
//! Invariants:
//! - A value is only written if reading it gives the same value.
//! - The encoding of a version follows from the program alone, so all nodes and clients choose the same one.

mod adjust;
mod comparable;
pub(super) mod computed;
pub(super) mod draft;
mod field_notes;
mod fits;
mod format;
pub(super) mod json;
mod loss;
mod refusal;
mod serde_code;

use self::adjust::{Deviation, adjust};
pub use self::comparable::comparable_bytes;
pub(crate) use self::field_notes::FieldNotes;
pub use self::format::RecordRows;
pub(super) use self::format::{AnyRecord, attempt};
pub use self::format::{Declared, ValueFormat};
pub use self::serde_code::{Formats, Mirror, Reader, RecordDeserialize, RecordSerialize, Writer};
use super::codec::Encoding;
use super::index::{IndexKeys, check_rows_of};
use super::outline::Outline;
use super::record::{Record, RecordVtable, unknown_version};
use crate::error::Error;

const OTHER_KEYS: &str = "its key or an indexed field differs from what it is stored under";

/// Returns the stored value of a record, for the generated `__encode`.
#[doc(hidden)]
pub fn encode<R: Record>(record: &R) -> Result<Vec<u8>, Error> {
    encode_any(&R::__VTABLE, record, &|| record.__computed_keys())
}

fn encode_any(
    vtable: &RecordVtable,
    record: &dyn AnyRecord,
    computed_keys: &dyn Fn() -> Vec<IndexKeys>,
) -> Result<Vec<u8>, Error> {
    let write = || {
        let format = (vtable.format)()?;
        let indexes = vtable.indexes;
        let mut value = format.write(record)?;
        if format.has_computed_keys || indexes.iter().any(|index| index.many.is_some()) {
            let mut rows = record.rows();
            let computed = computed_keys();
            if format.has_computed_keys {
                computed::append(&mut value, Some(&computed));
            }
            computed::fill(indexes, &mut rows.index_keys, computed)?;
            check_rows_of(vtable, &rows.index_keys, rows.key.len())?;
        }
        Ok(value)
    };
    write().map_err(|reason| codec_error(vtable.name, reason))
}

/// Encodes a record without the nested fields that later versions have added. `None` if it has a variant of a later version.
#[doc(hidden)]
pub fn encode_with_loss<R: Record>(record: &R) -> Option<Vec<u8>> {
    if let Ok(value) = record.__encode() {
        return Some(value);
    }

    let format = R::__format().ok()?;
    let mut outline = record.outline(format.encoding).ok()?;
    if let Some((Deviation::AddedLater, _)) = adjust(&mut outline, format) {
        return None;
    }
    let payload = format.payload(&outline).ok()?;
    (R::__reader().read)(format.encoding, &format.gaps, &payload).ok()?.__encode().ok()
}

/// Decodes a stored value of the version of `R`, for the generated `__decode`.
#[doc(hidden)]
pub fn decode<R: Record>(value: &[u8]) -> Result<R, Error> {
    let read = || {
        let format = R::__format()?;
        let (keys, payload) = format.split(value)?;
        let record = (R::__reader().read)(format.encoding, &format.gaps, payload)?;
        if keys.is_some_and(|keys| keys != record.rows()) {
            return Err(OTHER_KEYS.to_owned());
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
        let value = if self.has_computed_keys { computed::split(value)?.0 } else { value };
        match value.split_first() {
            Some((version, _)) if *version != self.version => Err(unknown_version(*version)),
            Some((_, fields)) if self.encoding == Encoding::Bincode => Ok((None, fields)),
            Some(_) => json::split(value),
            None => Err("the stored value is empty".to_owned()),
        }
    }

    /// Returns the stored value of an outline, if the user's types accept it.
    pub(super) fn value_of(&self, outline: &Outline) -> Option<Vec<u8>> {
        attempt(|| self.round_trip(outline).ok())
    }

    fn write(&self, value: &dyn AnyRecord) -> Result<Vec<u8>, String> {
        if self.encoding == Encoding::Json || self.has_untraced_change || !value.fits(&self.shape) {
            return self.write_checked(value);
        }

        const KEPT_BYTES_MAX: usize = 16 << 10;
        thread_local!(static BUFFER: std::cell::Cell<Vec<u8>> = const { std::cell::Cell::new(Vec::new()) });
        let mut out = BUFFER.try_with(std::cell::Cell::take).unwrap_or_default();
        out.clear();
        out.push(self.version);
        value.bincode(&mut out).map_err(|error| error.to_string())?;
        if out.capacity() > KEPT_BYTES_MAX {
            return Ok(out);
        }
        // One allocation of the exact size, instead of one for each doubling.
        let exact = out.clone();
        let _ = BUFFER.try_with(|buffer| buffer.set(out));
        Ok(exact)
    }
}
