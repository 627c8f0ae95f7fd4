//! Records of an earlier version that this program cannot convert, for example because its `From` panics.
//!
//! Such a record has no value that a query could return, and another node may send one at any time. So it is kept as it was
//! written, and marked. The status names it, and a read of its key fails.
//!
//! Invariants:
//! - A marked key has no record row. The next write to the key removes the mark.
//! - Each start tries the marked records again, since a corrected `From` needs no new version.

use bytes::Bytes;

use crate::command::{Outcome, Refusal, Write, truncate_reason};
use crate::error::{Error, Result};
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::program::Program;
use crate::schema::{RecordId, RecordVtable, ValueVersion, shown};
use crate::storage::Rows;

const LOG_TARGET: &str = "netabase::eventual::local_copy::stuck";

/// This meta row exists once all stuck records are marked. The releases up to 0.1.2 have hidden them without a mark.
pub(crate) const META_MARKED: &str = "stuck";
/// The status and the metrics count the marks on each call.
const COUNTED_MAX: usize = 1_000;

/// Returns how many records of a type are stuck, and the key, the cause and the remedy for the first one.
pub fn stuck_records(rows: &dyn Rows, record: RecordId) -> Result<Option<(u64, String)>> {
    let mut reasons = stuck_reasons(rows, record)?.take(COUNTED_MAX);
    let Some(reason) = reasons.next().transpose()? else { return Ok(None) };
    let count = reasons.try_fold(1, |count, next| next.map(|_| count + 1))?;
    Ok(Some((count, reason)))
}

pub fn stuck_reasons(rows: &dyn Rows, record: RecordId) -> Result<impl Iterator<Item = Result<String>>> {
    let marks = rows.scan_prefix(&layout::stuck_key(record, &[]))?;
    Ok(marks.map(|mark| Ok(String::from_utf8_lossy(&mark?.1).into_owned())))
}

pub(crate) fn log_stuck(rows: &dyn Rows, record: RecordId, vtable: &RecordVtable) -> Result<()> {
    if let Some((records, reason)) = stuck_records(rows, record)? {
        tracing::warn!(target: LOG_TARGET, record = vtable.name, records, reason, "some records cannot be converted");
    }
    Ok(())
}

/// Fails if a key has no record only because that is stuck.
pub fn check_not_stuck(rows: &dyn Rows, record: RecordId, vtable: &RecordVtable, key: &[u8]) -> Result<()> {
    let Some(reason) = mark(rows, record, vtable, key)? else { return Ok(()) };
    Err(Error::Codec { record: vtable.name.to_owned(), reason: String::from_utf8_lossy(&reason).into_owned() })
}

pub(crate) fn can_be_stuck(vtable: &RecordVtable) -> bool {
    vtable.eventual && vtable.before.is_some()
}

fn mark(rows: &dyn Rows, record: RecordId, vtable: &RecordVtable, key: &[u8]) -> Result<Option<Bytes>> {
    if can_be_stuck(vtable) { rows.get(&layout::stuck_key(record, key)) } else { Ok(None) }
}

pub(crate) fn may_have_mark(program: &Program, record: RecordId) -> bool {
    program.catalog().record(record).is_some_and(can_be_stuck)
}

/// Returns why the record with this key is stuck, if it is.
pub(crate) fn stuck_mark(draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<Option<Bytes>> {
    draft.program().catalog().record(record).map_or(Ok(None), |vtable| mark(draft.rows(), record, vtable, key))
}

/// Returns the mark for a put that was refused. `None` if its value is also invalid in its own version.
pub(crate) fn new_stuck_mark(program: &Program, key: &Bytes, put: &Write, outcome: &Outcome) -> Option<Bytes> {
    let Err(Refusal::Undecodable { reason, .. }) = outcome else { return None };
    let vtable = program.catalog().record(put.record())?;
    let version = ValueVersion::of(put.payload()).number()?;
    if version >= vtable.version || program.key_of(put).as_ref() != Some(key) {
        return None;
    }

    let key = truncate_reason(shown(&program.catalog().descriptor().version(vtable.name, version)?.key, key));
    let mark = format!(
        "the record {key} cannot be converted from version {version} ({reason}), so queries lack it: store it again, \
         remove it, or start a corrected program"
    );
    Some(mark.into())
}
