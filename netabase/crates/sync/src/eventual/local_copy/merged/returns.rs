//! A removed record returns with its last plain fields, whichever ones the writer has read.
//!
//! ```text
//! 10:00  Bob renames "Draft" to "Plan"
//! 10:01  someone removes the record          each copy keeps its remains (`remains.rs`)
//! 10:02  Ada restores her read of "Draft"
//!        her copy had the rename             the write gets "Plan" from the remains
//!        it had not                          "Draft" keeps its old time, so a copy with the rename combines both
//! ```

use bytes::Bytes;

use super::fields::combination_with;
use super::remains::Remains;
use crate::command::Write;
use crate::error::Result;
use crate::eventual::RecordIdentity;
use crate::eventual::field_times::FieldTimes;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::versions::completion;
use crate::eventual::local_copy::writes::Writes;
use crate::eventual::row::{CurrentWrite, Generation, HybridTime, Row};
use crate::schema::evolution::{self, Writer};
use crate::schema::{RecordId, RecordVtable, ValueVersion};

/// A restore by this copy.
pub(crate) struct Return {
    /// It has the last values of the plain fields, if this copy still has them.
    pub(crate) write: Write,
    vtable: &'static RecordVtable,
    remains: Remains,
    is_written_whole: bool,
}

impl Return {
    /// Returns `None` if the write must be stored as it is.
    pub(crate) fn of(parts: &Parts<'_>, user: &User, write: &Write, identity: RecordIdentity) -> Result<Option<Self>> {
        let draft = &parts.draft;
        let program = draft.program();
        let record = write.record();
        let Some((vtable, key)) = program.catalog().record(record).zip(program.key_of(write)) else { return Ok(None) };
        let Some(remains) = parts.writes.remains().get(draft, record, &key)? else { return Ok(None) };

        let is_written_whole = program.is_written_whole(record);
        let is_same_record = if remains.generation.is_some() {
            remains.generation == identity.generation
        } else {
            !remains.is_key_reused
        };
        if !remains.has_values() {
            return Ok(is_same_record.then(|| Return { write: write.clone(), vtable, remains, is_written_whole }));
        }

        let last_plain = remains.form.as_ref().unwrap_or(&remains.written);
        let Some(last) = program.with_merged_fields(record, last_plain) else { return Ok(None) };
        if program.needs_other_program(record, Some(last_plain)) || !user.may_read(record, &last) {
            return Ok(None);
        }

        let Write::Insert { value, .. } = write else { return Ok(None) };
        let writer = Writer::OlderProgram(identity.version.max(ValueVersion::of(value).number().unwrap_or_default()));
        let Ok(sent) = evolution::complete(vtable, value, &last, writer, program.record_bytes_max()) else {
            return Ok(None);
        };

        let continued = vtable.with_plain(value, if is_written_whole { vtable.plain(&sent) } else { last_plain });
        if !is_same_record && !vtable.is_same_record(&continued, value) {
            return Ok(None);
        }
        Ok(Some(Return { write: Write::Insert { record, value: continued }, vtable, remains, is_written_whole }))
    }

    /// Returns the field times of the write, if it is made at this time.
    pub(crate) fn times(&self, time: HybridTime) -> FieldTimes {
        let mut times =
            if self.is_written_whole { FieldTimes::all(time) } else { shown_times(self.vtable, &self.remains) };
        if self.remains.form.is_some() {
            times.set_program(self.vtable.version);
        }
        times
    }
}

/// An old app must not claim the times of the fields that it lacks.
fn shown_times(vtable: &RecordVtable, remains: &Remains) -> FieldTimes {
    if remains.form.is_none() {
        return remains.times.clone();
    }
    let mut times = remains.times.within(vtable.separate.map(|it| it.names).unwrap_or_default(), HybridTime::MAX);
    times.set_program(vtable.version);
    times
}

/// Returns the times that these plain fields had, if they are those of the removed record under this key.
pub(crate) fn former_times(
    parts: &Parts<'_>,
    (record, key): (RecordId, &[u8]),
    generation: Generation,
    plain: &Bytes,
) -> Result<Option<FieldTimes>> {
    let vtable = parts.draft.program().catalog().record(record);
    let remains = parts.writes.remains().get(&parts.draft, record, key)?;
    let equal = remains.filter(|remains| {
        if remains.has_values() {
            remains.form.as_ref().unwrap_or(&remains.written) == plain
        } else {
            remains.generation == Some(generation)
        }
    });
    Ok(vtable.zip(equal).map(|(vtable, remains)| shown_times(vtable, &remains)))
}

/// Returns the remains of the record that the write of another copy brings back.
pub(crate) fn continued_remains(draft: &CopyDraft<'_>, writes: &Writes, row: &Row) -> Result<Option<Remains>> {
    if row.content.value().is_none() {
        return Ok(None);
    }
    Ok(writes
        .remains()
        .get(draft, row.record, &row.key)?
        .filter(|it| it.has_values() && it.are_continued_by(draft.program(), row)))
}

/// Returns such a write with the changes that only the remains have, if it replaces `stored`. This copy must give it a number of its own.
pub(crate) fn with_remains(
    draft: &CopyDraft<'_>,
    writes: &Writes,
    row: &Row,
    stored: &CurrentWrite,
) -> Result<Option<Row>> {
    let role = writes.scopes().role();
    let Some(remains) = continued_remains(draft, writes, row)? else { return Ok(None) };
    // A device combines only its own writes.
    if row.rank() <= stored.rank() || (role == CopyRole::Device && !remains.is_unsent) {
        return Ok(None);
    }

    let last = remains.as_write();
    match combination_with(draft, writes.dropped(), row, &last, remains.times)? {
        Some(combination) => Ok(Some(combination)),
        None => completion(draft, writes, row, &last),
    }
}
