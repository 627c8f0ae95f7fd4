//! Stores the pages of a scope on a device, and removes the rows whose tombstones the device has missed.

use std::collections::BTreeMap;

use super::decisions::replace_row;
use super::later_writes::note_received;
use super::refused::{hand_over, hand_over_if_hidden, hand_over_removal};
use super::subscriber::{Subscriber, erase_write};
use super::subscription::{Subscription, is_unsent};
use super::uploaded::{is_other_removal, mark_uploaded};
use crate::error::Result;
use crate::eventual::WriteRefusal;
use crate::eventual::local_copy::merged::{erases_shown_part, is_fate};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::precedence::Precedence;
use crate::eventual::local_copy::replication::{
    RefusedRow, RowOutcome, Span, adopt, find_unnamed, in_order_of_storing, may_combine, merge_row, read_content,
};
use crate::eventual::local_copy::stored::{STEP_ROWS, stored_times};
use crate::eventual::row::{Content, Row, Vector, WritePosition, WriterId};
use crate::eventual::scopes::{EarlierForms, ScopeId, ScopeNames, ScopePage, WriterSecret};

/// Stores a page that a member has read for the vector `above`. Does nothing if the scope was cleared since.
pub(in crate::eventual::local_copy) fn receive_scope(
    parts: &mut Parts<'_>,
    subscriber: &mut Subscriber,
    scope: ScopeId,
    above: &Vector,
    page: ScopePage,
    forms: &EarlierForms,
) -> Result<Result<(), RefusedRow>> {
    let Some(mut subscription) = Subscription::load(parts.draft.rows(), scope)? else { return Ok(Ok(())) };
    if subscription.is_clearing() || subscription.is_leaving || !parts.writes.vector().covers_all(above) {
        return Ok(Ok(()));
    }

    // A device without rows of the scope needs none of its tombstones.
    if !subscription.writers.is_empty() {
        subscription.missed.raise_all(&page.dropped);
    }
    subscription.writers.extend(page.covered.iter().map(|(writer, _)| writer));
    for row in &page.rows {
        if parts.writes.covers(row) {
            continue;
        }
        if is_fate(row) || replaces_plain_fields(parts, row, &page)? || erases_shown_part(&parts.draft, row)? {
            hand_over_if_hidden(parts, &mut subscription, row, Some(&page), forms)?;
        }
        match overruled_write(parts, row)? {
            Some(Content::Removal) => hand_over_removal(&mut parts.draft, row.record, &row.key, WriteRefusal::Changed)?,
            Some(_) => hand_over(parts, row.record, &row.key, WriteRefusal::Removed).map(drop)?,
            None => {}
        }
        renumber(parts, &mut subscription, row, forms)?;
    }
    let secrets: BTreeMap<WriterId, WriterSecret> =
        subscription.secrets.iter().map(|it| (it.writer(scope), *it)).collect();
    // First, since a combination with an unsent write adds a writer to it.
    subscriber.store(parts, subscription)?;

    for row in in_order_of_storing(&page.rows) {
        note_received(parts, row, forms)?;
        let replaced = if secrets.is_empty() { None } else { parts.writes.replaced_by(&parts.draft, row)? };
        let replaced = replaced.filter(|write| !is_other_removal(row, write.timestamp.time));
        match (merge_row(parts, row)?, replaced.and_then(|write| secrets.get(&write.timestamp.writer))) {
            (RowOutcome::Refused(refused), _) => return Ok(Err(refused)),
            // No answer to an upload will mark this row, although it has taken the place of an unsent write.
            (RowOutcome::Stored, Some(secret)) => mark_uploaded(&mut parts.draft, row.position(), *secret)?,
            _ => {}
        }
    }
    adopt(&mut parts.draft, parts.writes, parts.own, &page.covered);
    if page.is_last {
        subscriber.on_last_page(scope);
    }
    Ok(Ok(()))
}

/// Replaces a write that the member lacks by the same one under another number: its device has uploaded it again. By rank, the
/// lost one could stay.
fn renumber(parts: &mut Parts<'_>, subscription: &mut Subscription, row: &Row, forms: &EarlierForms) -> Result<()> {
    let Some(stored) = parts.writes.replaced_by(&parts.draft, row)? else { return Ok(()) };
    let is_same = match row.content {
        Content::Contribution(_) => row.author.is_some() && row.author == stored.author,
        _ => row.timestamp.time == stored.timestamp.time,
    };
    if !is_same || stored.rank() <= row.rank() || !subscription.writers.contains(&stored.timestamp.writer) {
        return Ok(());
    }

    // If the member gets the first number after all, it must send it again.
    subscription.fetch_again(parts, [stored.position()])?;
    replace_row(parts, row, Some(row.clone()), forms)
}

/// Returns whether a row will replace the current write to a record with merged fields.
fn replaces_plain_fields(parts: &Parts<'_>, row: &Row, page: &ScopePage) -> Result<bool> {
    let Parts { draft, writes, .. } = parts;
    if row.content.contribution().is_some() || draft.program().merged_fields(row.record).is_none() {
        return Ok(false);
    }
    let Some(stored) = draft.current(row.record, &row.key)?.filter(|stored| stored.rank() < row.rank()) else {
        return Ok(false);
    };

    let is_stored_kept = Precedence::of(draft, writes, row, &stored, &page.rows)? == Precedence::Stored;
    Ok(!is_stored_kept || !may_combine(draft, writes, row, &stored)?)
}

/// Returns the unsent write to a record without merged fields that a row will replace, and that a member would have refused.
fn overruled_write(parts: &Parts<'_>, row: &Row) -> Result<Option<Content>> {
    let Parts { draft, writes, .. } = parts;
    if draft.program().merged_fields(row.record).is_some() || (row.field_times.is_none() && !writes.has_field_times()) {
        return Ok(None);
    }
    let Some(stored) = draft.current(row.record, &row.key)?.filter(|stored| stored.rank() < row.rank()) else {
        return Ok(None);
    };
    if !is_unsent(draft, row.record, &row.key, &stored)?
        || Precedence::of(draft, writes, row, &stored, &[])? != Precedence::Received
    {
        return Ok(None);
    }

    // A tombstone also wins against a write that it has seen, if the answer to its upload was lost.
    let times = stored.times(stored_times(draft.rows(), &stored)?);
    let is_seen =
        row.content == Content::Removal && row.field_times.as_ref().is_some_and(|it| !it.has_replaced(&times));
    if is_seen { Ok(None) } else { read_content(draft.rows(), row.record, &row.key, &stored).map(Some) }
}

/// Removes the rows from this write on that a member has received, but does not name. Returns the write at which the next
/// names must start. `None` if all rows are compared.
pub(in crate::eventual::local_copy) fn compare_names(
    parts: &mut Parts<'_>,
    subscriber: &mut Subscriber,
    scope: ScopeId,
    from: WritePosition,
    names: &ScopeNames,
) -> Result<Option<WritePosition>> {
    let Some(mut subscription) = Subscription::load(parts.draft.rows(), scope)? else { return Ok(None) };

    let mut unnamed = Vec::new();
    let spans = Span::of_vector(&names.vector, from);
    let has_room = |write| {
        unnamed.push(write);
        unnamed.len() < STEP_ROWS
    };
    let next = find_unnamed(parts.draft.rows(), spans, names.next, &names.ranges, has_room)?.or(names.next);

    for (position, record, key) in unnamed {
        erase_write(&mut parts.draft, parts.merges, position, record, &key)?;
    }
    if next.is_none() {
        subscription.missed = Vector::default();
    }
    subscriber.store(parts, subscription)?;
    Ok(next)
}
