//! The uploads and downloads of a device for which one call of `synced` waits.
//!
//! A record that the app keeps changing always has an unsent row. So a record is also done once a member has accepted all its rows
//! in an upload that was read after the call.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;

use super::{ScopeId, States};
use crate::error::Result;
use crate::eventual::EventualRecords;
use crate::eventual::local_copy::subscriptions;
use crate::schema::RecordId;
use crate::storage::View;
use crate::sync::lock;
use crate::tasks::time::Instant;

type RecordKeys = BTreeSet<(RecordId, Bytes)>;

/// The records with undecided writes up to a round of the copy.
#[derive(Debug)]
struct AwaitedRecords {
    round: u64,
    keys: Mutex<RecordKeys>,
}

/// The calls that are waiting.
#[derive(Debug, Default)]
pub(super) struct Goals(Mutex<Vec<Weak<AwaitedRecords>>>);

impl Goals {
    fn add(&self, awaited: &Arc<AwaitedRecords>) {
        let mut goals = lock(&self.0);
        goals.retain(|goal| goal.strong_count() > 0);
        goals.push(Arc::downgrade(awaited));
    }

    /// A member has accepted all writes to these records up to this round.
    pub(super) fn on_accepted(&self, round: u64, accepted: &RecordKeys) {
        for awaited in lock(&self.0).iter().filter_map(Weak::upgrade).filter(|awaited| awaited.round <= round) {
            lock(&awaited.keys).retain(|key| !accepted.contains(key));
        }
    }
}

#[derive(Debug)]
pub(in crate::eventual) struct DeviceGoal {
    states: Arc<States>,
    began: Instant,
    awaited: Arc<AwaitedRecords>,
    /// When the last of those records was found decided.
    decided_at: Option<Instant>,
    /// These stay done if the device changes its member.
    fetched: BTreeSet<ScopeId>,
}

impl DeviceGoal {
    pub(in crate::eventual) fn new(states: &Arc<States>, view: &View) -> Result<Self> {
        let awaited = Arc::new(AwaitedRecords { round: view.applied(), keys: Mutex::new(unsent_records(view)?) });
        states.goals.add(&awaited);
        Ok(DeviceGoal {
            states: Arc::clone(states),
            began: Instant::now(),
            awaited,
            decided_at: None,
            fetched: BTreeSet::new(),
        })
    }

    /// Returns the number of records to upload and of scopes to download.
    pub(in crate::eventual) fn remaining(&mut self, records: &EventualRecords) -> Result<u64> {
        // Before the view, which must have the denials of that comparison.
        let is_compared = *lock(&self.states.compared_at) >= Some(self.began);
        let reports = self.states.reports();
        let view = records.view();

        let undecided = self.undecided_records(&view)?;
        if undecided == 0 {
            self.decided_at.get_or_insert_with(Instant::now);
        }

        let mut scopes = 0;
        for subscription in subscriptions(&view)?.iter().filter(|subscription| !subscription.is_leaving) {
            // An upload can cause writes at the member, such as the combination of two edits. So the download must end after it.
            if let Some(decided_at) = self.decided_at
                && let Some(report) = reports.of(subscription, &view)?
            {
                let is_equal = is_compared && !report.may_differ && report.complete_at.is_some();
                if is_equal || report.complete_at > Some(decided_at) {
                    self.fetched.insert(subscription.id());
                }
            }
            let is_done = if subscription.is_denied { is_compared } else { self.fetched.contains(&subscription.id()) };
            scopes += u64::from(!is_done);
        }
        Ok(undecided + scopes)
    }

    fn undecided_records(&self, view: &View) -> Result<u64> {
        let unsent = unsent_records(view)?;
        let mut keys = lock(&self.awaited.keys);
        keys.retain(|key| unsent.contains(key));
        Ok(keys.len() as u64)
    }
}

fn unsent_records(view: &View) -> Result<RecordKeys> {
    let mut keys = RecordKeys::new();
    for subscription in subscriptions(view)?.iter().filter(|subscription| !subscription.is_denied) {
        for write in subscription.unsent(view)? {
            let (_, record, key) = write?;
            keys.insert((record, key));
        }
    }
    Ok(keys)
}
