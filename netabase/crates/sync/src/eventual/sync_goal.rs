//! What one call of `synced` waits for. Later writes, of this copy or of others, do not prolong the wait.

use std::sync::Arc;

use super::local_copy::load_vector;
use super::row::Vector;
use super::scopes::DeviceGoal;
use super::store::ExchangedRecords;
use crate::error::Result;
use crate::tasks::time::Instant;

/// The writes of a copy up to one moment, and the records that a member has after it.
#[derive(Debug)]
pub struct SyncGoal(Goal);

#[derive(Debug)]
enum Goal {
    FullCopy { began: Instant, own: Vector, sent_at: Option<Instant>, _wait: Option<Arc<()>> },
    Device(DeviceGoal),
}

impl SyncGoal {
    pub fn new(copy: &ExchangedRecords) -> Result<SyncGoal> {
        let view = copy.records.view();
        Ok(SyncGoal(match &copy.device_states {
            Some(states) => Goal::Device(DeviceGoal::new(states, &view)?),
            None => Goal::FullCopy {
                _wait: copy.peers.full_copy.as_ref().map(|copy| copy.begin_wait()),
                began: Instant::now(),
                own: load_vector(&view)?,
                sent_at: None,
            },
        }))
    }

    /// Returns the number of uploads and downloads that remain. The goal is reached at 0.
    pub fn remaining(&mut self, copy: &ExchangedRecords) -> Result<u64> {
        match &mut self.0 {
            Goal::Device(goal) => goal.remaining(&copy.records),
            Goal::FullCopy { began, own, sent_at, .. } => {
                let known = copy.peers.full_copy.as_ref().map(|copy| copy.known()).unwrap_or_default();
                let unsent = if sent_at.is_some() { 0 } else { own.count() - own.count_common(&known.latest) };
                if unsent == 0 && known.fetched_at > Some(*began) {
                    sent_at.get_or_insert_with(Instant::now);
                }

                // While others keep writing, the copy is behind again right after each fetch.
                let fetched_after = if known.is_behind { sent_at.unwrap_or(*began) } else { *began };
                let is_fetched = known.fetched_at > Some(fetched_after);
                Ok(unsent.saturating_add(u64::from(!is_fetched)))
            }
        }
    }
}
