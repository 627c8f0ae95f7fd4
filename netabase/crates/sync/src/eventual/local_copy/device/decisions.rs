//! Replaces the uploaded writes of a device by the rows that the member has afterwards.

use std::collections::BTreeSet;

use super::later_writes;
use super::refused::{hand_over, hand_over_if_hidden};
use super::subscriber::{Subscriber, erase_write};
use super::subscription::Subscription;
use super::unsent::{first_part, unsent_rows};
use super::uploaded::mark_uploaded;
use crate::error::Result;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::received::{Replaced, check_row_size, prepare_row};
use crate::eventual::row::Row;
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
        let Some(Decision { refusal, slots }) = decision.filter(|decision| decision.slots.len() == sent.len()) else {
            continue;
        };
        let Row { record, ref key, .. } = sent[0];
        let unsent = unsent_rows(parts.draft.rows(), record, key, &own)?;

        let is_refused = refusal.is_some();
        if let Some(reason) = refusal {
            // A later write contains the refused one. The member decides about both with the next upload.
            if !first_part(unsent.clone()).iter().map(Row::position).eq(sent.iter().map(Row::position)) {
                continue;
            }
            if sent.iter().any(|row| !subscription.handed_over.contains(&row.position())) {
                hand_over(parts, record, key, reason)?;
                // The app has also got the changes in the later parts.
                subscription.handed_over.extend(unsent.iter().map(Row::position));
            }
            // Another member may have accepted the contribution, so its writer must make no other one in its place.
            parts.own.retire(scope);
        }

        for (row, slot) in sent.iter().zip(slots) {
            let is_unsent = unsent.iter().any(|unsent| unsent.position() == row.position());
            // Another row has the changes of the sent one, or has overruled it. So it must return if the members lose it.
            let is_own = matches!(slot, Slot::Sent(_)) || !is_refused;
            let replacement = match slot {
                Slot::Sent(position) => {
                    accepted.insert(position);
                    Some(row.accepted_as(position))
                }
                _ if !is_unsent => continue,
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
                    hand_over_if_hidden(parts, &mut subscription, replacement, forms)?;
                }
                replace_row(parts, row, replacement, forms)?;
            }
            let secret = upload.secrets.iter().find(|secret| secret.writer(scope) == row.timestamp.writer);
            if let Some((position, secret)) = position.zip(secret).filter(|_| is_own) {
                mark_uploaded(&mut parts.draft, position, *secret)?;
            }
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
