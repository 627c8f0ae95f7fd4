//! Sends the requests of a device about its scopes to the member that the client uses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::{Multiaddr, PeerId};

use super::ask::into_error;
use super::connection::{ConnectionState, CurrentMember};
use super::failure::RequestFailure;
use super::shared::Shared;
use crate::cluster::Invite;
use crate::cluster::client_message::{Scopes, ServerError};
use crate::error::{Error, Result};
use crate::eventual::MemberLink;
use crate::network::{AddressError, ClusterId, DialFailure, PeerConnection, Reach};
use crate::schema::RecordId;
use crate::tasks::time;

/// How long a member may be silent before it answers.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// After this time without a member, the device reports why there is none.
const SEARCH_TIME: Duration = Duration::from_secs(1);

pub(super) struct DeviceLink(pub(super) Arc<Shared>);

impl MemberLink for DeviceLink {
    type Member = CurrentMember;

    async fn member(&self) -> Result<CurrentMember> {
        // A refused token does not end the search for a member, since the app can renew it.
        let Ok(member) = time::timeout(SEARCH_TIME, self.0.member_for_scopes()).await else {
            return Err(self.0.why_no_member().unwrap_or(Error::ConnectionLost));
        };
        member
    }

    fn dial_soon(&self) {
        self.0.network().dial_soon();
    }

    fn has_member(&self) -> bool {
        matches!(self.0.connection().state(), ConnectionState::At(_))
    }

    async fn left(&self, member: CurrentMember) {
        self.0.connection().left(member).await;
    }

    fn cluster(&self) -> ClusterId {
        self.0.target().cluster
    }

    fn peer_id(&self, member: CurrentMember) -> PeerId {
        member.peer
    }

    fn accepted_version(&self, record: RecordId) -> Option<u8> {
        if self.0.is_in_trial() { self.0.active(record) } else { self.0.stored_version(record) }
    }

    async fn ask(&self, member: CurrentMember, request: Bytes, wait: Duration) -> Result<Bytes> {
        let request = Scopes { waits: !wait.is_zero(), request };
        let answer = if wait.is_zero() {
            let answer = self.0.ask_until_silent(member.peer, request, SILENCE_MAX).await;
            self.0.leave_if_failed(member, &answer);
            answer
        } else {
            self.0.ask(member, request, wait + SILENCE_MAX).await
        };
        answer.map_err(|failure| match failure {
            RequestFailure::NotSent
            | RequestFailure::Lost
            | RequestFailure::ServerError(ServerError::OutcomeUnknown) => Error::ConnectionLost,
            failure => into_error(failure),
        })
    }
}

impl Shared {
    /// Returns `None` if the members are merely out of reach.
    pub(super) fn why_no_member(&self) -> Option<Error> {
        // The members close the connections of an expired or revoked invite before any answer.
        let target = self.target();
        let expired = target.shared_until_ms.and_then(|until_ms| Invite::check_expiry_now(until_ms).err());
        if let Some(error) = expired.or_else(|| self.submitter().unavailable_error()) {
            return Some(error);
        }

        let mut failures = self.network().connections().into_iter().flat_map(|member| member.errors);
        let reason = match failures.find(|failure| failure.cause == DialFailure::OtherProtocol) {
            Some(failure) => failure.to_string(),
            None => self.sign_of_other_cluster()?,
        };
        Some(Error::Network { reason: reason.into() })
    }

    /// Returns the cause and the remedy if the nodes at the addresses of the members treat this client as a stranger.
    pub(super) fn sign_of_other_cluster(&self) -> Option<String> {
        let is_closed = self.closed_connections().is_suspicious(time::now(), self.target().members.len());
        if is_closed {
            let reason = "the members close the connections of this client, so its invite was revoked, or the cluster was restored, \
                          was replaced or was recovered: use a new invite";
            return Some(reason.to_owned());
        }

        let address = replaced_address(&self.network().connections())?;
        let remedy = if self.is_device() {
            "if the cluster was restored, start with a new invite and `accept_restored_cluster`"
        } else {
            "if the cluster was restored or replaced, connect with a new invite"
        };
        Some(format!("another node answers at {address}, the address of a member: {remedy}"))
    }
}

/// Returns the address of a member if a stranger answers there, as the node of a restored cluster does. An address of a
/// local network proves nothing if the member has others, since the device may be in another such network now.
fn replaced_address(members: &[PeerConnection]) -> Option<Multiaddr> {
    let is_stranger = |peer: PeerId| members.iter().all(|member| member.peer_id != peer);
    let replaced = members.iter().find_map(|member| {
        let best = member.errors.iter().map(|error| Reach::of(&error.address)).min()?.max(Reach::Internet);
        let is_replaced = |error: &&AddressError| {
            Reach::of(&error.address) <= best
                && matches!(error.cause, DialFailure::OtherPeer(peer) if is_stranger(peer))
        };
        member.errors.iter().find(is_replaced)
    })?;
    Some(replaced.address.clone())
}
