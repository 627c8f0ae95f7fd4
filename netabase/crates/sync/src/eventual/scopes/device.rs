//! What the app of a device can ask and change: its scopes, their states, and its refused writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ScopeId;
use crate::error::{Error, Result};
use crate::eventual::EventualRecords;
use crate::eventual::local_copy::{Batch, refused_after, subscriptions};
use crate::eventual::{SyncEvent, SyncEvents, WriteRefusal};
use crate::schema::RecordId;
use crate::sync::lock;

/// The maximum number of scopes of a device, and the maximum size of one. Each comparison names all of them.
pub(super) const SCOPES_MAX: usize = 4_096;
pub(super) const SCOPE_BYTES_MAX: usize = 256;

/// How a scope of a device relates to the members. A part of `ScopeStatus`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub enum ScopeState {
    /// No member has answered for this scope on the current connection. Reads and writes work.
    Offline,
    /// The device lacks records of the member, or has unsent writes.
    Syncing,
    /// The device has all records that its member had at its last answer, and no unsent writes.
    Synced,
    /// The rules deny the scope. The device stores nothing of it, and downloads it when they allow it.
    Denied,
    /// The device cannot sync the scope now, and tries again. Reads and writes work, and nothing is lost.
    Blocked {
        /// The cause, such as an expired login or a limit.
        reason: String,
    },
}

/// A write that the device has undone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Refused {
    pub id: u64,
    pub record: RecordId,
    pub key: Bytes,
    /// The stored value that the device had. `None` if it had no record.
    pub value: Option<Bytes>,
    pub reason: WriteRefusal,
}

/// The states that the contact with the member has shown.
#[derive(Debug)]
pub(in crate::eventual) struct States {
    states: Mutex<BTreeMap<ScopeId, ScopeState>>,
    event_bus: Arc<dyn SyncEvents>,
}

impl States {
    pub(in crate::eventual) fn new(event_bus: Arc<dyn SyncEvents>) -> Self {
        States { states: Mutex::default(), event_bus }
    }

    /// Replaces all states. A scope without one is offline.
    pub(super) fn set(&self, states: BTreeMap<ScopeId, ScopeState>) {
        if std::mem::replace(&mut *lock(&self.states), states.clone()) != states {
            self.event_bus.publish(SyncEvent::ScopesChanged);
        }
    }
}

/// Publishes the events for the durable changes of a device, until its committer ends.
pub(in crate::eventual) async fn report(records: &EventualRecords, states: &States) -> Result<()> {
    let mut rounds = records.durable_rounds();
    let mut last = refused_after(&records.durable_view(), 0)?.last().transpose()?.map_or(0, |refused| refused.id);
    while rounds.changed().await.is_ok() {
        for refused in refused_after(&records.durable_view(), last)? {
            let Refused { id, record, reason, .. } = refused?;
            let record = records.catalog().record(record).map_or("?", |vtable| vtable.name).to_owned();
            states.event_bus.publish(SyncEvent::WriteRefused { record, reason });
            last = id;
        }
        states.event_bus.publish(SyncEvent::ScopesChanged);
    }
    Ok(())
}

/// The copy of a device, for the handle.
#[derive(Debug)]
pub struct Device {
    pub(in crate::eventual) records: EventualRecords,
    pub(in crate::eventual) states: Arc<States>,
}

impl Device {
    pub async fn subscribe(&self, scope: Bytes) -> Result<()> {
        let refused = |reason| Err(Error::InvalidCall { call: "subscribe", reason });
        if scope.len() > SCOPE_BYTES_MAX {
            return refused(format!(
                "the scope takes {} bytes, and {SCOPE_BYTES_MAX} are allowed: use an id",
                scope.len()
            ));
        }
        if self.records.change(move |batch| batch.subscribe(scope, SCOPES_MAX)).await? {
            return Ok(());
        }
        refused(format!("this device has {SCOPES_MAX} scopes, and no more are allowed: unsubscribe from one"))
    }

    pub async fn unsubscribe(&self, scope: Bytes) -> Result<()> {
        self.records.change(move |batch| batch.unsubscribe(ScopeId::of(&scope))).await
    }

    /// Returns the encoded scopes in their order, each with its state and its number of records with unsent writes.
    pub fn scopes(&self) -> Result<Vec<(Bytes, ScopeState, u64)>> {
        let (states, view, mut scopes) = (lock(&self.states.states).clone(), self.records.view(), Vec::new());
        for subscription in subscriptions(&view)? {
            let records = subscription.unsent(&view)?.map(|write| write.map(|(_, record, key)| (record, key)));
            let unsent = records.collect::<Result<BTreeSet<_>>>()?.len() as u64;
            let state = match states.get(&subscription.id()) {
                _ if subscription.is_leaving && unsent == 0 => continue,
                _ if subscription.is_denied => ScopeState::Denied,
                Some(ScopeState::Synced) if unsent > 0 || subscription.is_clearing() => ScopeState::Syncing,
                state => state.cloned().unwrap_or(ScopeState::Offline),
            };
            scopes.push((subscription.scope, state, unsent));
        }
        scopes.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(scopes)
    }

    /// Returns the refused writes, oldest first.
    pub fn refused(&self) -> Result<Vec<Refused>> {
        refused_after(&self.records.view(), 0)?.collect()
    }

    pub async fn dismiss(&self, id: u64) -> Result<()> {
        let dismiss = move |batch: &mut Batch<'_>| {
            batch.dismiss_refused(id);
            Ok(())
        };
        self.records.change(dismiss).await
    }
}
