//! The state that the handle and the client's thread share: the current member, and what the client has seen.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use libp2p::PeerId;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot, watch};

use super::closed_connections::ClosedConnections;
use super::copy::KnownCluster;
use super::ended_leases::EndedLeases;
use super::failure::ReadFailure;
use super::link::Link;
use super::older_member::OlderMembers;
use super::own_marks::OwnMarks;
use super::token::Token;
use super::write_slots::WriteSlots;
use super::{ASKS_MAX, ClientTarget, READ_SNAPSHOTS_MAX, RUNS_MAX, WATCHES_MAX};
use crate::cluster::client_message::{AtRound, Hello, Permission, TokenHash, Welcome};
use crate::cluster::{ErrorFactory, Event, Round, Submitter};
use crate::collections::SortedMap;
use crate::error::{Error, Result};
use crate::event::EventBus;
use crate::eventual::EventualStore;
use crate::memory::Memory;
use crate::network::Network;
use crate::schema::{Catalog, RecordId};
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// The member that the client uses, until the client leaves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CurrentMember {
    pub(super) peer: PeerId,
    /// Counts the members that were used one after the other, so that late failures of an earlier connection are
    /// ignored.
    pub(super) connection_number: u64,
}

/// Whether the client has a member to use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionState {
    At(CurrentMember),
    Looking,
    /// The members refuse this client permanently. It keeps looking, but calls do not wait for that.
    Refused,
    Ended,
}

/// The state of a client outside its thread.
pub(crate) struct Shared {
    /// Another shared invite replaces it.
    link: Mutex<Link>,
    /// Identifies the user, for the rules of the cluster.
    pub(super) token: Token,
    has_stored_key: bool,
    pub(crate) catalog: Catalog,
    pub(crate) submitter: Arc<Submitter>,
    /// How long a call waits for an answer.
    pub(super) timeout: Duration,
    pub(super) connection: watch::Sender<ConnectionState>,
    seen: AtomicU64,
    /// All members, as last reported.
    pub(super) members: Mutex<Vec<PeerId>>,
    /// The member through which the session was opened.
    pub(super) session_member: Mutex<Option<PeerId>>,
    /// Resolves when the member has ended the last backup of this client.
    pub(super) backup_release: Mutex<Option<BoxFuture<'static, ()>>>,
    record_bytes_max: AtomicUsize,
    may_have_rules: AtomicBool,
    /// The version in which each record type is written, as last reported by the member.
    active: Mutex<SortedMap<RecordId, u8>>,
    /// The version in which the member returns each type of eventually consistent records.
    eventual: Mutex<SortedMap<RecordId, u8>>,
    pub(super) older_members: OlderMembers,
    /// Why the members refuse the schema of this device, while it greets them with only the record types of its copy.
    mismatch: Mutex<Option<ErrorFactory>>,
    pub(super) full_members: Mutex<super::full_members::FullMembers>,
    pub(super) closed_connections: Mutex<ClosedConnections>,
    /// Notified when the member could not pass commands on, because it knows no leader.
    pub(super) leader_missing: Notify,
    pub(super) request_is_late: Notify,
    /// Ends the rest of a copy that the members refuse.
    pub(super) member_needed: Notify,
    /// The client's copy of the eventually consistent records, if it keeps one.
    pub(crate) copy: OnceLock<Arc<EventualStore>>,
    /// Publishes the events of this client.
    pub(crate) event_bus: Arc<EventBus<Event>>,
    pub(super) gets: GetQueues,
    pub(super) asks: Semaphore,
    pub(super) runs: Arc<Semaphore>,
    pub(super) ended_leases: EndedLeases,
    pub(super) read_snapshots: Semaphore,
    pub(super) watches: Arc<Semaphore>,
    pub(super) write_slots: WriteSlots,
    pub(super) own_marks: Mutex<OwnMarks>,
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
            connection: watch::Sender::new(ConnectionState::Looking),
            seen: AtomicU64::new(0),
            session_member: Mutex::default(),
            record_bytes_max: AtomicUsize::new(0),
            may_have_rules: AtomicBool::new(true),
            active: Mutex::default(),
            eventual: Mutex::default(),
            members: Mutex::default(),
            backup_release: Mutex::default(),
            older_members: OlderMembers::default(),
            mismatch: Mutex::default(),
            full_members: Mutex::default(),
            closed_connections: Mutex::default(),
            leader_missing: Notify::new(),
            request_is_late: Notify::new(),
            member_needed: Notify::new(),
            copy: OnceLock::new(),
            event_bus: EventBus::new(),
            gets,
            asks: Semaphore::new(ASKS_MAX),
            runs: Arc::new(Semaphore::new(RUNS_MAX)),
            ended_leases: EndedLeases::default(),
            read_snapshots: Semaphore::new(READ_SNAPSHOTS_MAX),
            watches: Arc::new(Semaphore::new(WATCHES_MAX)),
            write_slots: WriteSlots::new(),
            own_marks: Mutex::default(),
        }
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
        self.may_have_rules.load(Ordering::Relaxed)
    }

    /// Returns the size of the largest record that the cluster accepts.
    pub(crate) fn record_bytes_max(&self) -> usize {
        self.record_bytes_max.load(Ordering::Relaxed)
    }

    /// Returns the version in which records of this type are written. After a switch, the member converts the agreed ones of
    /// an old program.
    pub(crate) fn active(&self, record: RecordId) -> Option<u8> {
        let active = lock(&self.active).get(&record).copied()?;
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
        let eventual = lock(&self.eventual).get(&record).copied();
        eventual.or_else(|| self.active(record))
    }

    pub(super) fn hello(&self, token: String) -> Hello {
        let scoped = self.mismatch().and_then(|_| self.catalog.only(|vtable| vtable.scope.is_some()));
        let schema = scoped.as_ref().unwrap_or(&self.catalog).summary();
        Hello { cluster: self.target().cluster, schema, token, has_stored_key: self.has_stored_key }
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
        let bytes_max = usize::try_from(welcome.record_bytes_max).unwrap_or(usize::MAX);
        self.record_bytes_max.store(bytes_max, Ordering::Relaxed);
        self.may_have_rules.store(!welcome.may_copy && welcome.permission != Permission::Admin, Ordering::Relaxed);
        lock(&self.active).clone_from(&welcome.active);
        lock(&self.eventual).clone_from(&welcome.eventual);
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
        self.record_bytes_max.store(usize::try_from(known.record_bytes_max).unwrap_or(usize::MAX), Ordering::Relaxed);
        lock(&self.active).clone_from(&known.active);
    }

    /// Fails all calls and watches with this error, until a member accepts this client.
    pub(super) fn refuse_calls(&self, error: ErrorFactory) {
        self.submitter.set_unavailable_error(Some(Arc::clone(&error)));
        self.submitter.set_stall_error(Some(error));
        self.change_state(&[ConnectionState::Looking], ConnectionState::Refused);
    }

    pub(crate) fn has_ended(&self) -> bool {
        *self.connection.borrow() == ConnectionState::Ended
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
        self.member_needed.notify_one();
    }

    /// Returns the member to use. Waits until one has accepted the current token, unless the members refuse this client.
    pub(super) async fn member(&self) -> Result<CurrentMember> {
        if matches!(*self.connection.borrow(), ConnectionState::Looking | ConnectionState::Refused) {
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
                () = self.left(member) => {}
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

    /// Resolves when the client has left this member.
    pub(super) async fn left(&self, member: CurrentMember) {
        let mut connection = self.connection.subscribe();
        // Cannot fail, since `self` holds the sender.
        let _ = connection.wait_for(|connection| *connection != ConnectionState::At(member)).await;
    }

    /// Leaves a member that has failed. The client then looks for another one.
    pub(super) fn leave(&self, member: CurrentMember) {
        self.change_state(&[ConnectionState::At(member)], ConnectionState::Looking);
    }

    /// Changes the state of the connection, if it is one of `from`.
    pub(super) fn change_state(&self, from: &[ConnectionState], to: ConnectionState) {
        self.connection.send_if_modified(|state| {
            let is_expected = from.contains(state);
            if is_expected {
                *state = to;
            }
            is_expected
        });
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
        self.connection.send_replace(ConnectionState::Ended);
        self.event_bus.close();
        let removed = matches!(self.end_error(), Error::Removed);
        self.submitter.close(move || if removed { Error::Removed } else { Error::ShutDown });
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let connection = *self.connection.borrow();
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

/// The queues of the two kinds of gets.
#[derive(Debug)]
pub(super) struct GetQueues {
    pub(super) local: mpsc::Sender<PendingGet>,
    pub(super) linearizable: mpsc::Sender<PendingGet>,
}
