//! The state of a copy, from that of its records and that of its connection.

use std::time::Duration;

use super::connection::ConnectionState;
use super::shared::Shared;
use crate::error::{Error, Result};
use crate::eventual::{CopyStatus, ExchangedRecords, ScopeState, SyncGoal};
use crate::tasks::time::{self, Instant};

/// Some changes have no event, such as the expiry of an invite. Looking for them sends nothing.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const WAIT_INTERVAL: Duration = Duration::from_millis(50);

/// How a copy relates to the members. Returned by [`Netabase::sync_status`](crate::Netabase::sync_status).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SyncStatus {
    /// On a device, the worst state of its scopes, without the denied ones.
    pub state: ScopeState,
    /// What no member has yet: records on a device, and writes in a copy of all records. There it is `None` after each start, until a
    /// member has answered.
    pub unsent: Option<u64>,
    /// How many [refused writes](crate::Netabase::refused_writes) of all types the app has neither retried nor dismissed. They do not
    /// affect the state. Always 0 in a copy of all records.
    pub refused: u64,
    /// Whether this status, or an earlier one, has found the copy complete, also before a restart. Until then, a missing record
    /// may exist at the members.
    pub is_downloaded: bool,
    /// Whether the app has paused the connection. The state is `Offline` then.
    pub is_paused: bool,
}

impl Shared {
    fn exchanged(&self) -> Result<ExchangedRecords> {
        match self.copy() {
            Some(copy) if !self.has_ended() => copy.exchanged(),
            _ => Err(self.end_error()),
        }
    }

    pub(super) fn wake_copy(&self) {
        self.exchanged().iter().for_each(ExchangedRecords::wake);
    }

    pub(super) fn compare_soon(&self) {
        self.exchanged().iter().for_each(ExchangedRecords::compare_soon);
    }

    /// Resuming also replaces the connections, which may belong to an earlier network.
    pub(crate) fn set_sync_paused(&self, is_paused: bool) {
        self.network().set_paused(is_paused);
        if !is_paused {
            self.search_soon();
            self.compare_soon();
        }
    }

    pub(crate) async fn sync_status(&self) -> Result<SyncStatus> {
        let CopyStatus { state, unsent, refused, is_downloaded } = self.exchanged()?.copy_status().await?;
        let is_paused = self.network().is_paused();
        let connection = self.connection().state();
        let state = match connection {
            _ if is_paused => ScopeState::Offline,
            ConnectionState::At(_) => state,
            _ => self
                .why_no_member()
                .map_or(ScopeState::Offline, |error| ScopeState::Blocked { reason: error.to_string() }),
        };
        Ok(SyncStatus { state, unsent, refused, is_downloaded, is_paused })
    }

    pub(crate) async fn next_sync_status(&self, is_new: impl Fn(&SyncStatus) -> bool) -> Result<SyncStatus> {
        loop {
            let mut events = self.event_bus().read();
            let status = self.sync_status().await?;
            if is_new(&status) {
                return Ok(status);
            }
            let _ = time::timeout(CHECK_INTERVAL, std::future::poll_fn(|cx| events.poll_next(cx))).await;
        }
    }

    pub(crate) async fn synced(&self) -> Result<()> {
        let mut goal = SyncGoal::new(&self.exchanged()?)?;
        self.compare_soon();
        self.search_soon();

        let mut progress = None;
        let mut checked_at = Instant::now();
        // A copy that keeps failing is `Syncing` during each attempt, so only progress resets this time.
        let mut stuck_for = Duration::ZERO;
        loop {
            let remaining = goal.remaining(&self.exchanged()?)?;
            // The status also stores that the first download is complete.
            let SyncStatus { state, is_paused, .. } = self.sync_status().await?;
            if remaining == 0 && !is_paused && matches!(self.connection().state(), ConnectionState::At(_)) {
                return Ok(());
            }
            let obstacle = match state {
                ScopeState::Blocked { reason } => Some(reason),
                ScopeState::Offline if is_paused => Some("it is paused: resume it".to_owned()),
                ScopeState::Offline => Some("it reaches no member: check the connection".to_owned()),
                _ => None,
            };

            let waited = std::mem::replace(&mut checked_at, Instant::now()).elapsed();
            let current = (remaining, self.exchanged()?.progress());
            if progress.replace(current) != Some(current) {
                stuck_for = Duration::ZERO;
            } else if let Some(obstacle) = obstacle {
                stuck_for += waited;
                if stuck_for >= self.timeout() {
                    let reason = format!("the copy has not synced, and keeps its writes: {obstacle}");
                    return Err(Error::Network { reason: reason.into() });
                }
            }
            time::sleep(WAIT_INTERVAL).await;
        }
    }
}
