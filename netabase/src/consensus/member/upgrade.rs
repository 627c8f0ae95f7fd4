//! Schema upgrades: the leader activates a new version of a record type once every member reads it, and then has old
//! rows converted.
//!
//! Invariants:
//! - An upgrade is a command like any other. Repeating it has no further effect, whichever node sends it.
//! - Only one step runs at a time, so that writes wait for one step at most.
//! - From protocol level 2 on, the leader converts the values on another thread, and the command carries them.
//! - Rows that could not be converted are tried again after a pause, because a write may have fixed the reason.

use std::sync::Arc;
use std::time::Duration;

use super::ConsensusTask;
use super::report::Report;
use crate::collections::SortedMap;
use crate::command::Action;
use crate::consensus::leadership::LeadershipRole;
use crate::machine::DueUpgrade;
use crate::schema::RecordId;
use crate::tasks;
use crate::tasks::time::Instant;

/// Pause after a failed step.
const PAUSE: Duration = Duration::from_secs(1);
/// Pause between activating a version and converting the rows. Nodes that have not applied the activation yet still
/// write the old version, which is accepted only until the conversion begins (at protocol level 1: until it ends).
const ACTIVATED_PAUSE: Duration = Duration::from_secs(5);
/// Pause before the conversion of failed rows is tried again.
const STUCK_PAUSE: Duration = Duration::from_secs(30);

/// The state of the leader's schema upgrades.
#[derive(Debug, Default)]
pub(super) struct Upgrading {
    asking: bool,
    after: Option<Instant>,
    /// Earliest time to convert the rows of each recently activated version; and below, to retry the rows that could
    /// not be converted.
    convert_after: SortedMap<RecordId, Instant>,
    retry_after: SortedMap<RecordId, Instant>,
}

impl ConsensusTask {
    pub(super) fn upgrade(&mut self) {
        let LeadershipRole::Leader { .. } = self.leadership.role() else { return };
        let now = Instant::now();
        let agreed_ms = self.agreed_time_ms(now);
        let Upgrading { asking, after, convert_after, retry_after } = &mut self.upgrading;
        if *asking || after.is_some_and(|after| now < after) {
            return;
        }
        let may = |record: RecordId, due: DueUpgrade| {
            let (pauses, pause) = match due {
                DueUpgrade::Stuck => (&mut *retry_after, STUCK_PAUSE),
                DueUpgrade::Activate | DueUpgrade::Rows => (&mut *convert_after, ACTIVATED_PAUSE),
            };
            *pauses.get_or_insert_with(record, || now + pause) <= now
        };
        let machine = self.context.replica.machine();
        let Some((record, due)) = machine.due_upgrade(may) else { return };
        let Some(action) = action_of(record, due, machine.expires(record), agreed_ms) else { return };
        let now_ms = if let Action::UpgradeAt { now_ms, .. } = action { now_ms } else { 0 };
        let conversion = machine
            .next_conversion(record, now_ms, self.context.config.record_bytes_max)
            .filter(|_| due != DueUpgrade::Activate);
        drop(machine);
        match due {
            DueUpgrade::Activate => drop(convert_after.remove(&record)),
            DueUpgrade::Rows => {}
            // The next pause begins when this pass over the rows ends.
            DueUpgrade::Stuck => drop(retry_after.remove(&record)),
        }
        self.upgrading.asking = true;
        let (submitter, reports) = (Arc::clone(&self.submitter), self.reports.clone());
        tasks::spawn_local(async move {
            let upgraded = async {
                let action = match conversion {
                    Some(convert) => Action::Convert(Arc::new(tasks::spawn_blocking(convert).await??)),
                    None => action,
                };
                submitter.submit(action).await
            };
            let upgraded = upgraded.await;
            if let Err(error) = &upgraded {
                tracing::debug!(%error, "a step of a schema upgrade failed");
            }
            let _ = reports.send(Report::Upgraded { taken: upgraded.is_ok() }).await;
        });
    }

    pub(super) fn on_upgraded(&mut self, now: Instant, taken: bool) {
        self.upgrading.asking = false;
        self.upgrading.after = (!taken).then(|| now + PAUSE);
        self.upgrade();
    }
}

/// Returns the command for this step. Converting records that can expire needs the time of a majority, which is known
/// after the first answers to heartbeats: `None` until then.
fn action_of(record: RecordId, due: DueUpgrade, expires: bool, agreed_ms: Option<u64>) -> Option<Action> {
    match due {
        // With the time, `apply` removes expired records. Otherwise they would reappear if the new version does not
        // expire them.
        DueUpgrade::Rows | DueUpgrade::Stuck if expires => agreed_ms.map(|now_ms| Action::UpgradeAt { record, now_ms }),
        DueUpgrade::Activate | DueUpgrade::Rows | DueUpgrade::Stuck => Some(Action::Upgrade(record)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiring_rows_are_not_converted_without_a_majority_time() {
        let record = RecordId(7);
        for due in [DueUpgrade::Rows, DueUpgrade::Stuck] {
            assert_eq!(action_of(record, due, true, Some(9)), Some(Action::UpgradeAt { record, now_ms: 9 }));
            assert_eq!(action_of(record, due, true, None), None, "the time of a majority is unknown");
            assert_eq!(action_of(record, due, false, None), Some(Action::Upgrade(record)));
        }
        assert_eq!(action_of(record, DueUpgrade::Activate, true, None), Some(Action::Upgrade(record)));
    }
}
