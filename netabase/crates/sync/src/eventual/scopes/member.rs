//! Sends the requests of a device to the member that it uses.

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use libp2p::PeerId;
use serde::de::DeserializeOwned;

use super::message::{AHEAD_MS_MAX, Answer, Request};
use super::short_vectors::{SentVectors, convert_answers};
use crate::error::{Error, Result};
use crate::eventual::row::{HybridTime, Vector};
use crate::network::ClusterId;
use crate::schema::{RecordId, codec};
use crate::tasks::time::Instant;

/// The connection of a device.
#[expect(async_fn_in_trait, reason = "its callers stay on one thread")]
pub trait MemberLink {
    type Member: Copy;

    /// Returns the member that the client uses. Fails with `ConnectionLost` if none answers, and with `ShutDown` or `Removed`
    /// for good.
    async fn member(&self) -> Result<Self::Member>;

    /// Ends a long pause between two dials.
    fn dial_soon(&self);

    /// Returns whether the client uses a member at the moment.
    fn has_member(&self) -> bool;

    /// Resolves when the client has left this member.
    async fn left(&self, member: Self::Member);

    fn cluster(&self) -> ClusterId;

    fn peer_id(&self, member: Self::Member) -> PeerId;

    /// Returns the newest version in which the member takes records of this type.
    fn accepted_version(&self, record: RecordId) -> Option<u8>;

    /// Sends a request that may wait this long at the member. Fails with `ConnectionLost` if there is no answer.
    async fn ask(&self, member: Self::Member, request: Bytes, wait: Duration) -> Result<Bytes>;
}

pub(super) struct Member<'l, L: MemberLink> {
    link: &'l L,
    member: L::Member,
    /// The clock of the member in milliseconds, and when its answer arrived.
    clock: (u64, Instant),
    sent: RefCell<SentVectors>,
}

impl<'l, L: MemberLink> Member<'l, L> {
    pub(super) fn new(link: &'l L, member: L::Member) -> Self {
        Member { link, member, clock: (0, Instant::now()), sent: RefCell::default() }
    }

    pub(super) fn cluster(&self) -> ClusterId {
        self.link.cluster()
    }

    pub(super) fn peer_id(&self) -> PeerId {
        self.link.peer_id(self.member)
    }

    pub(super) fn accepted_version(&self, record: RecordId) -> Option<u8> {
        self.link.accepted_version(record)
    }

    pub(super) fn set_clock(&mut self, now_ms: u64) {
        self.clock = (now_ms, Instant::now());
    }

    /// Returns the latest time for an uploaded row: half of what the member allows, since the time of its answer is not exact.
    pub(super) fn time_max(&self) -> HybridTime {
        let (answered_ms, arrived_at) = self.clock;
        let now_ms = answered_ms.saturating_add(arrived_at.elapsed().as_millis() as u64);
        HybridTime::of_clock(now_ms.saturating_add(AHEAD_MS_MAX / 2))
    }

    /// Sends a request that may wait this long at the member.
    pub(super) fn ask<T: DeserializeOwned>(&self, request: &Request, wait: Duration) -> LocalBoxFuture<'l, Result<T>> {
        let Member { link, member, .. } = *self;
        let request = codec::encode(request);
        let ask = async move {
            let answer = link.ask(member, request.map_err(|_| invalid())?.into(), wait).await?;
            codec::decode(&answer).map_err(|_| invalid())
        };
        ask.boxed_local()
    }

    /// Sends a request with many scopes, and returns the answers for the first ones.
    pub(super) async fn ask_many(&self, mut request: Request) -> Result<Vec<Answer>> {
        let shortened = self.sent.borrow_mut().shorten(&mut request);
        if let Some((bases, whole)) = shortened {
            let short = Request::Short { bases, request: codec::encode(&request).map_err(|_| invalid())?.into() };
            let mut answers: Vec<Answer> = self.ask(&short, Duration::ZERO).await?;
            if answers.is_empty() {
                self.sent.take();
            }
            convert_answers(&mut answers, &whole, Vector::with_changes);
            return Ok(answers);
        }

        self.ask(&request, Duration::ZERO).await
    }
}

pub(super) fn invalid() -> Error {
    Error::Network {
        reason: "a message about scopes is invalid: run the same release on the device and the nodes".into(),
    }
}
