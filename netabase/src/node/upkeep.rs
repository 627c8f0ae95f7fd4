//! Gives disk space back: compacts the store and the log.

use std::sync::{Arc, Weak};
use std::time::Duration;

use super::Volume;
use crate::cluster::Submitter;
use crate::consensus::Replica;
use crate::directory::write_refusal;
use crate::error::{Error, Result};
use crate::storage::{ScrubbedEngine, StoreError, Urgency};
use crate::tasks::{self, time};

const INTERVAL: Duration = Duration::from_secs(5);
/// A node is quiet if it has made fewer changes in that time.
const QUIET_BYTES_MAX: u64 = 256 << 10;
/// After each step, the compaction pauses for as long as the step took, within these limits.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

pub(super) struct Upkeep {
    pub(super) replica: Weak<Replica>,
    pub(super) volume: Arc<dyn Volume>,
}

impl Upkeep {
    pub(super) async fn run(self) -> Option<()> {
        let mut written = self.replica.upgrade()?.machine().store().history_bytes_ever();
        loop {
            time::sleep(INTERVAL).await;
            let before =
                std::mem::replace(&mut written, self.replica.upgrade()?.machine().store().history_bytes_ever());
            let urgency = if written < before + QUIET_BYTES_MAX { Urgency::Quiet } else { Urgency::Busy };
            if let Err(error) = self.give_back_space(urgency).await {
                tracing::debug!(%error, "cannot give disk space back now");
            }
        }
    }

    async fn give_back_space(&self, urgency: Urgency) -> Result<()> {
        let replica = self.replica.upgrade().ok_or(Error::ShutDown)?;
        if urgency == Urgency::Quiet && replica.log().room(self.volume.log_file_bytes()).is_rewrite_cheap() {
            // If the log has failed, the member handles that.
            let _ = replica.log().rewrite().await;
        }

        let engine = replica.machine().store().scrubbed();
        replica.set_compacting(true);
        let compacted = compact(&engine, urgency).await;
        // A replaced file takes its space until the next flush, so that compaction counts until the next call.
        if !replica.machine().store().has_replaced_file() {
            replica.set_compacting(false);
        }
        compacted
    }
}

/// Returns the function for `space::watch`.
pub(super) fn follow_space(
    replica: &Arc<Replica>,
    submitter: &Arc<Submitter>,
    volume: &Arc<dyn Volume>,
) -> impl Fn(u64) -> bool + use<> {
    let (replica, submitter) = (Arc::downgrade(replica), Arc::clone(submitter));
    let volume = Arc::clone(volume);
    move |free| {
        let Some(replica) = replica.upgrade() else { return false };
        replica.set_free_bytes(free);
        let usage = replica.machine().store().usage().unwrap_or_default();
        let log_room = replica.log().room(volume.log_file_bytes());
        submitter.refuse_records(write_refusal(free, usage.reusable_bytes() + log_room.unused_bytes()));
        submitter.space_error().is_some()
    }
}

/// Makes all steps of a compaction, if one is due. Fails if a snapshot replaces the store meanwhile.
pub(super) async fn compact(engine: &Weak<ScrubbedEngine>, mut urgency: Urgency) -> Result<()> {
    loop {
        let engine: Arc<dyn crate::storage::Engine> = engine.upgrade().ok_or(Error::ShutDown)?;
        let began = time::now();
        if !tasks::spawn_blocking(move || engine.compact(urgency)).await?.map_err(StoreError::into_error)? {
            return Ok(());
        }
        // This continues a copy, and begins no other one without need.
        urgency = Urgency::Busy;
        time::sleep(began.elapsed().clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}
