//! Which plain fields the unsent write of a record has edited. If a member refuses that write, its retry changes only those.
//!
//! The field times do not tell: a later time may come from the edit of someone else, which this device has combined with its own.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::subscription::is_unsent;
use crate::command::{Outcome, Write};
use crate::error::Result;
use crate::eventual::field_times::FieldId;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::{damaged, stored_times};
use crate::schema::{RecordId, codec};
use crate::storage::Rows;

pub(super) type Edited = BTreeSet<FieldId>;

/// Makes a write of the app through `store`. On a device, notes the fields that it changes.
pub(in crate::eventual::local_copy) fn noting_edits(
    parts: &mut Parts<'_>,
    write: &Write,
    store: impl FnOnce(&mut Parts<'_>) -> Result<Outcome>,
) -> Result<Outcome> {
    let record = write.record();
    let program = parts.draft.program();
    let fields = program.separate_fields(record).filter(|_| parts.writes.scopes().role() == CopyRole::Device);
    let Some((fields, key)) = fields.and_then(|fields| Some((fields, program.key_of(write)?))) else {
        return store(parts);
    };

    let mut edited = of_unsent_write(&parts.draft, record, &key)?;
    let before = parts.draft.current(record, &key)?.map(|write| write.position());
    let outcome = store(parts)?;

    let draft = &mut parts.draft;
    if let Some(write) = draft.current(record, &key)?.filter(|write| Some(write.position()) != before)
        && let Some(times) = stored_times(draft.rows(), &write)?
    {
        let named = fields.names.iter().map(|name| FieldId::named(name));
        edited.extend(named.filter(|field| times.of(*field) == write.timestamp.time));
        if !edited.is_empty() {
            set_row(draft, row_key(draft, record, &key), &edited)?;
        }
    }
    Ok(outcome)
}

/// Keeps the edited fields of a record for the refused write with this id.
pub(super) fn keep_edits(draft: &mut CopyDraft<'_>, id: u64, record: RecordId, key: &[u8]) -> Result<()> {
    let edited = of_unsent_write(draft, record, key)?;
    if edited.is_empty() { Ok(()) } else { set_row(draft, layout::kept_edits_key(id), &edited) }
}

pub(super) fn kept_edits(rows: &dyn Rows, id: u64) -> Result<Edited> {
    load(rows, &layout::kept_edits_key(id))
}

/// Must be called when a member has decided about the unsent write.
pub(super) fn forget_edits(draft: &mut CopyDraft<'_>, record: RecordId, key: &[u8]) {
    if draft.program().separate_fields(record).is_some() {
        draft.set_row(row_key(draft, record, key), None);
    }
}

fn of_unsent_write(draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<Edited> {
    let edited = load(draft.rows(), &row_key(draft, record, key))?;
    match draft.current(record, key)? {
        Some(write) if !edited.is_empty() && is_unsent(draft, record, key, &write)? => Ok(edited),
        _ => Ok(Edited::new()),
    }
}

fn row_key(draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Bytes {
    layout::edited_key(draft.program().record_hash(record, key).unwrap_or_default())
}

fn load(rows: &dyn Rows, row_key: &[u8]) -> Result<Edited> {
    Ok(rows.get(row_key)?.and_then(|row| codec::decode(&row).ok()).unwrap_or_default())
}

fn set_row(draft: &mut CopyDraft<'_>, row_key: Bytes, edited: &Edited) -> Result<()> {
    draft.set_row(row_key, Some(codec::encode(edited).map_err(|_| damaged())?.into()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of these rows.
    #[test]
    fn edited_fields_stay_valid() {
        assert_eq!(layout::edited_key(3)[..], [0x27, 0, 0, 0, 0, 0, 0, 0, 3]);
        assert_eq!(layout::kept_edits_key(3)[..], [0x21, 0, 0, 0, 0, 0, 0, 0, 3, 1]);

        let row = [&[1], &blake3::hash(b"title").as_bytes()[..4]].concat();
        assert_eq!(codec::decode::<Edited>(&row).ok(), Some([FieldId::named("title")].into()));
    }
}
