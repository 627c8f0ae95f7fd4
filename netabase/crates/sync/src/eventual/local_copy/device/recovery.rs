//! Continues a scope whose member lacks writes that this device has: after a restore, or the loss of a disk.
//!
//! ```text
//! own writes ─▶ unsent again ─▶ upload ─────────────────────────────────────────┬─▶ the vector is lowered to that of the member
//! writes of others ─▶ stay for a while ─▶ removed, and the scope fetched again ─┘
//! ```
//! The member may only be behind. Both steps are safe then: a repeated upload counts once, and a removed row comes back with
//! a later page.

use std::collections::BTreeSet;

use super::doubts::begin_doubt;
use super::refused::hand_over;
use super::subscriber::{Subscriber, erase_write};
use super::subscription::Subscription;
use super::uploaded::{predates_marks, uploaded_from};
use crate::error::Result;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::{STEP_BYTES, STEP_ROWS, StoredWrite, contribution_at, damaged, writes_from};
use crate::eventual::row::{Row, Timestamp, Vector, WritePosition};
use crate::eventual::scopes::{ScopeId, WriterSecret};
use crate::eventual::{WriteRefusal, layout};
use crate::storage::Rows;

const LOST: &str = "the cluster has lost this version of the record";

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
    if upload_again(parts, &mut subscription, theirs)? {
        subscriber.store(parts, subscription)?;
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
    remove(parts, lacking)?;
    subscriber.store(parts, subscription)?;
    Ok(Recovery::Continues)
}

/// Turns the first own writes that the member lacks into unsent ones. Returns whether there were any.
fn upload_again(parts: &mut Parts<'_>, subscription: &mut Subscription, theirs: &Vector) -> Result<bool> {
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
            bytes += make_unsent(parts, subscription, *position, mark.secret)?;
        }
    }
    Ok(!lost.is_empty())
}

/// Returns the size of the row.
fn make_unsent(
    parts: &mut Parts<'_>,
    subscription: &mut Subscription,
    position: WritePosition,
    secret: WriterSecret,
) -> Result<usize> {
    let Parts { draft, writes, own, .. } = parts;
    let Some(target) = draft.rows().get(&layout::write_key(position.0, position.1))? else { return Ok(0) };
    let (record, key) = layout::split_write_value(&target).ok_or_else(damaged)?;

    if let Some(write) = draft.current(record, &key)?.filter(|write| write.position() == position) {
        // The first write of a start adds its secret to the stored subscription.
        subscription.save(draft)?;
        let bytes = own.repeat_at_its_time(draft, writes, record, &key, write)?;
        *subscription = Subscription::load(draft.rows(), subscription.id())?.ok_or_else(damaged)?;
        return Ok(bytes);
    }

    // A contribution keeps its author and its sequence, so it counts once.
    let Some(relayed) = contribution_at(draft.rows(), position, record, &key)? else { return Ok(0) };
    let (writer, sequence) = relayed.author();
    let unsent = Row { timestamp: Timestamp { writer, ..relayed.timestamp }, sequence, author: None, ..relayed };
    let replaced = writes.replaced_by(draft, &unsent)?;
    writes.store(draft, &unsent, replaced, Effect::default())?;
    if !subscription.secrets.contains(&secret) {
        subscription.secrets.insert(0, secret);
    }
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

fn remove(parts: &mut Parts<'_>, lost: Vec<StoredWrite>) -> Result<()> {
    let mut seen = BTreeSet::new();
    let mut bytes = 0;
    for (position, record, key) in lost {
        if bytes >= STEP_BYTES {
            break;
        }
        if seen.insert((record, key.clone())) && predates_marks(parts.draft.rows(), record, &key)? {
            bytes += hand_over(parts, record, &key, WriteRefusal::Invalid { reason: LOST.to_owned() })?;
        }
        bytes += erase_write(&mut parts.draft, parts.merges, position, record, &key)?;
    }
    Ok(())
}
