//! The scopes of which the members may have lost writes that this device has: after a change of the cluster, and while a member is behind.
//!
//! The time is stored, so that an app with short visits also stops waiting for the lost writes. If the members deny such a scope, they
//! cannot say what they lack. So the app then gets the writes that this device has uploaded, as refused ones.

use std::collections::BTreeSet;

use super::refused::hand_over;
use super::subscription::{Subscription, subscriptions};
use super::unsent::unsent_rows;
use super::uploaded::uploaded_from;
use crate::error::Result;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::{STEP_BYTES, STEP_ROWS, damaged};
use crate::eventual::scopes::ScopeId;
use crate::eventual::{WriteRefusal, layout};
use crate::network::ClusterId;
use crate::schema::codec;
use crate::storage::Rows;

/// Returns the time of the clock at which the doubt has begun, in milliseconds.
pub(in crate::eventual) fn doubted_since_ms(rows: &dyn Rows, scope: ScopeId) -> Result<Option<u64>> {
    Ok(rows.get(&layout::doubt_key(scope))?.and_then(|row| layout::split_number_value(&row)))
}

/// Keeps the time of an earlier doubt.
pub(super) fn begin_doubt(draft: &mut CopyDraft<'_>, scope: ScopeId) -> Result<()> {
    if doubted_since_ms(draft.rows(), scope)?.is_none() {
        draft.set_row(layout::doubt_key(scope), Some(layout::number_value(draft.now_ms())));
    }
    Ok(())
}

pub(in crate::eventual::local_copy) fn end_doubt(draft: &mut CopyDraft<'_>, scope: ScopeId) {
    draft.set_row(layout::doubt_key(scope), None);
}

/// Must be called before the first request to a member of this cluster.
pub(in crate::eventual::local_copy) fn note_cluster(draft: &mut CopyDraft<'_>, cluster: ClusterId) -> Result<()> {
    let cluster = codec::encode(&cluster).map_err(|_| damaged())?;
    let earlier = draft.rows().get(&layout::synced_cluster_key())?;
    if earlier.as_deref() == Some(&cluster) {
        return Ok(());
    }

    draft.set_row(layout::synced_cluster_key(), Some(cluster.into()));
    for subscription in subscriptions(draft.rows())?.iter().filter(|it| earlier.is_some() && !it.is_denied) {
        begin_doubt(draft, subscription.id())?;
    }
    Ok(())
}

/// Hands the next uploaded writes of a scope that is being cleared to the app, if it is denied and doubted. Returns whether there were
/// any.
pub(super) fn hand_over_uploads(parts: &mut Parts<'_>, subscription: &Subscription) -> Result<bool> {
    if !subscription.is_denied || doubted_since_ms(parts.draft.rows(), subscription.id())?.is_none() {
        return Ok(false);
    }

    let mut marked = Vec::new();
    for writer in &subscription.cleared_writers {
        let marks = uploaded_from(parts.draft.rows(), (*writer, 0))?.take(STEP_ROWS - marked.len());
        marked.extend(marks.map(|mark| Ok(mark?.0)).collect::<Result<Vec<_>>>()?);
    }

    let own = subscription.writers_of(&subscription.cleared_secrets);
    let mut seen = BTreeSet::new();
    let mut bytes = 0;
    for position in &marked {
        if bytes >= STEP_BYTES {
            break;
        }
        parts.draft.set_row(layout::uploaded_key(*position), None);
        let Some(target) = parts.draft.rows().get(&layout::write_key(position.0, position.1))? else { continue };
        let (record, key) = layout::split_write_value(&target).ok_or_else(damaged)?;

        // A record with unsent writes is handed over when those are removed.
        if unsent_rows(parts.draft.rows(), record, &key, &own)?.is_empty() && seen.insert((record, key.clone())) {
            bytes += hand_over(parts, record, &key, WriteRefusal::Denied)?;
        }
    }
    Ok(!marked.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of these rows.
    #[test]
    fn stored_doubts_stay_valid() {
        let scope = ScopeId::of(b"team");
        assert_eq!(layout::synced_cluster_key()[..], [0x20]);
        assert_eq!(layout::doubt_key(scope)[..], [&[0x20], &layout::subscription_key(scope)[1..]].concat());
        assert_eq!(layout::split_number_value(&[0, 0, 0, 0, 0, 0, 1, 2]), Some(258));
    }
}
