//! Compares and combines the plain fields of eventually consistent records.

use super::{SeparateFields, catch_panic};
use crate::schema::outline::Outline;
use crate::schema::record::{Record, RecordVtable};
use crate::schema::value::AnyRecord as _;

/// Adds the plain fields to the vtable of a record type, for the generated `__VTABLE`.
#[doc(hidden)]
#[must_use]
pub const fn separate<R: Record>(vtable: RecordVtable, names: &'static [&'static str]) -> RecordVtable {
    RecordVtable { separate: Some(SeparateFields { names, changed: changed::<R>, combine: combine::<R> }), ..vtable }
}

fn changed<R: Record>(before: &[u8], after: &[u8]) -> Result<Vec<usize>, String> {
    catch_panic(|| {
        let (mut record, mut other) = (decode::<R>(before)?, decode::<R>(after)?);
        let (unchanged, encoding, mut changed) = (encode(&record)?, R::__format()?.encoding, Vec::new());
        let outline = |record: &R| record.outline(encoding).map(Outline::with_sorted_maps);
        for field in 0..R::__VTABLE.separate.map_or(0, |fields| fields.names.len()) {
            // Only the whole record has a `Serialize` with the attributes of its fields.
            record.__swap_field(&mut other, field);
            let value = encode(&record)?;
            // A `HashMap` has another order each time it is decoded. Its outline is sorted.
            let may_be_reordered = value != unchanged && value.len() == unchanged.len();
            let swapped = may_be_reordered.then(|| outline(&record)).transpose()?;
            record.__swap_field(&mut other, field);
            if value != unchanged && (swapped.is_none() || swapped != Some(outline(&record)?)) {
                changed.push(field);
            }
        }
        Ok(changed)
    })
}

fn combine<R: Record>(value: &[u8], other: &[u8], fields: &[usize]) -> Result<Vec<u8>, String> {
    catch_panic(|| {
        let (mut record, mut other) = (decode::<R>(value)?, decode::<R>(other)?);
        fields.iter().for_each(|field| record.__swap_field(&mut other, *field));
        encode(&record)
    })
}

fn decode<R: Record>(value: &[u8]) -> Result<R, String> {
    R::__decode(value).map_err(|error| error.to_string())
}

fn encode<R: Record>(record: &R) -> Result<Vec<u8>, String> {
    record.__encode().map_err(|error| error.to_string())
}
