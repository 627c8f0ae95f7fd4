//! Which member a client uses, and the signals that make its member selector look again.

use std::sync::Mutex;

use libp2p::PeerId;
use tokio::sync::{Notify, watch};

use crate::sync::lock;

/// The member that the client uses, until the client leaves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CurrentMember {
    pub(super) peer: PeerId,
    /// Counts the members that were used one after the other, so that late failures of an earlier connection are
    /// ignored.
    pub(super) connection_number: u64,
}

/// Whether the client has a member to use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ConnectionState {
    At(CurrentMember),
    #[default]
    Looking,
    /// The members refuse this client permanently. It keeps looking, but calls do not wait for that.
    Refused,
    Ended,
}

#[derive(Default)]
pub(super) struct Connection {
    state: watch::Sender<ConnectionState>,
    /// All members, as last reported.
    members: Mutex<Vec<PeerId>>,
    leader_missing: Notify,
    late_request: Notify,
    member_needed: Notify,
}

impl Connection {
    pub(super) fn state(&self) -> ConnectionState {
        *self.state.borrow()
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<ConnectionState> {
        self.state.subscribe()
    }

    /// Changes the state, if it is one of `from`.
    pub(super) fn change(&self, from: &[ConnectionState], to: ConnectionState) {
        self.state.send_if_modified(|state| {
            let is_expected = from.contains(state);
            if is_expected {
                *state = to;
            }
            is_expected
        });
    }

    /// Leaves a member that has failed. The client then looks for another one.
    pub(super) fn leave(&self, member: CurrentMember) {
        self.change(&[ConnectionState::At(member)], ConnectionState::Looking);
    }

    /// Resolves when the client has left this member.
    pub(super) async fn left(&self, member: CurrentMember) {
        // Cannot fail, since `self` holds the sender.
        let _ = self.subscribe().wait_for(|state| *state != ConnectionState::At(member)).await;
    }

    pub(super) fn end(&self) {
        self.state.send_replace(ConnectionState::Ended);
    }

    pub(super) fn members(&self) -> Vec<PeerId> {
        lock(&self.members).clone()
    }

    pub(super) fn set_members(&self, members: Vec<PeerId>) {
        *lock(&self.members) = members;
    }

    /// The member could not pass commands on, because it has no leader.
    pub(super) fn on_leader_missing(&self) {
        self.leader_missing.notify_one();
    }

    pub(super) async fn leader_missing(&self) {
        self.leader_missing.notified().await;
    }

    pub(super) fn on_late_request(&self) {
        self.late_request.notify_waiters();
    }

    pub(super) async fn late_request(&self) {
        self.late_request.notified().await;
    }

    /// Ends the rest of a copy that the members refuse.
    pub(super) fn on_member_needed(&self) {
        self.member_needed.notify_one();
    }

    pub(super) async fn member_needed(&self) {
        self.member_needed.notified().await;
    }
}
