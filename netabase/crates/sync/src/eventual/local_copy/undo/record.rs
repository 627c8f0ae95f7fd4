//! Notes what the undo of a write needs, and marks the write so that other copies can tell when it was undone.

use bytes::Bytes;

use super::{Contributed, Creation, Edit, Kind, Removed, Restored, Undoable};
use crate::command::{Outcome, Write};
use crate::error::Result;
use crate::eventual::field_times::{Ending, FieldId, FieldTimes, UndoId};
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::{Contributions, known_times};
use crate::eventual::local_copy::own_writers::next_time;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::{damaged, stored_times, stored_value};
use crate::eventual::row::{CurrentWrite, WritePosition};
use crate::eventual::{Basis, RecordFacts};
use crate::schema::merge::Inverse;
use crate::schema::{RecordId, RecordVtable, ValueVersion};
use crate::storage::as_written;

#[derive(Default)]
pub(in crate::eventual::local_copy) struct Recorder {
    writes: Vec<Undoable>,
    /// These belong to the write in progress.
    id: UndoId,
    contribution: Option<Contributed>,
}

impl Recorder {
    pub(in crate::eventual::local_copy) fn id(&self) -> UndoId {
        self.id
    }

    pub(in crate::eventual::local_copy) fn note_contribution(&mut self, author: WritePosition, inverse: Inverse) {
        self.contribution = Some(Contributed { author, inverse });
    }

    pub(in crate::eventual::local_copy) fn into_writes(self) -> Vec<Undoable> {
        self.writes
    }

    fn add(&mut self, basis: &Basis, write: Undoable) {
        match (basis, self.writes.last_mut().map(|last| &mut last.kind)) {
            (Basis::Move { key, .. }, Some(Kind::Creation(creation))) if *key == write.key => {
                creation.moved_from = Some(Box::new(write));
            }
            _ => self.writes.push(write),
        }
    }
}

/// A record as the app reads it.
pub(super) struct Shown {
    pub(super) value: Bytes,
    pub(super) write: CurrentWrite,
    pub(super) times: FieldTimes,
}

impl Shown {
    pub(super) fn load(draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<Option<Shown>> {
        let Some(vtable) = draft.program().catalog().record(record) else { return Ok(None) };
        let Some((stored, write)) = stored_value(draft.rows(), record, key)?.zip(draft.current(record, key)?) else {
            return Ok(None);
        };

        let value = as_written(draft.rows(), record, vtable, key, stored)?;
        Ok(known_times(draft, record, &write)?.map(|times| Shown { value, write, times }))
    }

    /// Returns a value in the version in which this record was written, unless that loses something. During an upgrade, the nodes may take
    /// no later one.
    pub(super) fn in_written_version(&self, vtable: &RecordVtable, value: Bytes) -> Bytes {
        let version = self.write.original.as_ref().and_then(|written| ValueVersion::of(written).number());
        let earlier = version.filter(|version| *version < vtable.version).and_then(|it| vtable.in_version(&value, it));
        earlier.filter(|earlier| vtable.is_same_record(earlier, &value)).unwrap_or(value)
    }
}

/// Makes a write of the app through `store`, and passes it to the recorder if there is one.
pub(in crate::eventual::local_copy) fn recording(
    parts: &mut Parts<'_>,
    basis: &Basis,
    write: &Write,
    store: impl FnOnce(&mut Parts<'_>) -> Result<Outcome>,
) -> Result<Outcome> {
    let record = write.record();
    let program = parts.draft.program();
    let vtable = program.catalog().record(record).filter(|_| parts.recorder.is_some());
    let Some((vtable, key)) = vtable.and_then(|vtable| Some((vtable, program.key_of(write)?))) else {
        return store(parts);
    };

    parts.merges.join_changed(&mut parts.draft, parts.writes)?;
    let before = Shown::load(&parts.draft, record, &key)?;
    let facts = before.as_ref().map(|it| RecordFacts::of(parts.draft.rows(), it.write.clone(), vtable.version));
    let id = UndoId::new(next_time(&parts.draft, parts.writes, record, parts.draft.current(record, &key)?.as_ref()));
    parts.recorder.iter_mut().for_each(|recorder| recorder.id = id);

    let removal_id = match basis {
        Basis::Restore(_) => {
            Some(Contributions::load(parts.draft.rows(), record, &key)?.sole_removal_id().unwrap_or(id))
        }
        _ => None,
    };

    let outcome = store(parts)?;
    let contribution = parts.recorder.as_mut().and_then(|recorder| recorder.contribution.take());
    let kind = match (before.zip(facts.transpose()?), Shown::load(&parts.draft, record, &key)?) {
        (None, None) => return Ok(outcome),
        (None, Some(Shown { value, write, times })) => {
            let restored = removal_id.map(|removal_id| Restored { generation: write.generation, removal_id });
            if restored.is_none() {
                replace_last_times(parts, times.with_creation(Some(id)))?;
            }
            Kind::Creation(Creation { value, restored, moved_from: None })
        }
        (Some((before, _)), Some(after)) => {
            let has_marks = mark_fields(parts, vtable, id, &before, &after)?;
            if !has_marks && contribution.is_none() {
                return Ok(outcome);
            }
            Kind::Edit(Edit { plain: Bytes::copy_from_slice(vtable.plain(&before.value)), contribution })
        }
        (Some((before, facts)), None) => {
            if vtable.merged.is_none() {
                set_ending(parts, record, &key, Ending::Undoable([id].into()))?;
            }
            let value = before.in_written_version(vtable, before.value.clone());
            Kind::Removal(Removed { value, times: before.times, facts })
        }
    };

    if let Some(recorder) = &mut parts.recorder {
        recorder.add(basis, Undoable { record, key, id, kind });
    }
    Ok(outcome)
}

/// Marks the plain fields that the last write has set. Returns whether there are any.
fn mark_fields(
    parts: &mut Parts<'_>,
    vtable: &RecordVtable,
    id: UndoId,
    before: &Shown,
    after: &Shown,
) -> Result<bool> {
    let time = after.write.timestamp.time;
    let names = vtable.separate.filter(|_| after.write.position() != before.write.position()).map(|it| it.names);
    let mut fields = Vec::from_iter(names.unwrap_or_default().iter().map(|name| FieldId::named(name)));
    fields.retain(|field| after.times.of(*field) == time);
    if fields.is_empty() {
        return Ok(false);
    }

    let mut times = before.times.clone();
    fields.into_iter().for_each(|field| times.set_undoably(field, time, id));
    replace_last_times(parts, times).map(|()| true)
}

/// Gives other times to the write that was just stored. They name its program if its own ones did.
pub(super) fn replace_last_times(parts: &mut Parts<'_>, mut times: FieldTimes) -> Result<()> {
    if let Some(version) = parts.own.last_row().and_then(|row| row.field_times.as_ref()?.program()) {
        times.set_program(version);
    }
    parts.own.set_last_times(&mut parts.draft, parts.writes, |_| times)
}

/// Changes the tombstone that was just stored.
pub(super) fn set_ending(parts: &mut Parts<'_>, record: RecordId, key: &[u8], ending: Ending) -> Result<()> {
    let tombstone = parts.draft.current(record, key)?.ok_or_else(damaged)?;
    let times = stored_times(parts.draft.rows(), &tombstone)?.ok_or_else(damaged)?;
    replace_last_times(parts, times.with_ending(ending))
}
