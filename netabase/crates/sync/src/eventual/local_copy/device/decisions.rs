//! Replaces the uploaded writes of a device by the rows that the member has afterwards.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::edited::forget_edits;
use super::later_writes;
use super::refused::{hand_over, hand_over_if_hidden, hand_over_removal};
use super::subscriber::{Subscriber, erase_write};
use super::subscription::Subscription;
use super::unsent::{first_part, unsent_rows};
use super::uploaded::mark_uploaded;
use crate::error::Result;
use crate::eventual::WriteRefusal;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::{Contributions, Fate};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::{Replaced, check_row_size, prepare_row};
use crate::eventual::local_copy::scopes::is_only_removal;
use crate::eventual::local_copy::stored::stored_value;
use crate::eventual::row::{Content, Row};
use crate::eventual::scopes::{Decided, Decision, EarlierForms, ScopeId, Slot, Upload};

/// Applies the decisions of a member about an upload.
pub(in crate::eventual::local_copy) fn settle(
    parts: &mut Parts<'_>,
    subscriber: &mut Subscriber,
    upload: &Upload,
    decided: Decided,
    forms: &EarlierForms,
) -> Result<()> {
    let scope = ScopeId::of(&upload.scope);
    let Some(mut subscription) = Subscription::load(parts.draft.rows(), scope)? else { return Ok(()) };
    let own = subscription.writers_of(&subscription.secrets);

    let mut accepted = BTreeSet::new();
    for (sent, decision) in upload.records.iter().zip(decided.decisions) {
        let decision = decision.filter(|decision| decision.slots.len() == sent.len());
        let Some(Decision { refusal, slots, is_removal_void }) = decision else { continue };
        let Row { record, ref key, .. } = sent[0];
        let unsent = unsent_rows(parts.draft.rows(), record, key, &own)?;

        let discarded = discarded_contributions(sent, &slots);
        let has_record = stored_value(parts.draft.rows(), record, key)?.is_some();
        let refusal = refusal.or(silent_refusal(&parts.draft, &discarded)?);
        let is_refused = refusal.is_some();
        let has_changed = !first_part(unsent.clone()).iter().map(Row::position).eq(sent.iter().map(Row::position));
        if let Some(reason) = refusal {
            // A later write contains the refused one. The member decides about both with the next upload.
            if has_changed {
                continue;
            }
            // Without a record, the app would take the write for a removal, and its retry would be one.
            let has_write = sent.iter().any(|row| row.content.contribution().is_none() || is_only_removal(row));
            let is_shown = has_write || has_record;
            if is_shown && sent.iter().any(|row| !subscription.handed_over.contains(&row.position())) {
                // A change that the removal has missed may have brought the record back.
                if unsent.iter().all(is_only_removal) {
                    hand_over_removal(&mut parts.draft, record, key, reason)?;
                } else {
                    hand_over(parts, record, key, reason)?;
                }
                // The app has also got the changes in the later parts.
                subscription.handed_over.extend(unsent.iter().map(Row::position));
            }
            // Another member may have accepted the contribution, so its writer must make no other one in its place.
            parts.own.retire(scope);
        }
        if is_removal_void {
            hand_over_removal(&mut parts.draft, record, key, WriteRefusal::Changed)?;
        }

        for (row, slot) in sent.iter().zip(slots) {
            let is_unsent = unsent.iter().any(|unsent| unsent.position() == row.position());
            // Another row has the changes of the sent one, or has overruled it. So it must return if the members lose it.
            let is_own = match &slot {
                Slot::Sent(_) => true,
                Slot::Other(other) if other.content == Content::Removal => {
                    !is_refused && row.content == Content::Removal
                }
                _ => !is_refused,
            };
            let replacement = match slot {
                Slot::Sent(position) => {
                    // After a return to an earlier app, only a page brings the form that this one can read.
                    let is_too_new = |value: &Bytes| parts.draft.program().has_later_version(record, value);
                    accepted.extend(Some(position).filter(|_| !row.content.value().is_some_and(is_too_new)));
                    Some(row.accepted_as(position))
                }
                _ if !is_unsent => continue,
                // The member may have discarded it together with a removal, which the app has undone since.
                _ if has_changed && row.content.contribution().is_some() => continue,
                other => {
                    // The unsent row may have replaced one that this member lacks.
                    subscription.lower_vector(parts, &decided.vector);
                    if let Slot::Other(row) = other { Some(row) } else { None }
                }
            };

            let position = replacement.as_ref().map(Row::position);
            if let Some((writer, sequence)) = position {
                subscription.writers.insert(writer);
                subscription.settled.raise(writer, sequence);
            }
            if is_unsent {
                subscription.handed_over.remove(&row.position());
                if let Some(replacement) = replacement.as_ref().filter(|_| !is_refused) {
                    hand_over_if_hidden(parts, &mut subscription, replacement, None, forms)?;
                }
                replace_row(parts, row, replacement, forms)?;
                if row.content.contribution().is_none() {
                    forget_edits(&mut parts.draft, record, key);
                }
            }
            let secret = upload.secrets.iter().find(|secret| secret.writer(scope) == row.timestamp.writer);
            if let Some((position, secret)) = position.zip(secret).filter(|_| is_own) {
                mark_uploaded(&mut parts.draft, position, *secret)?;
            }
        }
        // A removal may stand again without the refused changes.
        if is_refused {
            parts.merges.forget(record, key);
        }
    }

    // This saves their download. The first write of a writer is its declaration, which a device does not need.
    for (writer, sequence) in accepted {
        if sequence == parts.writes.vector().get(writer).max(1) + 1 {
            parts.writes.raise(&mut parts.draft, writer, sequence);
        }
    }
    subscriber.store(parts, subscription)
}

/// Leaves out those that the user has removed with their record. The changes of others may show that record again.
fn discarded_contributions<'r>(sent: &'r [Row], slots: &[Slot]) -> Vec<&'r Row> {
    let mut own = Fate::default();
    sent.iter().filter_map(Fate::of_row).for_each(|fate| own.join(&fate));
    let returned_at = sent.iter().find_map(|row| row.field_times.as_ref()?.returned_at());
    let is_wanted = |row: &&Row| {
        let (author, sequence) = row.position();
        let mut removals = own.wanted_removals().filter(|removal| removal.field_times.returned_at() >= returned_at);
        let contribution = row.content.contribution();
        contribution
            .is_some_and(|it| !removals.any(|removal| removal.has_seen_contribution(author, sequence, it.generation)))
    };

    let discarded = sent.iter().zip(slots).filter(|(_, slot)| matches!(slot, Slot::Empty));
    discarded.map(|(row, _)| row).filter(is_wanted).collect()
}

/// A member discards the contributions that do not count there. If this device shows their text, the app must get it back.
fn silent_refusal(draft: &CopyDraft<'_>, discarded: &[&Row]) -> Result<Option<WriteRefusal>> {
    let Some(Row { record, key, .. }) = discarded.first() else { return Ok(None) };
    let shown = stored_value(draft.rows(), *record, key)?.and(draft.current(*record, key)?);
    let Some(shown) = shown.and_then(|write| write.generation) else { return Ok(None) };
    let stored = Contributions::load(draft.rows(), *record, key)?;
    let is_shown = stored
        .counting(shown)
        .any(|(author, sequence, _)| discarded.iter().any(|row| row.position() == (author, sequence)));
    Ok(is_shown.then_some(WriteRefusal::Removed))
}

/// Replaces what is stored in the place of a row, also by one with a lower rank.
pub(super) fn replace_row(
    parts: &mut Parts<'_>,
    stored: &Row,
    replacement: Option<Row>,
    forms: &EarlierForms,
) -> Result<()> {
    let Parts { draft, writes, merges, .. } = parts;
    let Some(row) = replacement.filter(|row| check_row_size(draft.program(), row).is_ok()) else {
        return erase_write(draft, merges, stored.position(), stored.record, &stored.key).map(drop);
    };

    later_writes::note(draft, &row, forms)?;
    let replaced = writes.replaced_by(draft, stored)?;
    let mut effect = prepare_row(draft, writes, merges, &row, Replaced::of(replaced.as_ref()))?;
    effect.skip_if_unchanged();
    writes.store(draft, &row, replaced, effect)?;
    Ok(())
}
