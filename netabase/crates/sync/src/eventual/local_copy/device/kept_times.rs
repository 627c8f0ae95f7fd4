//! Keeps the field times of a refused write. So a later rename by someone else stays after its retry, also if a removed record returns.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::edited::kept_edits;
use super::subscription::is_unsent;
use crate::command::Write;
use crate::error::Result;
use crate::eventual::field_times::{FieldId, FieldTimes};
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::known_times;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::{current_write, damaged, stored_times, stored_value};
use crate::eventual::row::{CurrentWrite, Generation, HybridTime};
use crate::eventual::scopes::Refused;
use crate::schema::{RecordId, RecordVtable, codec};
use crate::storage::Rows;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::eventual::local_copy) struct KeptTimes {
    generation: Option<Generation>,
    times: FieldTimes,
}

impl KeptTimes {
    /// Keeps the times that a record has now, for the refused write with this id.
    pub(super) fn keep(draft: &mut CopyDraft<'_>, id: u64, record: RecordId, key: &[u8]) -> Result<()> {
        let Some(write) = draft.current(record, key)? else { return Ok(()) };
        let stored = stored_times(draft.rows(), &write)?;
        let sets_all = stored.is_none() && is_unsent(draft, record, key, &write)?;
        if sets_all && write.generation.is_none() {
            return Ok(());
        }

        let times = match known_times(draft, record, &write)? {
            // Its retry sets all fields again, whatever their times are by then. Only its generation tells its record from others.
            _ if sets_all => FieldTimes::all(HybridTime::MAX),
            Some(times) => times,
            None if write.generation.is_some() => FieldTimes::all(write.times(stored).rest()),
            None => return Ok(()),
        };
        let row = codec::encode(&KeptTimes { generation: write.generation, times }).map_err(|_| damaged())?;
        draft.set_row(layout::kept_times_key(id), Some(row.into()));
        Ok(())
    }

    /// Returns `None` unless the retry stores a record that this device does not have.
    pub(in crate::eventual::local_copy) fn load(draft: &CopyDraft<'_>, id: u64, retry: &Write) -> Result<Option<Self>> {
        let Some(key) = draft.program().key_of(retry) else { return Ok(None) };
        if retry.value().is_none() || stored_value(draft.rows(), retry.record(), &key)?.is_some() {
            return Ok(None);
        }
        KeptTimes::read(draft.rows(), id)
    }

    /// Returns the generation of the record that the refused write with this id has changed.
    pub(super) fn generation(rows: &dyn Rows, id: u64) -> Result<Option<Generation>> {
        Ok(KeptTimes::read(rows, id)?.and_then(|kept| kept.generation))
    }

    /// Returns whether the key of a refused write to a record without merged fields has got a new record since.
    pub(super) fn is_replaced(rows: &dyn Rows, id: u64, current: &CurrentWrite) -> Result<bool> {
        let Some(kept) = KeptTimes::read(rows, id)? else { return Ok(false) };
        Ok(current.times(stored_times(rows, current)?).has_replaced(&kept.times))
    }

    fn read(rows: &dyn Rows, id: u64) -> Result<Option<Self>> {
        rows.get(&layout::kept_times_key(id))?.map(|row| codec::decode(&row).map_err(|_| damaged())).transpose()
    }

    /// Gives these times to the retry that was just stored, unless it has begun another record. That makes it a restore.
    pub(in crate::eventual::local_copy) fn apply(self, parts: &mut Parts<'_>, retry: &Write) -> Result<()> {
        let Some(key) = parts.draft.program().key_of(retry) else { return Ok(()) };
        let Some(write) = parts.draft.current(retry.record(), &key)? else { return Ok(()) };
        if write.generation == self.generation && self.times.last() <= write.timestamp.time {
            parts.own.set_last_times(&mut parts.draft, parts.writes, |time| self.times.with_return(Some(time)))?;
        }
        Ok(())
    }
}

/// Returns the value of a refused write with the `stored` values of the plain fields that it has not edited. `None` if that changes nothing.
pub(super) fn with_unedited_fields(
    rows: &dyn Rows,
    vtable: &RecordVtable,
    refused: &Refused,
    shown: &Bytes,
    stored: &Bytes,
) -> Result<Option<Bytes>> {
    let kept = KeptTimes::read(rows, refused.id)?;
    let Some((kept, write)) = kept.zip(current_write(rows, refused.record, &refused.key)?) else { return Ok(None) };
    let current = write.times(stored_times(rows, &write)?);
    if write.generation.map(|it| it.time) != kept.generation.map(|it| it.time) {
        return Ok(None);
    }
    let Some(fields) = vtable.separate else {
        return Ok((kept.times.rest() <= current.rest()).then(|| vtable.with_plain(shown, vtable.plain(stored))));
    };
    // The write has created its record, and the key has an earlier one.
    if kept.times.rest() > current.rest() {
        return Ok(None);
    }

    // A later time than the stored one also marks a change of someone else that the members have lost.
    let edited = kept_edits(rows, refused.id)?;
    let is_edited = |field| edited.contains(&field) || kept.times.of(field) > current.of(field);
    let mut unedited = (fields.changed)(shown, stored).unwrap_or_default();
    unedited.retain(|position| !is_edited(FieldId::named(fields.names[*position])));
    if unedited.is_empty() {
        return Ok(None);
    }
    Ok((fields.combine)(shown, stored, &unedited).ok().map(Bytes::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of these rows.
    #[test]
    fn kept_times_stay_valid() {
        assert_eq!(layout::kept_times_key(3)[..], [0x21, 0, 0, 0, 0, 0, 0, 0, 3, 0]);

        let expected = KeptTimes { generation: Some(Generation::default()), times: FieldTimes::all(HybridTime(5)) };
        assert_eq!(codec::decode::<KeptTimes>(&[1, 0, 0, 5, 0]).ok(), Some(expected));
    }
}
