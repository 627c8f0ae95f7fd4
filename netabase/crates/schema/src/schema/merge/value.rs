//! Encodes and decodes a record with merged fields. `parts.rs` has the format.

use bytes::Bytes;

use super::parts::{joined, merged_parts, split};
use super::{MergedField, TYPE_NAMES};
use crate::error::{Error, Result};
use crate::schema::codec::Encoding;
use crate::schema::outline::place;
use crate::schema::record::Record;
use crate::schema::shape::{Form, Shape};
use crate::schema::value;
use crate::schema::value::{AnyRecord, codec_error};

fn decode_fields(value: &[u8], fields: Vec<&mut dyn MergedField>) -> Result<(), String> {
    merged_parts(value, fields.len())?.iter().zip(fields).try_for_each(|(part, field)| field.decode(part))
}

/// Makes a record that was stored equal to one that was read.
pub fn forget_changes<R: Record>(record: &mut R) {
    record.__merged_fields().into_iter().for_each(|field| field.forget_changes());
}

/// Returns the stored value of a record with merged fields, for the generated `__encode`.
#[doc(hidden)]
pub fn encode_merged<R: Record>(record: &R) -> Result<Vec<u8>> {
    let codec_error = |reason| codec_error(R::NAME, reason);
    let mut plain = record.__clone();
    let fields: Result<Vec<Bytes>, String> = plain.__merged_fields().into_iter().map(|field| field.take()).collect();
    let value = joined(&value::encode::<R>(&plain)?, &fields.map_err(codec_error)?).map_err(codec_error)?;
    // The elements of a `Set` have the user's types, and are written without an adjustment.
    let format = R::__format().map_err(codec_error)?;
    if format.encoding == Encoding::Json || !record.fits(&format.shape) {
        let outline = |record: &R| record.outline(Encoding::Json).map_err(codec_error);
        let read = decode_merged::<R>(&value)?;
        if let Some(path) = outline(record)?.difference(outline(&read)?) {
            return Err(codec_error(format!(
                "{} is not read from bincode as it is written: give its elements a type without skipped fields or variants",
                place(&path)
            )));
        }
    }
    Ok(value)
}

/// Decodes a record with merged fields, for the generated `__decode`.
#[doc(hidden)]
pub fn decode_merged<R: Record>(value: &[u8]) -> Result<R> {
    let (plain, _) = split(value).unwrap_or_default();
    with_merged_fields(value::decode::<R>(plain), value)
}

/// Gives a record the merged fields of a stored value. Those have no version: plain fields of an earlier one can come with all of them.
#[doc(hidden)]
pub fn with_merged_fields<R: Record>(record: Result<R>, value: &[u8]) -> Result<R> {
    let mut record = record?;
    decode_fields(value, record.__merged_fields()).map_err(|reason| codec_error(R::NAME, reason))?;
    Ok(record)
}

pub struct Update<R> {
    pub record: R,
    pub value: Bytes,
}

/// Decodes a stored record, changes it, and returns it with its new value.
///
/// If the change leaves the plain fields as they were, the new value has their stored bytes. Without that, a `HashMap`
/// would appear as changed, because it has another order each time it is decoded.
pub fn update<R: Record>(
    stored: &Bytes,
    change: impl FnOnce(R) -> Result<R>,
    to_value: impl FnOnce(&R) -> Result<Bytes>,
) -> Result<Update<R>> {
    let record = R::__decode(stored)?;
    if R::__VTABLE.merged.is_none() {
        let record = change(record)?;
        let value = to_value(&record)?;
        return Ok(Update { record, value });
    }
    let before = record.__encode()?;
    let mut record = change(record)?;
    check_assigned(&mut record, stored)?;
    let mut value = to_value(&record)?;
    if let (Some((before, _)), Some((after, _)), Some((stored, _))) = (split(&before), split(&value), split(stored))
        && before == after
    {
        value = [stored, &value[after.len()..]].concat().into();
    }
    forget_changes(&mut record);
    Ok(Update { record, value })
}

/// Fails if an update has assigned a value to a merged field, whose changes would not give that value.
fn check_assigned<R: Record>(record: &mut R, stored: &Bytes) -> Result<()> {
    let codec_error = |reason| codec_error(R::NAME, reason);
    let fields = record.__merged_fields();
    let parts = merged_parts(stored, fields.len()).map_err(codec_error)?;
    for (field, stored) in fields.into_iter().zip(parts) {
        if !field.follows_from(&stored).map_err(codec_error)? {
            let reason = format!(
                "a merged field of this `{}` was assigned another value: change the stored one instead, with `add` for a `Counter`, \
                 `set` for a `Set`, and `replace_range` for a `Text`",
                R::NAME
            );
            return Err(Error::InvalidCall { call: "update_record", reason });
        }
    }
    Ok(())
}

/// Returns an error if the shape of a record has a merged type anywhere but in its merged fields: there, concurrent
/// changes would be lost.
pub(in crate::schema) fn check_places(shape: &Shape, merged_fields: usize) -> Result<(), String> {
    let is_merged = |id: u32| shape.types.get(id as usize).is_some_and(|ty| TYPE_NAMES.contains(&&*ty.name));
    let mut forms: Vec<&Form> = shape.types.iter().flat_map(|ty| ty.kind.forms()).collect();
    let mut found = 0;
    while let Some(form) = forms.pop() {
        found += usize::from(matches!(form, Form::Type(id) if is_merged(*id)));
        forms.extend(form.children());
    }
    if found > merged_fields {
        return Err("a `Counter`, `Set` or `Text` must be the type of a field with `#[netabase(merge)]`".to_owned());
    }
    Ok(())
}
