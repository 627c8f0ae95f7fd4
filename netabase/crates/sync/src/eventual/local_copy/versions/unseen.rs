//! Looks up the stored record with which `evolution` completes a write.

use bytes::Bytes;

use super::removed_values::restored_value;
use crate::command::{Refusal, Write};
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::stored::stored_value;
use crate::schema::evolution::{self, Incomplete, Writer};
use crate::schema::{RecordId, RecordVtable};
use crate::storage::as_written;

/// Returns the value with the unseen fields of the stored record, or why the write must not replace that.
pub(crate) fn complete(
    draft: &CopyDraft<'_>,
    writer: Writer,
    record: RecordId,
    key: &[u8],
    value: &Bytes,
) -> Result<Result<Bytes, Incomplete>> {
    let Some((vtable, stored)) = written_record(draft, record, key)? else { return Ok(Ok(value.clone())) };
    Ok(evolution::complete(vtable, value, &stored, writer, draft.program().record_bytes_max()))
}

/// Does the same for a put and a restore, and refuses the removal of a record that the author cannot see.
pub(crate) fn complete_write(
    draft: &CopyDraft<'_>,
    writer: Writer,
    basis: &Basis,
    write: &Write,
) -> Result<Result<Write, Refusal>> {
    let record = write.record();
    let completed = match (write, draft.program().key_of(write), writer) {
        (Write::Put { value, .. }, Some(key), _) => {
            complete(draft, writer, record, &key, value)?.map(|value| Write::Put { record, value })
        }
        (Write::Insert { value, .. }, Some(key), Writer::OlderProgram(_)) => {
            let program = draft.program();
            match program.catalog().record(record).zip(restored_value(draft, basis, record, &key)?) {
                Some((vtable, last)) => evolution::complete(vtable, value, &last, writer, program.record_bytes_max())
                    .map(|value| Write::Insert { record, value }),
                None => Ok(write.clone()),
            }
        }
        (Write::Remove { .. }, Some(key), Writer::OlderProgram(version))
            if is_invisible(draft, record, &key, version)? =>
        {
            Err(Incomplete::Invisible { writer: version })
        }
        _ => Ok(write.clone()),
    };
    Ok(completed.map_err(|reason| Refusal::undecodable(record, reason.to_string())))
}

/// Returns whether a record is stored that has no form in this version.
pub(crate) fn is_invisible(draft: &CopyDraft<'_>, record: RecordId, key: &[u8], version: u8) -> Result<bool> {
    let stored = written_record(draft, record, key)?;
    Ok(stored.is_some_and(|(vtable, stored)| evolution::for_reader(vtable, &stored, version).is_none()))
}

/// Returns the type of a stored record, and its value as it was written.
fn written_record(
    draft: &CopyDraft<'_>,
    record: RecordId,
    key: &[u8],
) -> Result<Option<(&'static RecordVtable, Bytes)>> {
    let stored = draft.program().catalog().record(record).zip(stored_value(draft.rows(), record, key)?);
    stored.map(|(vtable, stored)| Ok((vtable, as_written(draft.rows(), record, vtable, key, stored)?))).transpose()
}
