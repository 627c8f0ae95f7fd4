//! Records that this program cannot read: their type or version is unknown here, or their value is damaged.
//!
//! ```text
//! write of a peer ─▶ can this program read it? ─ yes ─▶ record and index rows, for queries and watches
//!                                              └ no ──▶ only the timestamp row, with the value as it was written
//! ```
//! Nodes may run programs with different record types, so they must not disagree about which writes are valid. Otherwise
//! some would never get the vector of the others. So every value is stored and passed on, and each program decides for
//! itself what it shows. A record in an earlier version is shown in the version of this program, but sent as it was written.
//! So it remains readable for other nodes with the earlier program.

use bytes::Bytes;

use super::old_edits::may_edit_forms;
use crate::command::Refusal;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::device::later_writes::value_to_read;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::program::Program;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::damaged;
use crate::eventual::row::{CurrentWrite, HybridTime};
use crate::schema::{RecordId, ValueVersion};
use crate::storage::{Rows, View};

const LOG_TARGET: &str = "netabase::eventual::local_copy::unread";

/// Returns how many records need another program.
pub(in crate::eventual) fn load_unread(view: &View) -> Result<u64> {
    let mut unread = 0;
    for row in view.scan_prefix(&layout::unread_prefix())? {
        unread += layout::split_number_value(&row?.1).ok_or_else(damaged)?;
    }
    Ok(unread)
}

/// Returns the refusal if a write of this node would replace a record that only another program can read, or a write
/// after which there is no later time.
pub(crate) fn refuse_unread(
    draft: &CopyDraft<'_>,
    role: CopyRole,
    record: RecordId,
    key: &[u8],
    replaced: Option<&CurrentWrite>,
) -> Result<Option<Refusal>> {
    let Some(replaced) = replaced else { return Ok(None) };
    if replaced.timestamp.time == HybridTime::MAX {
        let reason = "a faulty node stored this record with the greatest possible time, so no write can replace it: use \
                      another key";
        return Ok(Some(Refusal::undecodable(record, reason.to_owned())));
    }

    let Some(original) = &replaced.original else { return Ok(None) };
    let edits_form = draft.program().has_later_version(record, original) && may_edit_forms(draft, role, record)?;
    let read = if edits_form { &value_to_read(draft, record, key, original)? } else { original };
    Ok(refusal_of_value(draft.program(), record, read))
}

fn refusal_of_value(program: &Program, record: RecordId, original: &Bytes) -> Option<Refusal> {
    if !program.needs_other_program(record, Some(original)) {
        return None;
    }

    let vtable = program.catalog().record(record)?;
    let theirs = ValueVersion::of(original).number()?;
    let ours = vtable.version;

    let reason = if theirs > ours {
        format!(
            "a newer program stored this record in version {theirs}, and this one reads version {ours}: update \
             this program first"
        )
    } else if vtable.at(theirs).is_some() {
        "another program stored this record with a variant or a field that this one lacks: update this program first"
            .to_owned()
    } else {
        format!("an old program stored this record in version {theirs}, which this program can no longer read")
    };
    Some(Refusal::undecodable(record, reason))
}

/// Counts the records that need another program. `before` and `after` are the values that are not shown as they were
/// written.
pub(crate) fn count_unread(
    draft: &mut CopyDraft<'_>,
    record: RecordId,
    before: Option<&Bytes>,
    after: Option<&Bytes>,
) -> Result<()> {
    let program = draft.program();
    let was_unread = program.needs_other_program(record, before);
    let is_unread = program.needs_other_program(record, after);
    if was_unread == is_unread {
        return Ok(());
    }

    let row_key = layout::unread_key(record);
    let stored = draft.rows().get(&row_key)?;
    let unread = stored.map_or(Some(0), |row| layout::split_number_value(&row)).ok_or_else(damaged)?;
    if unread == 0 {
        let record =
            program.catalog().record(record).map_or_else(|| format!("{record:?}"), |known| known.name.to_owned());
        tracing::warn!(
            target: LOG_TARGET,
            record, "another program wrote records that this one cannot read: update this program"
        );
    }

    let unread = if is_unread { unread + 1 } else { unread.saturating_sub(1) };
    draft.set_row(row_key, Some(layout::number_value(unread)));
    Ok(())
}
