//! Reports the clients that use this member to the roster, so that new ones do not replace them (`machine/roster/room.rs`).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use tokio::sync::Notify;

use super::parts::ClientServerParts;
use crate::command::{KEPT_CLIENTS_MAX, KeptClient, MembershipChange, OwnerId};
use crate::consensus::member_id;
use crate::rights::Access;

const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// The clients that have sent a greeting since the last report.
#[derive(Default)]
pub(super) struct ClientsInUse {
    clients: RefCell<BTreeMap<PeerId, KeptClient>>,
    noted: Notify,
}

impl ClientsInUse {
    pub(super) fn note(&self, client: PeerId, access: &Access, is_lasting: bool) {
        let new = || KeptClient { member: member_id(&client), user: access.user().map(OwnerId::tag), is_lasting };
        self.clients.borrow_mut().entry(client).or_insert_with(new).is_lasting |= is_lasting;
        self.noted.notify_one();
    }

    /// Runs until it is dropped.
    pub(super) async fn report(&self, parts: &ClientServerParts) {
        let mut due = Vec::new();
        loop {
            crate::tasks::time::sleep(REPORT_INTERVAL).await;
            if due.is_empty() {
                self.noted.notified().await;
            }
            due.extend(self.clients.take().into_values());
            if due.is_empty() {
                continue;
            }

            // A device may be offline already, so it stays in the list until the roster has its report.
            due.sort_by(|one, other| (&one.member, !one.is_lasting).cmp(&(&other.member, !other.is_lasting)));
            due.dedup_by(|one, other| one.member == other.member);
            due = parts.replica.roster().to_report(due.into_iter());
            while let Some(clients) = due.chunks(KEPT_CLIENTS_MAX).next()
                && Arc::clone(&parts.submitter).submit(MembershipChange::Keep(clients.to_vec())).await.is_ok()
            {
                due.drain(..clients.len());
            }
        }
    }
}
