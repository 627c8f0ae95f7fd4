//! The scopes to which a device subscribes.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::command::Write;
use crate::error::{Error, Result};
use crate::eventual::layout;
use crate::eventual::local_copy::scope_pages::sequences;
use crate::eventual::local_copy::stored::{StoredWrite, damaged, writes_from};
use crate::eventual::local_copy::{Batch, CopyRole};
use crate::eventual::row::{CurrentWrite, Row, Vector, WritePosition, WriterId};
use crate::eventual::scopes::{ScopeId, WriterSecret};
use crate::schema::codec;
use crate::storage::Rows;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::eventual) struct Subscription {
    /// The encoded value of the field.
    pub(in crate::eventual) scope: Bytes,
    /// Whether the members have denied the scope.
    pub(in crate::eventual) is_denied: bool,
    /// Whether the app has unsubscribed. The scope stays until it has no unsent writes.
    pub(in crate::eventual) is_leaving: bool,
    /// The tombstones that members dropped before this device got them. If there are any, it must compare its rows.
    pub(in crate::eventual) missed: Vector,
    /// The writers of members whose rows this device may have.
    pub(super) writers: BTreeSet<WriterId>,
    /// The last writes that the answers to uploads have brought. The vector may not cover them yet.
    pub(super) settled: Vector,
    /// The writers of this device that may have unsent writes.
    pub(super) secrets: Vec<WriterSecret>,
    /// The unsent contributions that the app has got already, because their record was removed.
    pub(super) handed_over: BTreeSet<WritePosition>,
    /// `writers` and `secrets` of the rows that are still to be removed.
    pub(super) cleared_writers: BTreeSet<WriterId>,
    pub(super) cleared_secrets: Vec<WriterSecret>,
}

/// Returns the subscriptions, in the order of their ids.
pub(in crate::eventual) fn subscriptions(rows: &dyn Rows) -> Result<Vec<Subscription>> {
    let decode = |row: Result<(Bytes, Bytes)>| codec::decode(&row?.1).map_err(|_| damaged());
    rows.scan_prefix(&layout::subscription_prefix())?.map(decode).collect()
}

impl Subscription {
    pub(super) fn load(rows: &dyn Rows, scope: ScopeId) -> Result<Option<Subscription>> {
        let row = rows.get(&layout::subscription_key(scope))?;
        row.map(|row| codec::decode(&row).map_err(|_| damaged())).transpose()
    }

    pub(in crate::eventual) fn id(&self) -> ScopeId {
        ScopeId::of(&self.scope)
    }

    pub(in crate::eventual) fn is_clearing(&self) -> bool {
        !self.cleared_writers.is_empty() || !self.cleared_secrets.is_empty()
    }

    /// Returns the vector of the scope.
    pub(in crate::eventual) fn vector(&self, rows: &dyn Rows) -> Result<Vector> {
        sequences(rows, self.writers.iter().copied(), layout::vector_key)
    }

    pub(super) fn writers_of(&self, secrets: &[WriterSecret]) -> Vec<WriterId> {
        let id = self.id();
        secrets.iter().map(|secret| secret.writer(id)).collect()
    }

    /// Returns the unsent writes, oldest first.
    pub(in crate::eventual) fn unsent<'r>(
        &self,
        rows: &'r dyn Rows,
    ) -> Result<impl Iterator<Item = Result<StoredWrite>> + use<'r>> {
        let writes = self.writers_of(&self.secrets).into_iter().map(|writer| writes_from(rows, (writer, 0)));
        Ok(writes.collect::<Result<Vec<_>>>()?.into_iter().flatten())
    }
}

impl Batch<'_> {
    pub(super) fn subscription(&self, scope: ScopeId) -> Result<Option<Subscription>> {
        Subscription::load(&self.draft, scope)
    }

    /// Stores a changed subscription. One that the app has ended is cleared when it has no unsent writes, and then removed.
    pub(super) fn store_subscription(&mut self, mut subscription: Subscription) -> Result<()> {
        let is_over = subscription.is_leaving && subscription.unsent(&self.draft)?.next().is_none();
        if is_over {
            self.begin_clearing(&mut subscription);
        }
        let is_kept = !is_over || subscription.is_clearing();
        if !is_kept || self.subscription(subscription.id())?.as_ref() != Some(&subscription) {
            let row = is_kept.then(|| codec::encode(&subscription).map_err(|_| damaged())).transpose()?;
            self.set_row(layout::subscription_key(subscription.id()), row.map(Bytes::from));
        }
        Ok(())
    }

    /// Returns `false` if the scope is new, and the device has `scopes_max` others.
    pub(in crate::eventual) fn subscribe(&mut self, scope: Bytes, scopes_max: usize) -> Result<bool> {
        let known = self.subscription(ScopeId::of(&scope))?;
        if known.is_none() && self.draft.scan_prefix(&layout::subscription_prefix())?.count() >= scopes_max {
            return Ok(false);
        }
        self.store_subscription(Subscription { scope, is_leaving: false, ..known.unwrap_or_default() }).map(|()| true)
    }

    pub(in crate::eventual) fn unsubscribe(&mut self, scope: ScopeId) -> Result<()> {
        let Some(known) = self.subscription(scope)? else { return Ok(()) };
        self.store_subscription(Subscription { is_leaving: true, ..known })?;
        self.clear_step()
    }

    /// Records that the members deny a scope, or allow it again.
    pub(in crate::eventual) fn set_denied(&mut self, scope: ScopeId, is_denied: bool) -> Result<()> {
        let Some(mut subscription) = self.subscription(scope)? else { return Ok(()) };
        if is_denied {
            self.begin_clearing(&mut subscription);
        }
        self.store_subscription(Subscription { is_denied, ..subscription })?;
        self.clear_step()
    }

    /// Returns the error of a write that this copy cannot make, because it is a device without the scope.
    pub(in crate::eventual) fn scope_error(&self, write: &Write) -> Result<Option<Error>> {
        let key = (self.scopes.role() == CopyRole::Device).then(|| self.write_rules.key(write)).flatten();
        let Some(scope) = key.and_then(|key| self.scope_of(write.record(), &key)) else { return Ok(None) };
        let name = self.catalog.record(write.record()).map_or("?", |vtable| vtable.name);
        Ok(match self.subscription(scope)?.filter(|subscription| !subscription.is_leaving) {
            Some(subscription) if subscription.is_denied => Some(Error::NotAuthorized {
                reason: format!("the rules of the cluster deny this user the scope of this `{name}`"),
            }),
            Some(_) => None,
            None => Some(Error::InvalidCall {
                call: "write",
                reason: format!("this device does not store the scope of this `{name}`: call `subscribe` first"),
            }),
        })
    }

    /// Records a new writer of this device, and discards those without unsent writes.
    pub(in crate::eventual::local_copy) fn add_secret(&mut self, scope: ScopeId, secret: WriterSecret) -> Result<()> {
        let mut subscription = self.subscription(scope)?.ok_or_else(damaged)?;
        for earlier in std::mem::take(&mut subscription.secrets) {
            if writes_from(&self.draft, (earlier.writer(scope), 0))?.next().is_some() {
                subscription.secrets.push(earlier);
            }
        }
        let writers = subscription.writers_of(&subscription.secrets);
        subscription.handed_over.retain(|(writer, _)| writers.contains(writer));
        subscription.secrets.push(secret);
        self.store_subscription(subscription)
    }

    /// Returns whether this copy may combine a received write with the stored one. A device does so only for an unsent one:
    /// the members combine the others.
    pub(in crate::eventual::local_copy) fn combines_with(&self, row: &Row, stored: &CurrentWrite) -> Result<bool> {
        if self.scopes.role() != CopyRole::Device {
            return Ok(true);
        }
        let subscription = self.scope_of(row.record, &row.key).map(|scope| self.subscription(scope)).transpose()?;
        Ok(subscription.flatten().is_some_and(|it| it.writers_of(&it.secrets).contains(&stored.timestamp.writer)))
    }

    /// Lowers the sequence of a writer, so that the members send its later rows again.
    pub(super) fn lower(&mut self, writer: WriterId, sequence: u64) {
        if sequence < self.vector.get(writer) {
            self.vector.set(writer, sequence);
            self.set_row(layout::vector_key(writer), (sequence > 0).then(|| layout::vector_value(sequence)));
        }
    }
}
