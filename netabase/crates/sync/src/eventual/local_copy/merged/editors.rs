//! Reads and saves a text for an editor, which names characters instead of positions.
//!
//! A save stores the next contribution of this copy, and nothing else. It never brings a removed record back.

use bytes::Bytes;

use super::authors::{next_author, store_contribution};
use super::join::Join;
use super::merges::{check_growth, check_size};
use crate::command::{Refusal, Write};
use crate::error::{Error, Result};
use crate::eventual::local_copy::device::later_writes::value_to_read;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::read_content;
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::stored::{current_write, damaged, stored_value};
use crate::eventual::local_copy::versions::refuse_unread;
use crate::eventual::row::{Contribution, CurrentWrite, Generation};
use crate::eventual::{RecordVersion, TextField, TextOutcome, TextRead, TextSave, TextSaved, TextStock};
use crate::schema::RecordId;
use crate::schema::merge::{OwnWrite, TextContributed, value_hash};
use crate::storage::{Rows, as_written};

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

/// A record that the user may read.
struct OpenRecord {
    stored: Bytes,
    write: CurrentWrite,
    /// Must be put back unless it was changed in vain.
    join: Join,
}

impl OpenRecord {
    fn load(parts: &mut Parts<'_>, user: &User, field: &TextField) -> Result<Option<Self>> {
        let TextField { record, ref key, .. } = *field;
        let Parts { draft, writes, merges, .. } = parts;
        merges.join_changed(draft, writes)?;

        let Some(vtable) = draft.program().catalog().record(record) else { return Ok(None) };
        let Some((stored, write)) = stored_value(draft.rows(), record, key)?.zip(draft.current(record, key)?) else {
            return Ok(None);
        };
        let Some((fields, generation)) = vtable.merged.zip(write.generation) else { return Ok(None) };
        if !user.is_trusted() && !user.may_read(record, &as_written(draft.rows(), record, vtable, key, stored.clone())?)
        {
            return Ok(None);
        }

        let join = merges.take_join(draft, writes.folds(), fields, record, key, generation)?;
        Ok(Some(OpenRecord { stored, write, join }))
    }
}

fn stock(join: &mut Join, field: &TextField) -> Result<TextStock, String> {
    Ok(TextStock { generation: join.generation.time, known: join.fields.known_characters(field.position as usize)? })
}

/// After the inner error, the batch can continue.
pub(crate) fn read_text(parts: &mut Parts<'_>, user: &User, field: &TextField) -> Result<Result<TextRead, Error>> {
    let Some(OpenRecord { stored, mut join, .. }) = OpenRecord::load(parts, user, field)? else {
        return Ok(Ok(TextRead::NoRecord));
    };

    let text = join.fields.identified_text(field.position as usize);
    let read = text.and_then(|text| {
        Ok(TextRead::Found { version: version_of(&stored, join.generation), text, stock: stock(&mut join, field)? })
    });
    parts.merges.put_join(field.record, &field.key, join);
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
    let undecodable = |reason| Err(Refusal::undecodable(record, reason));
    if !user.may_write_key(record, key) {
        return Ok(Err(Refusal::NotAllowed { record }));
    }
    let Some(OpenRecord { stored, write, mut join }) = OpenRecord::load(parts, user, &save.field)? else {
        return Ok(Ok(TextSaved::NoRecord));
    };
    if let Some(refusal) = refuse_unread(&parts.draft, parts.writes.scopes().role(), record, key, Some(&write))? {
        return Ok(Err(refusal));
    }

    let generation = join.generation;
    let (writer, sequence) = next_author(parts, record, key, generation, &join.verdict)?;
    let draft = &parts.draft;
    let edit = |join: &mut Join| {
        if generation.time != save.generation {
            return Ok(None);
        }
        join.fields.edit_text(position as usize, &save.edits, OwnWrite { writer: writer.0, sequence })
    };
    // Each refusal below drops the join, since it then has a contribution that is not stored.
    let TextContributed { changes, first, text_hash } = match join.change(draft.rows(), record, key, writer, edit)? {
        Ok(Some(contributed)) => contributed,
        Ok(None) => {
            let stock = stock(&mut join, &save.field);
            parts.merges.put_join(record, key, join);
            return Ok(stock.map(TextSaved::Lacking).or_else(undecodable));
        }
        Err(reason) => return Ok(undecodable(reason)),
    };

    let content = read_content(draft.rows(), record, key, &write)?;
    let plain = value_to_read(draft, record, key, content.value().ok_or_else(damaged)?)?;
    let value = check_size(Some(&changes)).and_then(|()| join.fields.value(&plain));
    let value = match value.and_then(|value| check_growth(Some(&stored), &value).map(|()| value)) {
        Ok(value) => value,
        Err(reason) => return Ok(undecodable(reason)),
    };
    if !user.may_change(draft, (record, key), Some(&stored), Some(&value)) {
        return Ok(Err(Refusal::NotAllowed { record }));
    }

    let (row_changes, outcome) = draft.changes_of(&Write::Put { record, value })?;
    let after = row_changes.change.as_ref().and_then(|change| change.after.clone()).unwrap_or(stored.clone());
    if let Err(refusal) = outcome.and_then(|_| check_version(&after)) {
        return Ok(Err(refusal));
    }

    join.note_change(writer, changes.len());
    let effect = Effect { changes: row_changes, original: write.original, stuck: None };
    store_contribution(parts, record, key, (writer, sequence), Contribution { generation, changes }, effect)?;
    parts.merges.put_join(record, key, join);
    let [before, after] = [stored, after].map(|value| version_of(&value, generation));
    Ok(Ok(TextSaved::Stored { first, before, after, text_hash }))
}
