//! Continues a scope whose member lacks writes that this device has: after a restore, or the loss of a disk.
//!
//! ```text
//! own writes ─▶ unsent again ─▶ upload ─────────────────────────────────────────┬─▶ the vector is lowered to that of the member
//! writes of others ─▶ stay for a while ─▶ handed to the app, and removed ───────┘
//! ```
//! The member may only be behind. Both steps are safe then: a repeated upload counts once, and a removed row comes back with
//! a later page.

use super::doubts::begin_doubt;
use super::refused::hand_over;
use super::subscriber::{Subscriber, erase_write};
use super::subscription::{Subscription, store_unsent};
use super::uploaded::{Mark, uploaded_from};
use crate::error::Result;
use crate::eventual::local_copy::merged::BLANK_SEQUENCE;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::{read_content, written_row};
use crate::eventual::local_copy::stored::{
    STEP_BYTES, STEP_ROWS, StoredWrite, contribution_at, contribution_rows, damaged, stored_value, writes_from,
};
use crate::eventual::row::{Content, Row, Timestamp, Vector, WritePosition};
use crate::eventual::scopes::ScopeId;
use crate::eventual::{WriteRefusal, layout};
use crate::storage::Rows;

const LOST: &str = "the cluster has lost this version of the record: retry the write to store it again";

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::eventual) enum Recovery {
    /// The next step can follow at once.
    Continues,
    /// The device still has writes of others that the member lacks.
    Waits,
    Done,
}

/// Makes the next step for a member with the vector `theirs`. If the device `gives_up`, it removes the writes of others.
pub(in crate::eventual::local_copy) fn recover(
    parts: &mut Parts<'_>,
    subscriber: &mut Subscriber,
    scope: ScopeId,
    theirs: &Vector,
    gives_up: bool,
) -> Result<Recovery> {
    let Some(mut subscription) = Subscription::load(parts.draft.rows(), scope)? else { return Ok(Recovery::Done) };
    begin_doubt(&mut parts.draft, scope)?;
    if upload_again(parts, &subscription, theirs)? {
        return Ok(Recovery::Continues);
    }

    let lacking = first_lacking(parts.draft.rows(), &subscription, theirs)?;
    if lacking.is_empty() {
        subscription.lower_vector(parts, theirs);
        subscription.settled = subscription.settled.within(theirs);
        subscription.missed = subscription.missed.within(theirs);
        subscriber.store(parts, subscription)?;
        return Ok(Recovery::Done);
    }

    // An unsent change may build on these writes. If the member refuses it, the app must get the record with them.
    if !gives_up || subscription.unsent(parts.draft.rows())?.next().is_some() {
        return Ok(Recovery::Waits);
    }
    // The member still has the rows that these writes have replaced here, and the vector covers them.
    subscription.lower_vector(parts, &Vector::default());
    remove(parts, lacking, theirs)?;
    subscriber.store(parts, subscription)?;
    Ok(Recovery::Continues)
}

/// Turns the first own writes that the member lacks into unsent ones. Returns whether there were any.
fn upload_again(parts: &mut Parts<'_>, subscription: &Subscription, theirs: &Vector) -> Result<bool> {
    let mut lost = Vec::new();
    for writer in &subscription.writers {
        let marks = uploaded_from(parts.draft.rows(), (*writer, theirs.get(*writer).saturating_add(1)))?;
        lost.extend(marks.take(STEP_ROWS - lost.len()).collect::<Result<Vec<_>>>()?);
    }

    let mut bytes = 0;
    for (position, mark) in &lost {
        if bytes >= STEP_BYTES {
            break;
        }
        parts.draft.set_row(layout::uploaded_key(*position), None);
        // Otherwise the member has the write of this device, and lacks only a later one.
        if !theirs.covers(mark.accepted_as.0, mark.accepted_as.1) {
            bytes += make_unsent(parts, *position, mark)?;
        }
    }
    Ok(!lost.is_empty())
}

/// Returns the size of the row.
fn make_unsent(parts: &mut Parts<'_>, position: WritePosition, mark: &Mark) -> Result<usize> {
    let Parts { draft, writes, own, .. } = parts;
    let Some(target) = draft.rows().get(&layout::write_key(position.0, position.1))? else { return Ok(0) };
    let (record, key) = layout::split_write_value(&target).ok_or_else(damaged)?;

    if let Some(write) = draft.current(record, &key)?.filter(|write| write.position() == position) {
        // Undoing the removals of others is a common reason for a restore.
        if mark.accepted_as != position && read_content(draft.rows(), record, &key, &write)? == Content::Removal {
            return Ok(0);
        }
        return own.repeat_at_its_time(draft, writes, record, &key, write);
    }

    // A contribution keeps its author and its sequence, so it counts once.
    let Some(relayed) = contribution_at(draft.rows(), position, record, &key)? else { return Ok(0) };
    let (writer, sequence) = relayed.author();
    // Like the removal before it, a blank is no write of this device.
    if sequence == BLANK_SEQUENCE {
        return Ok(0);
    }
    let unsent = Row { timestamp: Timestamp { writer, ..relayed.timestamp }, sequence, author: None, ..relayed };
    store_unsent(parts, &unsent, mark.secret)?;
    Ok(unsent.bytes())
}

fn first_lacking(rows: &dyn Rows, subscription: &Subscription, theirs: &Vector) -> Result<Vec<StoredWrite>> {
    let mut lacking = Vec::new();
    for writer in &subscription.writers {
        let writes = writes_from(rows, (*writer, theirs.get(*writer).saturating_add(1)))?;
        lacking.extend(writes.take(STEP_ROWS - lacking.len()).collect::<Result<Vec<_>>>()?);
    }
    Ok(lacking)
}

/// Removes all writes to these records that the member lacks. This device may have their last copy, so the app gets each record first.
fn remove(parts: &mut Parts<'_>, lost: Vec<StoredWrite>, theirs: &Vector) -> Result<()> {
    let mut bytes = 0;
    for (position, record, key) in lost {
        if bytes >= STEP_BYTES {
            break;
        }

        let rows = parts.draft.rows();
        let mut lacking = contribution_rows(rows, record, &key)?;
        lacking.extend(written_row(rows, record, &key)?);
        lacking.retain(|row| !theirs.covers(row.timestamp.writer, row.sequence));
        if !lacking.is_empty() && stored_value(rows, record, &key)?.is_some() {
            bytes += hand_over(parts, record, &key, WriteRefusal::Invalid { reason: LOST.to_owned() })?;
        }
        for position in lacking.iter().map(Row::position).chain([position]) {
            bytes += erase_write(&mut parts.draft, parts.merges, position, record, &key)?;
        }
    }
    Ok(())
}
