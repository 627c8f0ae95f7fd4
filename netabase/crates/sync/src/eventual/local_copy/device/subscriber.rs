//! Begins and ends the subscriptions of a device.
//!
//! A scope that has ended or is denied is *cleared*: its rows are removed in steps. The first batch resets the vector, and a
//! restart continues with the rest.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::doubts::{end_doubt, hand_over_uploads};
use super::refused::hand_over;
use super::subscription::{Subscription, subscriptions};
use super::unsent::unsent_rows;
use crate::command::Write;
use crate::error::{Error, Result};
use crate::eventual::WriteRefusal;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::Merges;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::{STEP_BYTES, STEP_ROWS, StoredWrite, contribution_at, writes_from};
use crate::eventual::local_copy::writes::erase_record;
use crate::eventual::row::{Row, Vector, WritePosition, WriterId};
use crate::eventual::scopes::ScopeId;
use crate::schema::RecordId;
use crate::storage::Rows;

pub(in crate::eventual::local_copy) struct Subscriber {
    /// Whether this device may have rows of a scope that it no longer stores.
    is_clearing: bool,
    /// The scopes that this start has cleared, and not fetched again.
    cleared: BTreeSet<ScopeId>,
}

impl Subscriber {
    pub(in crate::eventual::local_copy) fn load(rows: &dyn Rows) -> Result<Self> {
        Ok(Subscriber {
            is_clearing: subscriptions(rows)?.iter().any(Subscription::is_clearing),
            cleared: BTreeSet::new(),
        })
    }

    pub(in crate::eventual::local_copy) fn is_clearing(&self) -> bool {
        self.is_clearing
    }

    pub(super) fn on_last_page(&mut self, scope: ScopeId) {
        self.cleared.remove(&scope);
    }

    /// Refuses a restore in a scope that was cleared, until it is back. That would store a copy, and the record may return, too.
    pub(in crate::eventual::local_copy) fn early_restore_error(
        &self,
        draft: &CopyDraft<'_>,
        insert: &Write,
    ) -> Result<Option<Error>> {
        let (program, record) = (draft.program(), insert.record());
        let Some(key) = program.merged_fields(record).and(program.key_of(insert)) else { return Ok(None) };
        let is_cleared = program.scope_of(record, &key).is_some_and(|scope| self.cleared.contains(&scope));
        if !is_cleared || draft.current(record, &key)?.is_some() {
            return Ok(None);
        }

        let reason = "this device has not fetched the scope again yet: retry when `scopes` reports `Synced`".to_owned();
        Ok(Some(Error::InvalidCall { call: "restore_record", reason }))
    }

    /// Returns `false` if the scope is new, and the device has `scopes_max` others.
    pub(in crate::eventual::local_copy) fn subscribe(
        &mut self,
        parts: &mut Parts<'_>,
        scope: Bytes,
        scopes_max: usize,
    ) -> Result<bool> {
        let rows = parts.draft.rows();
        let known = Subscription::load(rows, ScopeId::of(&scope))?;
        if known.is_none() && rows.scan_prefix(&layout::subscription_prefix())?.count() >= scopes_max {
            return Ok(false);
        }

        self.store(parts, Subscription { scope, is_leaving: false, ..known.unwrap_or_default() })?;
        Ok(true)
    }

    pub(in crate::eventual::local_copy) fn unsubscribe(&mut self, parts: &mut Parts<'_>, scope: ScopeId) -> Result<()> {
        let Some(known) = Subscription::load(parts.draft.rows(), scope)? else { return Ok(()) };
        self.store(parts, Subscription { is_leaving: true, ..known })?;
        self.clear_step(parts)
    }

    /// Records that the members deny a scope, or allow it again.
    pub(in crate::eventual::local_copy) fn set_denied(
        &mut self,
        parts: &mut Parts<'_>,
        scope: ScopeId,
        is_denied: bool,
    ) -> Result<()> {
        let Some(mut subscription) = Subscription::load(parts.draft.rows(), scope)? else { return Ok(()) };
        if is_denied {
            self.begin_clearing(parts, &mut subscription);
        }

        self.store(parts, Subscription { is_denied, ..subscription })?;
        self.clear_step(parts)
    }

    /// Stores a changed subscription. One that the app has ended is cleared when it has no unsent writes, and then removed.
    pub(super) fn store(&mut self, parts: &mut Parts<'_>, mut subscription: Subscription) -> Result<()> {
        let is_over = subscription.is_leaving && subscription.unsent(parts.draft.rows())?.next().is_none();
        if is_over {
            self.begin_clearing(parts, &mut subscription);
            if !subscription.is_clearing() {
                parts.draft.set_row(layout::subscription_key(subscription.id()), None);
                end_doubt(&mut parts.draft, subscription.id());
                return Ok(());
            }
        }
        subscription.save(&mut parts.draft)
    }

    /// Marks all rows of a scope for removal. The caller must store the subscription.
    fn begin_clearing(&mut self, parts: &mut Parts<'_>, subscription: &mut Subscription) {
        for writer in &subscription.writers {
            parts.writes.lower(&mut parts.draft, *writer, 0);
            self.cleared.insert(subscription.id());
        }
        parts.own.retire(subscription.id());

        subscription.cleared_writers.append(&mut subscription.writers);
        subscription.cleared_secrets.append(&mut subscription.secrets);
        subscription.missed = Vector::default();
        subscription.settled = Vector::default();
        self.is_clearing |= subscription.is_clearing();
    }

    /// Makes the next step, if a scope is being cleared. Hands its unsent writes to the app before it removes other rows.
    pub(in crate::eventual::local_copy) fn clear_step(&mut self, parts: &mut Parts<'_>) -> Result<()> {
        if !self.is_clearing {
            return Ok(());
        }
        let Some(mut subscription) = subscriptions(parts.draft.rows())?.into_iter().find(Subscription::is_clearing)
        else {
            self.is_clearing = false;
            return Ok(());
        };

        if hand_over_uploads(parts, &subscription)? {
            return Ok(());
        }

        let own = subscription.writers_of(&subscription.cleared_secrets);
        let mut writes = first_writes(parts.draft.rows(), own.iter().chain(&subscription.cleared_writers))?.into_iter();
        let is_last = writes.len() < STEP_ROWS;

        let mut bytes = 0;
        while bytes < STEP_BYTES
            && let Some((position, record, key)) = writes.next()
        {
            let is_own = own.contains(&position.0);
            let unsent = if is_own { unsent_rows(parts.draft.rows(), record, &key, &own)? } else { Vec::new() };
            if !unsent.is_empty() {
                bytes += hand_over(parts, record, &key, WriteRefusal::Denied)?;
            }
            for position in unsent.iter().map(Row::position).chain([position]) {
                bytes += erase_write(&mut parts.draft, parts.merges, position, record, &key)?;
            }
        }

        if is_last && writes.len() == 0 {
            subscription.cleared_writers.clear();
            subscription.cleared_secrets.clear();
            end_doubt(&mut parts.draft, subscription.id());
        }
        self.store(parts, subscription)
    }
}

fn first_writes<'w>(rows: &dyn Rows, writers: impl Iterator<Item = &'w WriterId>) -> Result<Vec<StoredWrite>> {
    let mut writes = Vec::new();
    for writer in writers {
        for write in writes_from(rows, (*writer, 0))?.take(STEP_ROWS - writes.len()) {
            writes.push(write?);
        }
    }
    Ok(writes)
}

/// Removes the write at this position without a tombstone. Returns the approximate size of the change.
pub(super) fn erase_write(
    draft: &mut CopyDraft<'_>,
    merges: &mut Merges,
    position: WritePosition,
    record: RecordId,
    key: &Bytes,
) -> Result<usize> {
    if let Some(write) = draft.current(record, key)?.filter(|write| write.position() == position) {
        merges.forget(record, key);
        return erase_record(draft, record, key, &write);
    }

    match contribution_at(draft.rows(), position, record, key)?.filter(|row| row.position() == position) {
        Some(row) => merges.remove_contribution(draft, &row),
        None => {
            draft.set_row(layout::write_key(position.0, position.1), None);
            draft.set_row(layout::checksum_key(position), None);
            draft.set_row(layout::uploaded_key(position), None);
        }
    }
    Ok(0)
}
