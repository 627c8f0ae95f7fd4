//! Sends one request to a member, cancels it there if its caller stops waiting, and classifies its failure.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::Either;
use serde::de::DeserializeOwned;

use super::connection::{ConnectionState, CurrentMember};
use super::failure::{ReadFailure, RequestFailure};
use super::shared::Shared;
use crate::cluster::ErrorFactory;
use crate::cluster::client_message::{Request, ServerError, Welcome};
use crate::cluster::rpc::{Head, Rpc, decode_answer};
use crate::entropy;
use crate::error::{Cause, Error, Overload, Result};
use crate::network::{Channel, RequestError};
use crate::schema::Plan;
use crate::tasks::time;

/// The pause before a request is repeated.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Cancels a request at the member when it is dropped.
struct Unanswered<'s> {
    shared: &'s Shared,
    member: CurrentMember,
    /// `None` if there is nothing to cancel.
    id: Option<u64>,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.shared.release(self.member.peer, id);
        }
    }
}

impl Shared {
    /// Sends a request to the current member. If the member does not answer, the client looks for another one.
    ///
    /// Dropping the future cancels a request that may take long. Otherwise such requests would use up the member's limit
    /// for this client.
    pub(super) async fn ask<R: Rpc>(
        &self,
        member: CurrentMember,
        request: R,
        timeout: Duration,
    ) -> Result<R::Reply, RequestFailure> {
        let mut request: Request = request.into();
        let record = request.plan().map(|plan| plan.record);
        if record.is_some() {
            // In a box, so that the future of a get stays small.
            let plan = Box::pin(self.plan_for(member, &request)).await;
            self.leave_if_failed(member, &plan);
            request = request.with_plan(plan?);
        }
        let answer = self.send(member, &request, timeout).await;

        // After a quick restart with another program, the member is connected again before this client has left it. The next
        // greeting shows whether the schemas really differ.
        if matches!(answer, Err(RequestFailure::ServerError(ServerError::SchemaMismatch { .. })))
            && record.is_some_and(|record| self.has_asked_for_version(record))
        {
            self.connection().leave(member);
            return Err(RequestFailure::NotSent);
        }
        answer
    }

    /// Like `ask`, but does not adapt a plan to the member.
    pub(super) async fn ask_unchanged<R: Rpc>(
        &self,
        member: CurrentMember,
        request: R,
        timeout: Duration,
    ) -> Result<R::Reply, RequestFailure> {
        self.send(member, &request.into(), timeout).await
    }

    async fn send<T: DeserializeOwned>(
        &self,
        member: CurrentMember,
        request: &Request,
        timeout: Duration,
    ) -> Result<T, RequestFailure> {
        let id = request.may_take_long().then(|| u64::from_be_bytes(entropy::bytes()));
        let payload = request.encode(Head { seen: self.seen(), cancel_id: id });

        let mut unanswered = Unanswered { shared: self, member, id };
        let answer = async {
            let network = self.network();
            let is_watch = matches!(request, Request::Watch(_));
            // These wait all the time, and so also behind large records.
            let is_long_poll = is_watch || matches!(request, Request::Scopes(_) | Request::Rest(_));
            let answer = pin!(if is_long_poll || !self.submitter().patience.is_strict() {
                Either::Left(network.request_until_silent(member.peer, Channel::Client, payload, timeout))
            } else {
                Either::Right(network.request(member.peer, Channel::Client, payload, timeout))
            });
            let may_be_late = is_watch || (is_long_poll && id.is_some());
            decode(if may_be_late { answer.await } else { self.expect(request, answer).await })
        };
        let answer = tokio::select! {
            biased;
            answer = answer => {
                unanswered.id.take();
                answer
            }
            () = self.connection().left(member) => Err(RequestFailure::Lost),
        };
        self.leave_if_failed(member, &answer);
        answer
    }

    /// Leaves a member that does not answer properly.
    pub(super) fn leave_if_failed<T>(&self, member: CurrentMember, answer: &Result<T, RequestFailure>) {
        if let Err(RequestFailure::Lost | RequestFailure::Refused(_))
        | Err(RequestFailure::ServerError(
            ServerError::Elsewhere { .. } | ServerError::NotAClient | ServerError::InviteExpired,
        )) = answer
        {
            self.connection().leave(member);
        } else if answer.is_err() && !self.network().is_connected(member.peer) {
            self.connection().leave(member);
        }
    }

    /// Sends a request to any member, once. Replaces its plan by `plan`, if there is one.
    pub(super) async fn ask_peer<R: Rpc>(
        &self,
        peer: libp2p::PeerId,
        request: R,
        plan: Option<Plan>,
        timeout: Duration,
    ) -> Result<R::Reply, RequestFailure> {
        let payload = request.into().with_plan(plan).encode(self.head());
        decode(self.network().request(peer, Channel::Client, payload, timeout).await)
    }

    fn head(&self) -> Head {
        Head { seen: self.seen(), cancel_id: None }
    }

    /// Greets a member. On a slow link, the greeting may wait behind writes, or behind the records of a copy.
    pub(super) async fn greet_peer(
        &self,
        peer: libp2p::PeerId,
        silence_max: Duration,
    ) -> Result<Welcome, RequestFailure> {
        let token = self.token().text();
        let welcome = self.ask_until_silent(peer, self.hello(token.clone()), silence_max).await?;
        self.token().on_accepted(peer, &token, welcome.user);
        Ok(welcome)
    }

    /// Sends a request that may take long on a slow link.
    pub(super) async fn ask_until_silent<R: Rpc>(
        &self,
        peer: libp2p::PeerId,
        request: R,
        silence_max: Duration,
    ) -> Result<R::Reply, RequestFailure> {
        let request: Request = request.into();
        let answer =
            pin!(self.network().request_until_silent(peer, Channel::Client, request.encode(self.head()), silence_max));
        decode(self.expect(&request, answer).await)
    }

    /// Returns whether parts of a large message have crossed the link to the current member within this time.
    pub(super) fn is_transferring(&self, within: Duration) -> bool {
        let connection = self.connection().state();
        matches!(connection, ConnectionState::At(member) if self.network().has_moved_within(member.peer, within))
    }

    /// Sends a request that may be repeated, to one member after the other, until the call times out.
    pub(super) async fn read<R: Rpc>(&self, request: R) -> Result<R::Reply> {
        self.read_within(self.timeout(), request).await.map_err(|failure| self.read_error(failure))
    }

    pub(super) async fn read_within<R: Rpc>(&self, timeout: Duration, request: R) -> Result<R::Reply, ReadFailure> {
        let _turn = self.permits().ask().await;
        let began = time::now();
        // An answer may take longer than the search for a member that gives one.
        let deadline = began + self.timeout().min(timeout);
        let mut no_member = ReadFailure::NoMember;
        loop {
            let Ok(member) = self.member_until(deadline).await else {
                return Err(if self.has_ended() { ReadFailure::Ended } else { no_member });
            };
            let left = (began + timeout).saturating_duration_since(time::now());
            no_member = match self.ask(member, request.clone(), left).await {
                Ok(answer) => return Ok(answer),
                Err(failure) if self.is_retryable(member, &failure) => match &failure {
                    RequestFailure::ServerError(ServerError::Behind) => ReadFailure::OutdatedMembers,
                    RequestFailure::ServerError(ServerError::Elsewhere { reason })
                        if reason.cause() == Some(&Cause::FirstSyncPending) =>
                    {
                        ReadFailure::Request(failure)
                    }
                    // The deadline may cut the last attempt short.
                    _ if time::now() >= deadline => no_member,
                    _ => ReadFailure::NoMember,
                },
                Err(failure) => return Err(ReadFailure::Request(failure)),
            };
            if time::now() >= deadline {
                return Err(no_member);
            }
            time::sleep(RETRY_DELAY).await;
        }
    }

    /// Returns the error that a caller gets.
    pub(super) fn read_error(&self, failure: ReadFailure) -> Error {
        match failure {
            ReadFailure::Ended => self.end_error(),
            ReadFailure::NoMember => self.submitter().no_quorum(),
            ReadFailure::OutdatedMembers => match self.submitter().no_quorum() {
                Error::NoQuorum => Error::Network {
                    reason: format!(
                        "the members that answer do not have round {}, which this client has already seen: wait for the \
                         others, or connect again if the cluster was restored from an older copy",
                        self.seen()
                    ).into(),
                },
                known => known,
            },
            ReadFailure::Request(failure) => into_error(failure),
        }
    }

    /// Returns whether the request may succeed a moment later, or at another member.
    pub(super) fn is_retryable(&self, member: CurrentMember, failure: &RequestFailure) -> bool {
        match failure {
            RequestFailure::NotSent | RequestFailure::Lost | RequestFailure::Refused(_) => true,
            RequestFailure::ServerError(
                ServerError::Elsewhere { .. } | ServerError::NotAClient | ServerError::InviteExpired,
            ) => true,
            RequestFailure::ServerError(ServerError::Behind) => {
                self.connection().leave(member);
                true
            }
            RequestFailure::ServerError(_) => false,
        }
    }
}

/// Sends one request to a node, which need not have what this client has seen.
#[cfg(feature = "tools")]
pub(super) async fn ask_node<R: Rpc>(
    network: &crate::network::Network,
    peer: libp2p::PeerId,
    request: R,
    timeout: Duration,
) -> Result<R::Reply, RequestFailure> {
    decode(network.request(peer, Channel::Client, request.into().encode(Head::default()), timeout).await)
}

fn decode<T: DeserializeOwned>(answer: Result<Bytes, RequestError>) -> Result<T, RequestFailure> {
    match answer {
        // The member did receive the request, even if its answer cannot be decoded.
        Ok(bytes) => decode_answer(&bytes).ok_or(RequestFailure::Lost)?.map_err(RequestFailure::ServerError),
        Err(RequestError::NotConnected | RequestError::QueueFull | RequestError::TooLarge { .. }) => {
            Err(RequestFailure::NotSent)
        }
        Err(RequestError::Refused(reason)) => Err(RequestFailure::Refused(reason)),
        Err(RequestError::Timeout | RequestError::ConnectionLost) => Err(RequestFailure::Lost),
    }
}

/// Returns the error that the caller gets.
pub(super) fn into_error(failure: RequestFailure) -> Error {
    let error = match failure {
        RequestFailure::NotSent | RequestFailure::Lost => return Error::NoQuorum,
        RequestFailure::Refused(reason) => ServerError::Elsewhere { reason: reason.into() },
        RequestFailure::ServerError(error) => error,
    };
    match error {
        ServerError::NoQuorum | ServerError::Behind | ServerError::NoLease => Error::NoQuorum,
        ServerError::OutcomeUnknown => Error::ConnectionLost,
        ServerError::Removed => Error::Removed,
        ServerError::NotAClient => {
            let reason = "the member does not know this client: its invite was revoked, or the cluster has dropped it; ask \
                          for a new invite";
            Error::NotAuthorized { reason: reason.into() }
        }
        ServerError::InviteExpired => Error::NotAuthorized {
            reason: "the member refused: the shared invite has expired: ask for a new one".into(),
        },
        ServerError::Elsewhere { reason } => {
            Error::Network { reason: reason.with_text(format!("the member cannot serve: {reason}")) }
        }
        ServerError::Compacted { oldest } => Error::Compacted { oldest },
        ServerError::Overloaded { limit } => {
            Error::Overloaded { cause: Overload::Queue, limit: usize::try_from(limit).unwrap_or(usize::MAX) }
        }
        ServerError::NotAuthorized { reason } => Error::NotAuthorized { reason },
        ServerError::OtherCluster { cluster } => Error::Configuration {
            option: "connect",
            reason: format!("the member belongs to cluster {cluster}: ask a member of the right cluster for an invite"),
        },
        ServerError::SchemaMismatch { member, client } => Error::SchemaMismatch { ours: client, theirs: member },
        ServerError::Codec { record, reason } => Error::Codec { record, reason },
        ServerError::Failed { reason } => Error::InvalidCall { call: "admin", reason },
        ServerError::InvalidQuery { reason } => Error::InvalidCall { call: "query", reason },
        ServerError::After { reason } => Error::InvalidCall { call: "after", reason },
        ServerError::TransactionTooLarge { reason } => Error::TransactionTooLarge { reason },
        ServerError::IndexNotReady { record, index } => Error::IndexNotReady { record, index },
        ServerError::ConversionStuck { record, records, reason } => Error::ConversionStuck { record, records, reason },
        ServerError::MigrationPending { record } => Error::MigrationPending { record },
        ServerError::Malformed { reason } => {
            Error::Network { reason: format!("the member rejected an invalid request: {reason}").into() }
        }
    }
}

/// Returns a function that creates the same error for every operation that it prevents.
pub(super) fn repeated_error(failure: RequestFailure) -> ErrorFactory {
    Arc::new(move || into_error(failure.clone()))
}
