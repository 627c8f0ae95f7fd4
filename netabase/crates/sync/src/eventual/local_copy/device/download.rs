//! Stores the pages of a scope on a device, and removes the rows whose tombstones the device has missed.

use std::collections::BTreeMap;

use super::decisions::replace_row;
use super::later_writes::note_received;
use super::refused::{hand_over_if_hidden, hand_over_if_replaced};
use super::subscriber::{Subscriber, erase_write};
use super::subscription::Subscription;
use super::uploaded::{is_other_removal, mark_uploaded};
use crate::error::Result;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::{erases_shown_part, is_fate, undo_earlier_removals};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::{RefusedRow, RowOutcome, Span, adopt, find_unnamed, merge_row};
use crate::eventual::local_copy::stored::STEP_ROWS;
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

    // First, so that the app gets nothing back that stays. An undo can add a writer to the subscription.
    if page.rows.iter().any(is_fate) {
        for removal in undo_earlier_removals(parts, &page.rows)? {
            hand_over_if_replaced(parts, subscriber, scope, removal)?;
        }
        subscription = Subscription::load(parts.draft.rows(), scope)?.unwrap_or(subscription);
    }

    // A device without rows of the scope needs none of its tombstones.
    if !subscription.writers.is_empty() {
        subscription.missed.raise_all(&page.dropped);
    }
    subscription.writers.extend(page.covered.iter().map(|(writer, _)| writer));
    for row in &page.rows {
        if !parts.writes.covers(row)
            && (is_fate(row) || is_later(&parts.draft, row)? || erases_shown_part(&parts.draft, row)?)
        {
            hand_over_if_hidden(parts, &mut subscription, row, Some(&page), forms)?;
        }
        if !parts.writes.covers(row) {
            renumber(parts, &mut subscription, row, forms)?;
        }
    }
    let secrets: BTreeMap<WriterId, WriterSecret> =
        subscription.secrets.iter().map(|it| (it.writer(scope), *it)).collect();
    // First, since a combination with an unsent write adds a writer to it.
    subscriber.store(parts, subscription)?;

    for row in &page.rows {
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
fn is_later(draft: &CopyDraft<'_>, row: &Row) -> Result<bool> {
    let is_merged = draft.program().merged_fields(row.record).is_some();
    Ok(is_merged && draft.current(row.record, &row.key)?.is_some_and(|stored| stored.rank() < row.rank()))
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
