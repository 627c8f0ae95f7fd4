//! What the app of a device can ask and change: its scopes and their states.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::ScopeId;
use super::goal::Goals;
use crate::error::{Error, Result};
use crate::eventual::local_copy::{Subscription, refused_after, subscriptions};
use crate::eventual::progress::{Progress, SyncProgress};
use crate::eventual::row::Vector;
use crate::eventual::{EventualRecords, downloaded};
use crate::eventual::{SyncEvent, SyncEvents, WriteRefusal};
use crate::schema::RecordId;
use crate::storage::Rows;
use crate::sync::lock;
use crate::tasks::time::Instant;

/// The maximum number of scopes of a device, and the maximum size of one. Each comparison names all of them.
pub(super) const SCOPES_MAX: usize = 4_096;
pub(super) const SCOPE_BYTES_MAX: usize = 256;

/// How a scope of a device relates to the members. A part of `ScopeStatus`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub enum ScopeState {
    /// The device reaches no member. Reads and writes work.
    Offline,
    /// The device lacks records of its member, waits for its first answer, or has unsent writes.
    Syncing,
    /// The device has all records that its member had at its last answer, and no unsent writes.
    Synced,
    /// The rules deny the scope. The device stores nothing of it, and downloads it when they allow it.
    Denied,
    /// The device cannot sync the scope now, and tries again. Reads and writes work, and nothing is lost.
    Blocked {
        /// The cause, such as an expired login, a limit, or a write that waits for an upgrade of the nodes.
        reason: String,
    },
}

/// A write that its copy has undone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Refused {
    pub id: u64,
    pub record: RecordId,
    pub key: Bytes,
    /// The stored value that the device had. `None` if it had no record.
    pub value: Option<Bytes>,
    pub reason: WriteRefusal,
}

/// The state of a scope, and the vector that the device had at that time.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) state: ScopeState,
    pub(super) vector: Vector,
    /// The device has all records that its member had at this time.
    pub(super) complete_at: Option<Instant>,
    /// Whether the member may have later ones.
    pub(super) may_differ: bool,
}

/// The result of the search for a member.
#[derive(Debug)]
pub(super) enum Reports {
    Offline,
    /// The reason why all scopes are blocked.
    Blocked(String),
    /// The scopes for which the current member has answered.
    Answered(BTreeMap<ScopeId, Report>),
}

impl Reports {
    /// Returns the report about a scope, unless the app has left that since, and subscribed again.
    pub(super) fn of(&self, subscription: &Subscription, rows: &dyn Rows) -> Result<Option<&Report>> {
        let Reports::Answered(reports) = self else { return Ok(None) };
        let Some(report) = reports.get(&subscription.id()) else { return Ok(None) };
        let is_current = !subscription.is_clearing() && subscription.vector(rows)?.covers_all(&report.vector);
        Ok(is_current.then_some(report))
    }

    fn has_states_of(&self, other: &Reports) -> bool {
        match (self, other) {
            (Reports::Offline, Reports::Offline) => true,
            (Reports::Blocked(ours), Reports::Blocked(theirs)) => ours == theirs,
            (Reports::Answered(ours), Reports::Answered(theirs)) => {
                ours.iter().map(|(id, it)| (id, &it.state)).eq(theirs.iter().map(|(id, it)| (id, &it.state)))
            }
            _ => false,
        }
    }
}

/// The states that the contact with the member has shown.
#[derive(Debug)]
pub(in crate::eventual) struct States {
    reports: Mutex<Arc<Reports>>,
    /// When the last comparison began that the reports include.
    pub(super) compared_at: Mutex<Option<Instant>>,
    /// Asks for a comparison that does not wait.
    pub(in crate::eventual) compare_now: Notify,
    pub(super) goals: Goals,
    progress: Arc<Progress>,
    event_bus: Arc<dyn SyncEvents>,
}

impl States {
    pub(in crate::eventual) fn new(has_member: bool, progress: Arc<Progress>, event_bus: Arc<dyn SyncEvents>) -> Self {
        let reports = if has_member { Reports::Answered(BTreeMap::new()) } else { Reports::Offline };
        States {
            reports: Mutex::new(Arc::new(reports)),
            compared_at: Mutex::default(),
            compare_now: Notify::new(),
            goals: Goals::default(),
            progress,
            event_bus,
        }
    }

    /// Lets `update` change the progress, and publishes its result.
    pub(super) fn report_progress(&self, update: impl FnOnce(&Progress) -> Option<SyncProgress>) {
        if let Some(progress) = update(&self.progress) {
            self.event_bus.publish(progress.into_event());
        }
    }

    pub(super) fn reports(&self) -> Arc<Reports> {
        Arc::clone(&lock(&self.reports))
    }

    /// Replaces all states.
    pub(super) fn set(&self, reports: Reports) {
        let reports = Arc::new(reports);
        let earlier = std::mem::replace(&mut *lock(&self.reports), Arc::clone(&reports));
        if !earlier.has_states_of(&reports) {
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
        let mut complete = downloaded::load(&self.records)?;
        if complete.remove(&ScopeId::of(&scope).0) {
            downloaded::store(&self.records, &complete).await?;
        }
        self.records.change(move |batch| batch.unsubscribe(ScopeId::of(&scope))).await
    }

    /// Returns the encoded scopes in their order, each with its state and its number of records with unsent writes.
    pub fn scopes(&self) -> Result<Vec<(Bytes, ScopeState, u64)>> {
        let reports = self.states.reports();
        let view = self.records.view();
        let mut scopes = Vec::new();
        for subscription in subscriptions(&view)? {
            let records = subscription.unsent(&view)?.map(|write| write.map(|(_, record, key)| (record, key)));
            let unsent = records.collect::<Result<BTreeSet<_>>>()?.len() as u64;
            let state = match &*reports {
                _ if subscription.is_leaving && unsent == 0 => continue,
                _ if subscription.is_denied => ScopeState::Denied,
                Reports::Offline => ScopeState::Offline,
                Reports::Blocked(reason) => ScopeState::Blocked { reason: reason.clone() },
                Reports::Answered(_) => match reports.of(&subscription, &view)? {
                    Some(Report { state: ScopeState::Synced, .. }) if unsent > 0 => ScopeState::Syncing,
                    report => report.map_or(ScopeState::Syncing, |report| report.state.clone()),
                },
            };
            scopes.push((subscription.scope, state, unsent));
        }
        scopes.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(scopes)
    }

    /// Returns the scopes that are neither denied nor left, and for each one whether a download from this member was complete.
    pub(in crate::eventual) fn downloads(&self) -> Result<Vec<(ScopeId, bool)>> {
        let reports = self.states.reports();
        let view = self.records.view();
        let mut downloads = Vec::new();
        for subscription in subscriptions(&view)?.iter().filter(|it| !it.is_denied && !it.is_leaving) {
            let is_complete = reports.of(subscription, &view)?.is_some_and(|report| report.complete_at.is_some());
            downloads.push((subscription.id(), is_complete));
        }
        Ok(downloads)
    }
}
