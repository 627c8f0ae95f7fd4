//! The state that the handle and the client's thread share: the current member, and what the client has seen.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};

use super::ClientTarget;
use super::closed_connections::ClosedConnections;
use super::connection::{Connection, ConnectionState, CurrentMember};
use super::copy::KnownCluster;
use super::ended_leases::EndedLeases;
use super::failure::ReadFailure;
use super::farewell::Farewell;
use super::full_members::FullMembers;
use super::link::Link;
use super::older_member::OlderMembers;
use super::permits::Permits;
use super::token::Token;
use super::write_slots::WriteSlots;
use crate::cluster::client_message::Age;
use crate::cluster::client_message::{AtRound, Hello, Permission, TokenHash, Welcome};
use crate::cluster::{ErrorFactory, Event, Round, Submitter};
use crate::error::{Error, Result};
use crate::event::EventBus;
use crate::eventual::EventualStore;
use crate::memory::Memory;
use crate::network::Network;
use crate::schema::{Catalog, RecordId};
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// The state of a client outside its thread.
pub(crate) struct Shared {
    /// Another shared invite replaces it.
    link: Mutex<Link>,
    token: Token,
    has_stored_key: bool,
    catalog: Catalog,
    submitter: Arc<Submitter>,
    timeout: Duration,
    copy: OnceLock<Arc<EventualStore>>,
    event_bus: Arc<EventBus<Event>>,

    connection: Connection,
    seen: AtomicU64,
    report: watch::Sender<MemberReport>,
    /// Why the members refuse the schema of this device, while it greets them with only the record types of its copy.
    mismatch: Mutex<Option<ErrorFactory>>,
    older_members: OlderMembers,
    full_members: Mutex<FullMembers>,
    closed_connections: Mutex<ClosedConnections>,

    gets: GetQueues,
    permits: Permits,
    ended_leases: EndedLeases,
    write_slots: WriteSlots,
    farewell: Farewell,
}

/// What the member has last reported.
#[derive(Default)]
struct MemberReport {
    record_bytes_max: u64,
    /// Whether no rule can hide a record from this client.
    is_unlimited: bool,
    /// The version in which each record type is written.
    active: BTreeMap<RecordId, u8>,
    /// The version in which the member returns each type of eventually consistent records.
    eventual: BTreeMap<RecordId, u8>,
}

impl Shared {
    pub(super) fn new(
        link: Link,
        catalog: Catalog,
        timeout: Duration,
        memory: &Memory,
        token: String,
        has_stored_key: bool,
        gets: GetQueues,
    ) -> Self {
        Shared {
            link: Mutex::new(link),
            token: Token::new(token),
            has_stored_key,
            submitter: Arc::new(Submitter::new(catalog.clone(), timeout, memory)),
            catalog,
            timeout,
            copy: OnceLock::new(),
            event_bus: EventBus::new(),
            connection: Connection::default(),
            seen: AtomicU64::new(0),
            report: watch::Sender::default(),
            mismatch: Mutex::default(),
            older_members: OlderMembers::default(),
            full_members: Mutex::default(),
            closed_connections: Mutex::default(),
            gets,
            permits: Permits::new(),
            ended_leases: EndedLeases::default(),
            write_slots: WriteSlots::new(),
            farewell: Farewell::default(),
        }
    }

    pub(crate) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub(crate) fn submitter(&self) -> &Arc<Submitter> {
        &self.submitter
    }

    pub(crate) fn event_bus(&self) -> &Arc<EventBus<Event>> {
        &self.event_bus
    }

    /// Returns the client's copy of the eventually consistent records, if it keeps one.
    pub(crate) fn copy(&self) -> Option<&Arc<EventualStore>> {
        self.copy.get()
    }

    /// Returns how long a call waits for an answer.
    pub(super) fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(super) fn token(&self) -> &Token {
        &self.token
    }

    pub(super) fn connection(&self) -> &Connection {
        &self.connection
    }

    pub(super) fn older_members(&self) -> &OlderMembers {
        &self.older_members
    }

    pub(super) fn full_members(&self) -> MutexGuard<'_, FullMembers> {
        lock(&self.full_members)
    }

    pub(super) fn closed_connections(&self) -> MutexGuard<'_, ClosedConnections> {
        lock(&self.closed_connections)
    }

    pub(super) fn permits(&self) -> &Permits {
        &self.permits
    }

    pub(super) fn ended_leases(&self) -> &EndedLeases {
        &self.ended_leases
    }

    pub(super) fn write_slots(&self) -> &WriteSlots {
        &self.write_slots
    }

    pub(super) fn farewell(&self) -> &Farewell {
        &self.farewell
    }

    pub(super) fn get_queue(&self, age: Age) -> &mpsc::Sender<PendingGet> {
        &self.gets[age as usize]
    }

    pub(super) fn set_copy(&self, copy: Arc<EventualStore>) {
        let is_first = self.copy.set(copy).is_ok();
        debug_assert!(is_first, "a client opens one copy");
    }

    pub(crate) fn network(&self) -> Network {
        lock(&self.link).network.clone()
    }

    pub(crate) fn target(&self) -> Arc<ClientTarget> {
        Arc::clone(&lock(&self.link).target)
    }

    pub(super) fn replace_link(&self, link: Link) {
        if self.network().is_paused() {
            link.network.set_paused(true);
        }
        *lock(&self.link) = link;
        lock(&self.closed_connections).clear();
    }

    /// Returns the greatest round that the handle has seen.
    pub(crate) fn seen(&self) -> Round {
        self.seen.load(Ordering::Acquire)
    }

    pub(super) fn raise_seen_round(&self, round: Round) {
        self.seen.fetch_max(round, Ordering::AcqRel);
    }

    /// Returns the result. Later reads are at least as new.
    pub(super) fn see<T>(&self, AtRound { applied, result }: AtRound<T>) -> T {
        self.raise_seen_round(applied);
        result
    }

    /// Returns whether this client has a copy of the records of a type.
    pub(crate) fn stores(&self, record: RecordId) -> bool {
        self.copy.get().zip(self.catalog.record(record)).is_some_and(|(copy, vtable)| copy.stores(vtable))
    }

    /// Whether a read rule may hide a record from this client, even one that it has just written.
    pub(crate) fn may_have_rules(&self) -> bool {
        !self.report.borrow().is_unlimited
    }

    /// Returns the size of the largest record that the cluster accepts.
    pub(crate) fn record_bytes_max(&self) -> usize {
        usize::try_from(self.report.borrow().record_bytes_max).unwrap_or(usize::MAX)
    }

    /// Returns the version in which records of this type are written. After a switch, the member converts the agreed ones of
    /// an old program.
    pub(crate) fn active(&self, record: RecordId) -> Option<u8> {
        let active = self.report.borrow().active.get(&record).copied()?;
        let agreed = self.catalog.record(record).filter(|ours| !ours.eventual);
        Some(agreed.map_or(active, |ours| active.min(ours.version)))
    }

    /// Returns whether the member waits for an operator before it switches to a new version.
    pub(super) fn is_in_trial(&self) -> bool {
        self.active(RecordId::TRIAL).is_some()
    }

    /// Returns whether this program has a later version of some record type than the cluster writes.
    pub(super) fn awaits_upgrade(&self) -> bool {
        self.catalog.records().any(|(record, ours)| self.active(record).is_some_and(|active| active < ours.version))
    }

    /// Returns the newest version in which the member returns records of this type.
    pub(crate) fn stored_version(&self, record: RecordId) -> Option<u8> {
        let eventual = self.report.borrow().eventual.get(&record).copied();
        eventual.or_else(|| self.active(record))
    }

    pub(super) fn hello(&self, token: String) -> Hello {
        let scoped = self.mismatch().and_then(|_| self.catalog.only(|vtable| vtable.scope.is_some()));
        let schema = scoped.as_ref().unwrap_or(&self.catalog).summary();
        let earlier_user = self.copy().and_then(|_| self.token().user_before(&token));
        Hello { cluster: self.target().cluster, schema, token, has_stored_key: self.has_stored_key, earlier_user }
    }

    pub(super) fn is_device(&self) -> bool {
        self.copy.get().and_then(|copy| copy.exchanged().ok()?.device()).is_some()
    }

    fn mismatch(&self) -> Option<ErrorFactory> {
        lock(&self.mismatch).clone()
    }

    /// Lets this device use the next member only for its scopes. All other calls fail with this error.
    pub(super) fn limit_to_scopes(&self, mismatch: ErrorFactory) {
        *lock(&self.mismatch) = Some(mismatch);
    }

    /// Lets the next greeting have the whole schema again, since that member may run another program.
    pub(super) fn end_limit_to_scopes(&self) {
        let mismatch = lock(&self.mismatch).take();
        let is_reported = matches!(self.submitter.unavailable_error(), Some(Error::SchemaMismatch { .. }));
        if mismatch.is_some() && is_reported {
            self.submitter.set_unavailable_error(None);
            self.submitter.set_stall_error(None);
        }
    }

    pub(crate) fn token_hash(&self) -> TokenHash {
        self.token.hash()
    }

    /// Replaces the token. Later calls wait until the member has accepted it.
    pub(crate) fn set_token(&self, token: String) {
        self.token.set(token);
    }

    /// Updates the state after a member has accepted this client.
    pub(super) fn on_welcome(&self, welcome: &Welcome) {
        lock(&self.closed_connections).clear();
        self.report.send_replace(MemberReport {
            record_bytes_max: welcome.record_bytes_max,
            is_unlimited: welcome.may_copy || welcome.permission == Permission::Admin,
            active: welcome.active.clone(),
            eventual: welcome.eventual.clone(),
        });

        self.submitter.set_unavailable_error(self.mismatch());
        self.submitter.set_stall_error(self.mismatch());
        self.submitter.refuse(match welcome.permission {
            Permission::Write | Permission::Admin => self.mismatch(),
            Permission::Read => Some(Arc::new(|| Error::NotAuthorized {
                reason: "this client is a reader: connect with an invite for a client to write".into(),
            })),
        });
    }

    /// Sets what is known from an earlier start, until a member accepts this client.
    pub(super) fn assume(&self, known: &KnownCluster) {
        self.report.send_modify(|report| {
            report.record_bytes_max = known.record_bytes_max;
            report.active.clone_from(&known.active);
        });
    }

    /// Fails all calls and watches with this error, until a member accepts this client.
    pub(super) fn refuse_calls(&self, error: ErrorFactory) {
        self.submitter.set_unavailable_error(Some(Arc::clone(&error)));
        self.submitter.set_stall_error(Some(error));
        self.connection.change(&[ConnectionState::Looking], ConnectionState::Refused);
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.connection.state() == ConnectionState::Ended
    }

    /// Resolves when the client has ended, with the reason.
    pub(crate) async fn ended(&self) -> Error {
        // Cannot fail, since `self` holds the sender.
        let _ = self.connection.subscribe().wait_for(|connection| *connection == ConnectionState::Ended).await;
        self.end_error()
    }

    /// Ends the long pauses between the dials and the greetings of a copy.
    pub(super) fn search_soon(&self) {
        self.network().dial_soon();
        self.connection.on_member_needed();
    }

    /// Returns the member to use. Waits until one has accepted the current token, unless the members refuse this client.
    pub(super) async fn member(&self) -> Result<CurrentMember> {
        if matches!(self.connection.state(), ConnectionState::Looking | ConnectionState::Refused) {
            self.search_soon();
        }
        let member = self.member_for_scopes().await?;
        self.mismatch().map_or(Ok(member), |error| Err(error()))
    }

    /// Like `member`, but also returns one that refuses the record types outside the copy of this device.
    pub(super) async fn member_for_scopes(&self) -> Result<CurrentMember> {
        let mut connection = self.connection.subscribe();
        loop {
            let found = connection.wait_for(|connection| *connection != ConnectionState::Looking).await.map(|it| *it);
            let member = match found {
                Ok(ConnectionState::At(member)) => member,
                Ok(ConnectionState::Refused) => return Err(self.submitter.no_quorum()),
                _ => return Err(self.end_error()),
            };
            tokio::select! {
                biased;
                () = self.token.accepted_by(member.peer) => return Ok(member),
                () = self.connection.left(member) => {}
            }
        }
    }

    /// Like `member`, but waits only until `deadline`.
    pub(super) async fn member_until(&self, deadline: Instant) -> Result<CurrentMember> {
        match time::timeout_at(deadline, self.member()).await {
            Ok(member) => member,
            Err(_) => Err(self.submitter.no_quorum()),
        }
    }

    /// Returns why this client has ended.
    pub(super) fn end_error(&self) -> Error {
        match self.submitter.unavailable_error() {
            Some(Error::Removed) => Error::Removed,
            _ => Error::ShutDown,
        }
    }

    /// Ends the client, and every operation that waits.
    pub(super) fn close(&self) {
        self.connection.end();
        self.event_bus.close();
        let removed = matches!(self.end_error(), Error::Removed);
        self.submitter.close(move || if removed { Error::Removed } else { Error::ShutDown });
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let connection = self.connection.state();
        f.debug_struct("Shared").field("place", &connection).field("seen", &self.seen()).finish_non_exhaustive()
    }
}

/// A get that waits for its value.
#[derive(Debug)]
pub(super) struct PendingGet {
    pub(super) record: RecordId,
    pub(super) key: Bytes,
    pub(super) value: oneshot::Sender<Result<Option<Bytes>, ReadFailure>>,
}

/// One queue for each of [`Age::ALL`].
pub(super) type GetQueues = [mpsc::Sender<PendingGet>; 3];
