//! Exchanges writes with the other nodes: pushes those of this node, and fetches what it lacks.
//!
//! ```text
//! own write ───────────────────── Push ──▶ peer: stores it if it is the next one of its writer; otherwise it fetches
//! regularly ────────────────── Compare ─▶ peer: does it have the same writes?
//! if not, and after a gap ─────── Fetch ─▶ peer ─▶ FirstPage, with the peer's vector ─ Continue ─▶ Page …
//!                                             └──▶ Behind: the peer lacks old removals, and fetches from this node first
//! ```
//! Invariants:
//! - Only the nodes and clients of [`Peers`] can send or fetch records.
//! - This node takes no records from a peer whose record types conflict with its own (`schemas.rs`).
//! - All pages of a fetch come from one view of the sender. Its vector is adopted together with the last page.
//! - There is one fetch at a time, so memory use is bounded (`fetcher.rs`). A private network adds a short one (`gossip.rs`).
//! - A request times out after silence, not because a message is large.
//! - A node that lacks old removals fetches them before it sends its records. If both nodes lack some, one has to begin.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use libp2p::PeerId;
use tokio::sync::{RwLock, mpsc, oneshot, watch};

use super::audit::{Audit, AuditInbound, AuditedReturns, RowCheck};
use super::committer::{EventualRecords, PushResult};
use super::fetch_error::FetchError;
use super::fetch_vectors::FetchVectors;
use super::local_copy::{PushOutcome, load_vector, load_vector_and_rest, start_session};
use super::message::{Answer, Checkpoint, Message, Request, send};
use super::patches::RecentContributions;
use super::peers::Peers;
use super::progress::Progress;
use super::pushing::Pushing;
use super::round_trips::RoundTrips;
use super::row::{Row, Vector, VectorHash};
use super::schemas::Pushers;
use super::scopes::{MemberLink, States, follow, report};
use super::session::Session;
use crate::collections::HashMap;
use crate::error::{Error, Result};
use crate::eventual::SyncEvents;
use crate::network::{Channel, ClusterId, Inbound, Network, NetworkEvent, RefusalReason, Reply};
use crate::schema::codec;
use crate::tasks::time::{self, Instant};
use crate::tasks::{self, Thread};

const LOG_TARGET: &str = "netabase::eventual::exchange";

/// How long a node may be silent before it answers a message with rows.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(10);
/// How long the view of a fetch is kept after its last page has crossed the link.
const SESSION_TIMEOUT: Duration = Duration::from_secs(60);
/// How long it is kept at most without a request.
const SESSION_TIME_MAX: Duration = Duration::from_secs(15 * 60);
/// The maximum number of pushes that are being stored.
const PUSHES_MAX: usize = 64;
/// The maximum number of requests that wait for the answer to an earlier one of an audit.
const AUDIT_REQUESTS_MAX: usize = 64;
/// How long the end of the thread waits for an audit that is reading.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

const THREAD_NAME: &str = "netabase-exchange";

/// The parts that the exchange uses.
pub(super) struct ExchangeParts {
    pub(super) cluster: ClusterId,
    pub(super) network: Network,
    pub(super) peers: Arc<Peers>,
    pub(super) records: EventualRecords,
    pub(super) pushers: Pushers,
    pub(super) pushing: Pushing,
    /// Whether a stored row may lack its form for this program (`forms.rs`).
    pub(super) may_lack_forms: AtomicBool,
    pub(super) round_trips: RoundTrips,
    pub(super) audited_returns: Arc<AuditedReturns>,
    /// Locked by each audit that reads on another thread.
    pub(super) reads: Arc<RwLock<()>>,
    /// Gets the peer from which this node has writes that its copies may lack.
    pub(super) has_news: watch::Sender<Option<PeerId>>,
    pub(super) row_check: RowCheck,
    pub(super) progress: Arc<Progress>,
    pub(super) event_bus: Arc<dyn SyncEvents>,
}

/// The request of a peer for its first page.
struct Fetch {
    peer: PeerId,
    id: u64,
    vectors: FetchVectors,
    checkpoints: Vec<Checkpoint>,
}

/// The running thread of the exchange. It ends when it is closed or dropped.
#[derive(Debug)]
pub(super) struct Exchange {
    _open: oneshot::Sender<()>,
    thread: Thread,
}

impl Exchange {
    /// Starts the thread. `own_rows` are the durable writes of this node, and `audits` the requests for audits.
    pub(super) fn open(
        parts: ExchangeParts,
        own_rows: mpsc::Receiver<Vec<Row>>,
        audits: mpsc::Receiver<oneshot::Sender<Audit>>,
    ) -> Result<Exchange> {
        let (open, closed) = oneshot::channel();
        let requests = parts.network.serve(Channel::Records);
        let thread = tasks::spawn_thread(THREAD_NAME, async move || {
            run(&parts, requests, own_rows, audits, closed).await;
            // An audit may still read from a view.
            let _ = time::timeout(CLOSE_TIMEOUT, parts.reads.write()).await;
        })?;
        Ok(Exchange { _open: open, thread })
    }

    /// Starts the thread of a device, which exchanges only its scopes, with one member at a time.
    pub(super) fn open_device(
        link: impl MemberLink + Send + 'static,
        records: EventualRecords,
        states: Arc<States>,
    ) -> Result<Exchange> {
        let (open, closed) = oneshot::channel();
        let thread = tasks::spawn_thread(THREAD_NAME, async move || {
            tokio::select! {
                biased;
                _ = closed => {}
                Err(error) = report(&records, &states) => tracing::error!(
                    target: LOG_TARGET,
                    %error, "this device no longer syncs"
                ),
                () = follow(&link, &records, &states) => {}
            }
        })?;
        Ok(Exchange { _open: open, thread })
    }

    /// Ends the thread, and waits until it has released its views.
    pub(super) async fn close(self) {
        drop(self._open);
        // A panic of the thread was reported when it happened.
        self.thread.ended().await;
    }
}

async fn run(
    parts: &ExchangeParts,
    requests: mpsc::Receiver<NetworkEvent>,
    own_rows: mpsc::Receiver<Vec<Row>>,
    audits: mpsc::Receiver<oneshot::Sender<Audit>>,
    closed: oneshot::Receiver<()>,
) {
    // One place is enough: a fetch returns everything that the member has. The peers of a private network differ more.
    let (behind, gaps) = mpsc::channel(if parts.peers.gossip.is_some() { PUSHES_MAX } else { 1 });
    let (audited, audit_requests) = mpsc::channel(AUDIT_REQUESTS_MAX);
    let fetch = async {
        match &parts.peers.gossip {
            // The condition keeps this code out of web pages.
            Some(gossip) if cfg!(feature = "native") => parts.gossip(gossip, gaps).await,
            _ => parts.fetch(gaps).await,
        }
    };
    let exchange = async { tokio::join!(parts.push(own_rows), parts.serve(requests, &behind, &audited), fetch) };
    let work =
        async { tokio::join!(exchange, parts.tell_news(), parts.audit(audits), parts.serve_audits(audit_requests)) };
    tokio::select! {
        biased;
        _ = closed => {}
        _ = work => {}
    }
}

impl ExchangeParts {
    /// Serves the requests of other nodes. `behind` gets the peers that have writes which this node lacks.
    async fn serve(
        &self,
        mut requests: mpsc::Receiver<NetworkEvent>,
        behind: &mpsc::Sender<PeerId>,
        audited: &mpsc::Sender<AuditInbound>,
    ) {
        let mut sessions: HashMap<PeerId, Session> = HashMap::default();
        let mut pushes = FuturesUnordered::new();
        let mut pushed = RecentContributions::new(1, self.records.memory());
        let mut interval = time::interval(SESSION_TIMEOUT);
        loop {
            let request = tokio::select! {
                biased;
                // A view keeps the space of all rows that are replaced later.
                _ = interval.tick() => {
                    sessions.retain(|peer, session| {
                        let is_busy = self.network.has_moved_within(*peer, SESSION_TIMEOUT);
                        session.pace.used_at.elapsed() < if is_busy { SESSION_TIME_MAX } else { SESSION_TIMEOUT }
                    });
                    continue;
                }
                Some(stored) = pushes.next(), if !pushes.is_empty() => {
                    let (from, result, reply): (PeerId, PushResult, Reply) = stored;
                    if matches!(result, Ok(PushOutcome::NeedsFetch)) {
                        // If a fetch is waiting already, the next periodic one asks this peer.
                        let _ = behind.try_send(from);
                    } else if self.peers.is_client(from) {
                        self.has_news.send_replace(Some(from));
                    }
                    send(reply, &Answer::Received);
                    continue;
                }
                request = requests.recv(), if pushes.len() < PUSHES_MAX => request,
            };
            let Some(request) = request else { return };
            let NetworkEvent::Request(Inbound { from, connection, payload, reply, .. }) = request else { continue };
            let Some(request) = self.decode(from, &payload) else {
                reply.refuse("not a valid request of a peer that may exchange records");
                continue;
            };
            self.peers.note_request(from);
            self.peers.full_copy.iter().for_each(|copy| copy.wake());
            match request {
                Request::News => {
                    let _ = behind.try_send(from);
                    send(reply, &Answer::Received);
                }
                Request::Forms(rows) => send(reply, &self.answer_forms(&rows)),
                Request::Schema => send(reply, &Answer::Schema(self.records.catalog().summary())),
                Request::Push { rows, patches } => {
                    let rows = pushed.restore_all(rows, &patches, &self.records.view());
                    let Some(rows) = rows.filter(|rows| self.may_store_push(from, connection, rows)) else {
                        let _ = behind.try_send(from);
                        send(reply, &Answer::Received);
                        continue;
                    };

                    self.pushing.note(&rows, Instant::now());
                    self.peers.full_copy.iter().for_each(|copy| copy.on_push(&rows));
                    // Queue the pushes in the order in which they arrived.
                    let Ok(stored) = self.records.push(rows).await else { return };
                    pushes.push(async move { (from, stored.await.unwrap_or(Err(Error::ShutDown)), reply) });
                }
                Request::Compare { vector, pushing } => self.answer_comparison(from, vector, &pushing, reply),
                Request::Fetch { .. } | Request::FetchSketched { .. } | Request::Continue { .. }
                    if self.records.is_damaged() =>
                {
                    reply.refuse("the `eventual.redb` of this node is damaged, so it serves no records");
                }
                Request::Fetch { id, above, dropped, checkpoints } => {
                    let vectors = FetchVectors { above, dropped };
                    let fetch = Fetch { peer: from, id, vectors, checkpoints };
                    self.start_session(&mut sessions, &fetch, reply, behind);
                }
                Request::FetchSketched { id, vectors, checkpoints } => {
                    match vectors.read(&self.records.durable_view()) {
                        Ok(Some(vectors)) => {
                            let fetch = Fetch { peer: from, id, vectors, checkpoints };
                            self.start_session(&mut sessions, &fetch, reply, behind);
                        }
                        Ok(None) => send(reply, &Answer::SketchTooSmall),
                        Err(error) => self.refuse_unreadable(reply, &error),
                    }
                }
                // After a delayed `Fetch`, the session has another view, and the rest of its pages would not suffice.
                Request::Continue { id, from: position } => match sessions.get_mut(&from) {
                    // The session also stays after the last page, in case the answer is lost.
                    Some(session) if session.id == id => match session.page(position) {
                        Ok(page) => send(reply, &Answer::Page(page)),
                        Err(error) => self.refuse_unreadable(reply, &error),
                    },
                    _ => send(reply, &Answer::Expired),
                },
                // If the queue is full, the request is refused.
                Request::Audit(request) => drop(audited.try_send((from, request, reply))),
            }
        }
    }

    /// A fetch brings the rows of any other push.
    fn may_store_push(&self, peer: PeerId, connection: u64, rows: &[Row]) -> bool {
        self.pushers.admit(peer, connection) && rows.iter().all(|row| self.version_to_ask_for(row).is_none())
    }

    fn refuse_unreadable(&self, reply: Reply, error: &Error) {
        self.records.on_read_error(error);
        reply.refuse(error.to_string());
    }

    /// Answers whether a peer has the same writes, apart from those of the writers in `pushing`.
    fn answer_comparison(&self, peer: PeerId, vector: VectorHash, pushing: &Vector, reply: Reply) {
        let (own_vector, has_more) = match load_vector_and_rest(&self.records.durable_view()) {
            Ok(loaded) => loaded,
            Err(error) => return self.refuse_unreadable(reply, &error),
        };
        let compared = own_vector.without(pushing);
        let received = compared.count().saturating_add(own_vector.count_common(pushing));
        // The removal of this node must not count on pushes that are still under way.
        let lacks_last_writes = self.records.pauses.is_paused() && received < own_vector.count();
        // The peer may lack the rest of a writer whose disk was lost.
        let are_same = compared.hash() == vector && !has_more && !lacks_last_writes;
        if are_same {
            self.peers.note_received(peer, received);
        }
        if let Some(gossip) = &self.peers.gossip
            && (compared.hash() != vector || !own_vector.covers_all(pushing))
        {
            gossip.announcements.add(peer, vector, pushing.clone());
        }
        send(reply, &Answer::Compared { are_same });
    }

    /// Answers a fetch, and keeps its session if more pages follow.
    fn start_session(
        &self,
        sessions: &mut HashMap<PeerId, Session>,
        fetch: &Fetch,
        reply: Reply,
        behind: &mpsc::Sender<PeerId>,
    ) {
        let Fetch { peer, id, ref vectors, ref checkpoints } = *fetch;
        let FetchVectors { above, dropped } = vectors;
        sessions.remove(&peer);

        let start = || {
            let view = self.records.durable_view();
            let own_vector = load_vector(&view)?;
            self.peers.note_received(peer, own_vector.count_common(above));
            let start = start_session(&view, above, dropped)?;
            // Nodes ask each other in turn, but there may be many clients.
            if start.is_none() || self.peers.is_client(peer) && !own_vector.covers_all(above) {
                let _ = behind.try_send(peer);
            }
            start.map_or(Ok((Answer::Behind, None)), |start| Session::start(id, view, start, vectors, checkpoints))
        };
        match start() {
            Ok((answer, session)) => {
                send(reply, &answer);
                sessions.extend(session.map(|session| (peer, session)));
            }
            Err(error) => self.refuse_unreadable(reply, &error),
        }
    }

    pub(super) async fn are_same(&self, peer: PeerId, own_vector: &Vector) -> Result<bool, FetchError> {
        let is_awaited = self.peers.full_copy.as_ref().is_some_and(|copy| copy.is_awaited());
        let pushing = if is_awaited { Vector::default() } else { self.pushing.part_of(own_vector, Instant::now()) };
        let compared = own_vector.without(&pushing);
        match self.compare(peer, Request::Compare { vector: compared.hash(), pushing }).await? {
            Answer::Compared { are_same } => {
                self.peers.full_copy.iter().filter(|_| are_same).for_each(|copy| copy.on_vector(&compared));
                Ok(are_same)
            }
            _ => Err(FetchError::Invalid),
        }
    }

    /// Sends a small request. It does not wait long behind a large message, since this node asks no other peer meanwhile.
    pub(super) async fn compare(&self, peer: PeerId, request: Request) -> Result<Answer, FetchError> {
        let answer = self.round_trips.request(&self.network, peer, self.encode(request)?).await?;
        codec::decode(&answer).map_err(|_| FetchError::Invalid)
    }

    pub(super) async fn request(
        &self,
        peer: PeerId,
        payload: &Bytes,
        silence_max: Duration,
    ) -> Result<Answer, FetchError> {
        let answer = self.network.request_until_silent(peer, Channel::Records, payload.clone(), silence_max).await?;
        codec::decode(&answer).map_err(|_| FetchError::Invalid)
    }

    pub(super) fn encode(&self, request: Request) -> Result<Bytes, FetchError> {
        let message = Message { cluster: self.cluster, request };
        codec::encode(&message).map(Bytes::from).map_err(|_| FetchError::Invalid)
    }

    /// Returns the request if the sender may exchange records with this node.
    fn decode(&self, from: PeerId, payload: &[u8]) -> Option<Request> {
        if !self.peers.contains(from) {
            return None;
        }
        match codec::decode::<Message>(payload) {
            Ok(message) if message.cluster == self.cluster => Some(message.request),
            Ok(_) => {
                self.network.report_bad_message(&from, RefusalReason::Foreign);
                None
            }
            Err(_) => {
                self.network.report_bad_message(&from, RefusalReason::Malformed);
                None
            }
        }
    }
}
