//! Announces this node in the log when the roster has outdated facts about it: its vote log, its addresses, and the
//! versions and the protocol level that its program reads.
//!
//! Invariants:
//! - The founders of a new cluster announce no addresses, because they were started with each other's addresses.
//! - A node that lost its log or its directory always announces its new vote log, because it votes only in an epoch
//!   whose seal names that (D9).
//! - The announcement is a command like any other.

use std::sync::Arc;
use std::time::Duration;

use super::ConsensusTask;
use super::report::Report;
use crate::command::{ADDRESS_BYTES_MAX, ADDRESSES_MAX, Action, MembershipChange};
use crate::consensus::addresses::member_id;
use crate::tasks;
use crate::tasks::time::Instant;

/// Pause between two announcements.
const PAUSE: Duration = Duration::from_secs(1);

/// The state of the announcement.
#[derive(Debug, Default)]
pub(super) struct Announcement {
    in_flight: bool,
    after: Option<Instant>,
}

impl ConsensusTask {
    pub(super) fn announce(&mut self) {
        let now = Instant::now();
        if self.announcement.in_flight || self.announcement.after.is_some_and(|after| now < after) {
            return;
        }
        let roster = self.context.replica.roster();
        let me = member_id(&self.context.config.me);
        let Some(known) = roster.member(&me) else { return };
        let addresses = self.sorted_addresses();
        let moved = !addresses.is_empty() && known.addresses != addresses;
        let reads = self.context.replica.machine().announcement();
        let is_same = known.vote_log == Some(self.own) && known.reads == reads;
        if is_same && (!moved || roster.is_as_founded()) {
            return;
        }
        let addresses = if addresses.is_empty() { known.addresses.clone() } else { addresses };
        let announce = Action::from(MembershipChange::Announce { member: me, vote_log: self.own, addresses, reads });
        self.announcement.in_flight = true;
        let (submitter, reports) = (Arc::clone(&self.submitter), self.reports.clone());
        tasks::spawn_local(async move {
            if let Err(error) = submitter.submit(announce).await {
                tracing::debug!(%error, "cannot announce this node");
            }
            let _ = reports.send(Report::Announced).await;
        });
    }

    pub(super) fn on_announced(&mut self, now: Instant) {
        self.announcement = Announcement { in_flight: false, after: Some(now + PAUSE) };
    }

    /// The addresses of this node, sorted so that the list is stable.
    fn sorted_addresses(&self) -> Vec<String> {
        let own = self.addresses.own(&self.context.network);
        let mut addresses: Vec<String> = own.iter().map(ToString::to_string).collect();
        addresses.retain(|address| address.len() <= ADDRESS_BYTES_MAX);
        addresses.sort_unstable();
        addresses.dedup();
        addresses.truncate(ADDRESSES_MAX);
        addresses
    }
}
