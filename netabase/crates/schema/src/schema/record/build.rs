//! Builds the vtable of a record type for generated code. Its functions decode a stored value with the Rust type.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::{Record, RecordVtable, is_version};
use crate::error::Error;
use crate::schema::codec::Encoding;
use crate::schema::descriptor::RecordDescriptor;
use crate::schema::index::{IndexKeys, IndexVtable, check_rows_of};
use crate::schema::lookup::check_complete;
use crate::schema::merge::NewMergedFields;
use crate::schema::value::{AnyRecord, RecordRows, computed};

/// Builds the vtable of a record type, for the generated `__VTABLE`.
#[doc(hidden)]
#[must_use]
pub const fn vtable<R: Record>(
    version: u8,
    indexes: &'static [IndexVtable],
    describe: fn() -> Result<RecordDescriptor, String>,
    before: Option<&'static RecordVtable>,
) -> RecordVtable {
    let (rows, convert, format) = (rows::<R>, convert::<R>, R::__format);
    RecordVtable {
        indexes,
        rows,
        converted_keys: converted_keys::<R>,
        convert,
        convert_back: if R::__WRITES_BEFORE { convert_back::<R> } else { |_, _| None },
        step_back: if R::__WRITES_BEFORE { |value| R::__decode(value).ok()?.__step_back() } else { |_| None },
        has_retired_fields: R::__HAS_RETIRED_FIELDS || matches!(before, Some(before) if before.has_retired_fields),
        format,
        describe,
        before,
        has_own_from: R::__HAS_OWN_FROM,
        writes_before: R::__WRITES_BEFORE,
        ..RecordVtable::untyped(R::NAME, version)
    }
}

/// Marks a record type as eventually consistent: its writes do not go through consensus.
#[doc(hidden)]
#[must_use]
pub const fn eventual(vtable: RecordVtable) -> RecordVtable {
    RecordVtable { eventual: true, ..vtable }
}

/// Marks a record type as published.
#[doc(hidden)]
#[must_use]
pub const fn published(vtable: RecordVtable) -> RecordVtable {
    RecordVtable { published: true, ..vtable }
}

/// Marks the key of a record type as generated.
#[doc(hidden)]
#[must_use]
pub const fn generated(vtable: RecordVtable) -> RecordVtable {
    RecordVtable { generated: true, ..vtable }
}

/// Adds the filters to the vtable of a record type.
#[doc(hidden)]
#[must_use]
pub const fn filters<R: Record>(vtable: RecordVtable, filters: &'static [IndexVtable]) -> RecordVtable {
    RecordVtable { filters, filter_keys: filter_keys::<R>, ..vtable }
}

/// Marks a record type as retired.
#[doc(hidden)]
#[must_use]
pub const fn retired(vtable: RecordVtable) -> RecordVtable {
    RecordVtable { retired: true, ..vtable }
}

fn rows<R: Record>(value: &[u8]) -> Result<RecordRows, String> {
    rows_of(&R::__VTABLE, value, |value| Ok(R::__decode(value)?.rows()), decode_all_rows::<R>)
}

fn decode_all_rows<R: Record>(value: &[u8]) -> Result<RecordRows, Error> {
    Ok(all_rows(&R::__decode(value)?))
}

type DecodeRows = fn(&[u8]) -> Result<RecordRows, Error>;

fn rows_of(
    vtable: &RecordVtable,
    value: &[u8],
    without_computed: DecodeRows,
    with_computed: DecodeRows,
) -> Result<RecordRows, String> {
    let format = (vtable.format)()?;
    let rows = if is_version(value, format.version) {
        let mut rows = match format.encoding {
            Encoding::Json => format.split(vtable.plain(value))?.0.ok_or("the value has no keys")?,
            Encoding::Bincode => catch_panic(value, without_computed)?,
        };
        if format.has_computed_keys {
            computed::fill(vtable.indexes, &mut rows.index_keys, computed::stored(vtable.plain(value))?)?;
        }
        rows
    } else {
        catch_panic(value, with_computed)?
    };
    check_rows_of(vtable, &rows.index_keys, rows.key.len())?;
    Ok(rows)
}

/// Returns the rows of a record, with the computed keys as this program computes them.
pub(in crate::schema) fn all_rows<R: Record>(record: &R) -> RecordRows {
    let mut rows = record.rows();
    computed::fill(R::__VTABLE.indexes, &mut rows.index_keys, record.__computed_keys())
        .expect("the derive computes the keys of each computed index");
    rows
}

fn converted_keys<R: Record>(value: &[u8]) -> Result<Vec<IndexKeys>, String> {
    Ok(catch_panic(value, decode_all_rows::<R>)?.index_keys)
}

fn filter_keys<R: Record>(value: &[u8]) -> Result<Vec<IndexKeys>, String> {
    let keys = catch_panic(value, |value| Ok(R::__decode(value)?.__filter_keys()))?;
    for (filter, keys) in R::__VTABLE.filters.iter().zip(&keys) {
        check_complete(filter, keys)?;
    }
    Ok(keys)
}

/// Passes each text of an index of words to a function.
type TextsOf<R> = fn(&R, &mut dyn FnMut(&str));

/// Decodes a stored value and passes its texts on, for the generated function of an index with words.
#[doc(hidden)]
pub fn visit_texts<R: Record>(value: &[u8], visit: &mut dyn FnMut(&str), texts: TextsOf<R>) -> Result<(), String> {
    catch_panic(value, R::__decode).map(|record| texts(&record, visit))
}

fn convert<R: Record>(value: &[u8]) -> Result<Vec<u8>, String> {
    catch_panic(value, |value| R::__decode(value)?.__encode())
}

fn convert_back<R: Record>(value: &[u8], version: u8) -> Option<Vec<u8>> {
    catch_unwind(|| R::__decode(value)?.__encode_as(version)).ok()?.ok()?
}

/// Turns a panic into an error. `apply` must not panic, but a hand-written `Deserialize` or `From` can, for example on
/// bytes that no `Serialize` wrote.
///
/// Takes a function pointer, so that this is compiled once and not for each record type.
fn catch_panic<T>(value: &[u8], read: fn(&[u8]) -> Result<T, Error>) -> Result<T, String> {
    let read = AssertUnwindSafe(|| read(value).map_err(reason));
    catch_unwind(read).unwrap_or_else(|_| Err("decoding the value panicked".to_owned()))
}

pub(in crate::schema) fn reason(error: Error) -> String {
    match error {
        Error::Codec { reason, .. } => reason,
        other => other.to_string(),
    }
}

/// Returns the vtable with the name under which a schema stores the record type.
#[doc(hidden)]
#[must_use]
pub const fn named(name: &'static str, vtable: RecordVtable) -> RecordVtable {
    RecordVtable { name, ..vtable }
}

/// Adds the merged fields to the vtable of a record type, for the generated `__VTABLE`.
#[doc(hidden)]
#[must_use]
pub const fn merged(vtable: RecordVtable, fields: NewMergedFields) -> RecordVtable {
    RecordVtable { merged: Some(fields), ..vtable }
}
