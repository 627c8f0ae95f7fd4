//! The stored row of a scope to which a device subscribes.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::command::Write;
use crate::error::{Error, Result};
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::scopes::{CopyRole, sequences};
use crate::eventual::local_copy::stored::{StoredWrite, damaged, writes_from};
use crate::eventual::row::{CurrentWrite, Row, Vector, WritePosition, WriterId};
use crate::eventual::scopes::{ScopeId, WriterSecret};
use crate::schema::{RecordId, codec};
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
    /// The last stored writes that the vector may not cover, such as those that the answers to uploads have brought.
    pub(in crate::eventual) settled: Vector,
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

    /// Raises the vector of the scope to all writes of members that this device has.
    pub(in crate::eventual) fn with_settled(&self, mut vector: Vector) -> Vector {
        vector.raise_all(&self.settled);
        vector
    }

    /// Lowers the vector of the scope to another one, so that the members send the later rows again. Those stay stored, so
    /// `settled` covers them.
    pub(super) fn lower_vector(&mut self, parts: &mut Parts<'_>, to: &Vector) {
        for writer in &self.writers {
            let sequence = parts.writes.vector().get(*writer);
            if !to.covers(*writer, sequence) {
                self.settled.raise(*writer, sequence);
                parts.writes.lower(&mut parts.draft, *writer, to.get(*writer));
            }
        }
    }

    /// Lowers the vector of the scope, so that the members send these writes again.
    pub(super) fn fetch_again(
        &mut self,
        parts: &mut Parts<'_>,
        positions: impl IntoIterator<Item = WritePosition>,
    ) -> Result<()> {
        let mut lowered = self.vector(parts.draft.rows())?;
        for (writer, sequence) in positions {
            lowered.set(writer, lowered.get(writer).min(sequence.saturating_sub(1)));
        }
        self.lower_vector(parts, &lowered);
        Ok(())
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

    /// Returns how many writers of this copy have unsent writes to a scope.
    pub(in crate::eventual::local_copy) fn unsent_writers(rows: &dyn Rows, scope: ScopeId) -> Result<usize> {
        let mut subscription = Subscription::load(rows, scope)?.unwrap_or_default();
        subscription.drop_idle_writers(rows, None)?;
        Ok(subscription.secrets.len())
    }

    /// Discards the writers without unsent writes, apart from the one that makes the next write.
    fn drop_idle_writers(&mut self, rows: &dyn Rows, active: Option<WriterId>) -> Result<()> {
        let scope = self.id();
        for secret in std::mem::take(&mut self.secrets) {
            let writer = secret.writer(scope);
            if Some(writer) == active || writes_from(rows, (writer, 0))?.next().is_some() {
                self.secrets.push(secret);
            }
        }

        let writers = self.writers_of(&self.secrets);
        self.handed_over.retain(|(writer, _)| writers.contains(writer));
        Ok(())
    }

    /// Writes the row, if it has changed.
    pub(super) fn save(&self, draft: &mut CopyDraft<'_>) -> Result<()> {
        if Subscription::load(draft.rows(), self.id())?.as_ref() != Some(self) {
            let row = codec::encode(self).map_err(|_| damaged())?;
            draft.set_row(layout::subscription_key(self.id()), Some(row.into()));
        }
        Ok(())
    }
}

/// Returns the error of a write that this copy cannot make, because it is a device without the scope.
pub(in crate::eventual::local_copy) fn scope_error(
    draft: &CopyDraft<'_>,
    role: CopyRole,
    write: &Write,
) -> Result<Option<Error>> {
    let program = draft.program();
    let key = (role == CopyRole::Device).then(|| program.key_of(write)).flatten();
    let Some(scope) = key.and_then(|key| program.scope_of(write.record(), &key)) else { return Ok(None) };

    let name = program.catalog().record(write.record()).map_or("?", |vtable| vtable.name);
    Ok(match Subscription::load(draft.rows(), scope)?.filter(|subscription| !subscription.is_leaving) {
        Some(subscription) if subscription.is_denied => Some(Error::NotAuthorized {
            reason: format!("the rules of the cluster deny this user the scope of this `{name}`").into(),
        }),
        Some(_) => None,
        None => Some(Error::InvalidCall {
            call: "write",
            reason: format!("this device does not store the scope of this `{name}`: call `subscribe` first"),
        }),
    })
}

/// Records a new writer of this device, and discards those without unsent writes.
pub(in crate::eventual::local_copy) fn add_secret(
    draft: &mut CopyDraft<'_>,
    scope: ScopeId,
    secret: WriterSecret,
) -> Result<()> {
    let mut subscription = Subscription::load(draft.rows(), scope)?.ok_or_else(damaged)?;
    subscription.drop_idle_writers(draft.rows(), None)?;

    // A device makes no write to a scope that it is leaving, so this change cannot end the subscription.
    subscription.secrets.push(secret);
    subscription.save(draft)
}

/// Stores a contribution of an earlier or a shared writer as unsent. The caller must update the join and the stored record.
pub(in crate::eventual::local_copy) fn store_unsent(
    parts: &mut Parts<'_>,
    row: &Row,
    secret: WriterSecret,
) -> Result<()> {
    let Parts { draft, writes, own, .. } = parts;
    let replaced = writes.replaced_by(draft, row)?;
    writes.store(draft, row, replaced, Effect::default())?;

    let scope = draft.program().scope_of(row.record, &row.key).ok_or_else(damaged)?;
    let mut subscription = Subscription::load(draft.rows(), scope)?.ok_or_else(damaged)?;
    subscription.handed_over.remove(&row.position());
    if !subscription.secrets.contains(&secret) {
        subscription.drop_idle_writers(draft.rows(), own.active_writer(scope))?;
        subscription.secrets.insert(0, secret);
    }
    subscription.save(draft)
}

/// Returns whether the current write to a key is one of this device, about which no member has decided.
pub(in crate::eventual::local_copy) fn is_unsent(
    draft: &CopyDraft<'_>,
    record: RecordId,
    key: &[u8],
    write: &CurrentWrite,
) -> Result<bool> {
    let Some(scope) = draft.program().scope_of(record, key) else { return Ok(false) };
    let Some(subscription) = Subscription::load(draft.rows(), scope)? else { return Ok(false) };
    Ok(subscription.writers_of(&subscription.secrets).contains(&write.timestamp.writer))
}
