//! Reads and saves a text for an editor, which names characters instead of positions.
//!
//! A save stores the next contribution of this copy, and nothing else. It never brings a removed record back.

use bytes::Bytes;

use super::join::Join;
use super::open_record::OpenRecord;
use crate::command::Refusal;
use crate::error::{Error, Result};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::stored::{current_write, stored_value};
use crate::eventual::row::Generation;
use crate::eventual::{RecordVersion, TextField, TextOutcome, TextRead, TextSave, TextSaved, TextStock};
use crate::schema::RecordId;
use crate::schema::merge::{JoinedFields, TextContributed, value_hash};
use crate::storage::Rows;

/// Returns `None` if the key has no record.
pub(in crate::eventual) fn record_version(
    rows: &dyn Rows,
    record: RecordId,
    key: &[u8],
) -> Result<Option<RecordVersion>> {
    let stored = stored_value(rows, record, key)?.zip(current_write(rows, record, key)?);
    Ok(stored.map(|(value, write)| version_of(&value, write.generation.unwrap_or_default())))
}

/// A new record under the key may have the same value.
fn version_of(value: &[u8], generation: Generation) -> RecordVersion {
    value_hash(value) ^ generation.time.0
}

fn stock(join: &mut Join, field: &TextField) -> Result<TextStock, String> {
    Ok(TextStock { generation: join.generation.time, known: join.fields.known_characters(field.position as usize)? })
}

/// After the inner error, the batch can continue.
pub(crate) fn read_text(parts: &mut Parts<'_>, user: &User, field: &TextField) -> Result<Result<TextRead, Error>> {
    let Some(mut open) = OpenRecord::load(parts, user, field.record, &field.key)? else {
        return Ok(Ok(TextRead::NoRecord));
    };

    let version = version_of(&open.stored, open.join.generation);
    let text = open.join.fields.identified_text(field.position as usize);
    let read = text.and_then(|text| Ok(TextRead::Found { version, text, stock: stock(&mut open.join, field)? }));
    open.close(parts);
    Ok(read.map_err(|reason| Refusal::undecodable(field.record, reason).into_error(parts.draft.program().catalog())))
}

/// `check_version` gets the edited record, and fails if the cluster cannot take it yet.
pub(crate) fn save_text(
    parts: &mut Parts<'_>,
    user: &User,
    save: &TextSave,
    check_version: impl FnOnce(&Bytes) -> Result<(), Refusal>,
) -> Result<TextOutcome> {
    let TextField { record, ref key, position } = save.field;
    if !user.may_write_key(record, key) {
        return Ok(Err(Refusal::NotAllowed { record }));
    }
    let Some(mut open) = OpenRecord::load(parts, user, record, key)? else { return Ok(Ok(TextSaved::NoRecord)) };

    let generation = open.join.generation;
    let edit = |fields: &mut JoinedFields, write| {
        if generation.time != save.generation {
            return Ok(None);
        }
        fields.edit_text(position as usize, &save.edits, write)
    };
    let (author, TextContributed { changes, first, text_hash }) = match open.change(parts, edit)? {
        Ok((author, Some(contributed))) => (author, contributed),
        Ok((_, None)) => {
            let stock = stock(&mut open.join, &save.field);
            open.close(parts);
            return Ok(stock.map(TextSaved::Lacking).map_err(|reason| Refusal::undecodable(record, reason)));
        }
        Err(refusal) => return Ok(Err(refusal)),
    };

    let before = version_of(&open.stored, generation);
    let vtable = parts.draft.program().catalog().record(record);
    let stored = open.stored.clone();
    let check = |value: &Bytes| match vtable.and_then(|vtable| vtable.newly_failed_check(Some(&stored), value)) {
        Some(reason) => Err(Refusal::CheckFailed { record, reason }),
        None => check_version(value),
    };
    let after = open.store(parts, user, author, changes, check)?;
    Ok(after.map(|after| TextSaved::Stored { first, before, after: version_of(&after, generation), text_hash }))
}
