//! Bytes that are equal for equal records, also in different processes. A stored value is not: a `HashMap` has a random order.

use super::{AnyRecord, codec_error};
use crate::error::Error;
use crate::schema::codec::{self, CodecError};
use crate::schema::outline::Outline;
use crate::schema::record::Record;

/// Returns bytes by which to compare two records of one type and version. They cannot be decoded.
pub fn comparable_bytes<R: Record>(record: &R) -> Result<Vec<u8>, Error> {
    let failed = |reason: String| codec_error(R::NAME, reason);
    let format = R::__format().map_err(failed)?;
    // An outline has a node for each byte of a `Vec<u8>`.
    if !format.shape.may_have_random_order() {
        return record.__encode();
    }

    let outline = AnyRecord::outline(record, format.encoding).map_err(failed)?;
    let mut bytes = Vec::new();
    append(&outline.with_sorted_maps(), &mut bytes).map_err(|error| failed(error.to_string()))?;
    Ok(bytes)
}

/// Unlike bincode, this writes the kind of each value. Otherwise `true` and `1` in a JSON value would be equal.
fn append(outline: &Outline, out: &mut Vec<u8>) -> Result<(), CodecError> {
    out.push(kind_of(outline));
    match outline {
        Outline::Option(Some(inner)) | Outline::Newtype(inner) => append(inner, out),
        Outline::Seq(elements) | Outline::Tuple(elements) => {
            codec::encode_into(&elements.len(), out)?;
            elements.iter().try_for_each(|element| append(element, out))
        }
        Outline::Map(entries) => {
            codec::encode_into(&entries.len(), out)?;
            entries.iter().flat_map(|(key, value)| [key, value]).try_for_each(|part| append(part, out))
        }
        Outline::Struct(_, fields) => {
            codec::encode_into(&fields.len(), out)?;
            for (name, value) in fields {
                codec::encode_into(&(name, value.is_some()), out)?;
                value.iter().try_for_each(|value| append(value, out))?;
            }
            Ok(())
        }
        Outline::Variant(variant) => {
            codec::encode_into(&(variant.name, variant.fields.is_some()), out)?;
            variant.fields.iter().try_for_each(|fields| append(fields, out))
        }
        leaf => codec::encode_into(leaf, out),
    }
}

fn kind_of(outline: &Outline) -> u8 {
    match outline {
        Outline::Bool(_) => 0,
        Outline::I8(_) | Outline::I16(_) | Outline::I32(_) | Outline::I64(_) | Outline::I128(_) => 1,
        Outline::U8(_) | Outline::U16(_) | Outline::U32(_) | Outline::U64(_) | Outline::U128(_) => 2,
        Outline::F32(_) | Outline::F64(_) => 3,
        Outline::Char(_) | Outline::Text(_) => 4,
        Outline::Bytes(_) => 5,
        Outline::Unit => 6,
        Outline::Option(None) => 7,
        Outline::Option(Some(_)) => 8,
        Outline::Newtype(_) => 9,
        Outline::Seq(_) | Outline::Tuple(_) => 10,
        Outline::Map(_) => 11,
        Outline::Struct(..) => 12,
        Outline::Variant(_) => 13,
    }
}
