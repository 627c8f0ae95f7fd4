//! Exchanges writes with the other nodes: pushes those of this node, and fetches what it lacks.
//!
//! ```text
//! own write ───────────────────── Push ──▶ peer: stores it if it is the next one of its writer; otherwise it fetches
//! every second ─────────────── Compare ─▶ peer: does it have the same writes?
//! if not, and after a gap ─────── Fetch ─▶ peer ─▶ Page ─ Continue ─▶ Page … the last one has the peer's vector
//!                                             └──▶ Behind: the peer lacks old removals, and fetches from this node first
//! ```
//! Invariants:
//! - Only the nodes and clients of [`Peers`] can send or fetch records.
//! - This node takes no records from a peer whose record types conflict with its own (`schemas.rs`).
//! - All pages of a fetch come from one view of the sender. Its vector is adopted together with the last page.
//! - There is one fetch at a time, so memory use is bounded.
//! - A node that lacks old removals fetches them before it sends its records. If both nodes lack some, one has to begin.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::OptionFuture;
use futures::stream::FuturesUnordered;
use libp2p::PeerId;
use tokio::sync::{RwLock, mpsc, oneshot};

use super::audit::{Audit, AuditInbound};
use super::committer::{EventualRecords, PushResult};
use super::local_copy::{RefusedRow, load_vector, load_vector_and_rest, page, start_session};
use super::message::{Answer, Message, Request, SessionStart, Then, WritePosition};
use super::peers::Peers;
use super::pushed::Pushed;
use super::row::{Row, Vector, WriterId};
use super::schemas::Pushers;
use crate::entropy;
use crate::error::{Error, Result};
use crate::level::Level;
use crate::network::{Channel, ClusterId, Inbound, Network, NetworkEvent, RefusalReason, Reply, RequestError};
use crate::schema::codec;
use crate::storage::View;
use crate::tasks::time::{self, Instant};
use crate::tasks::{self, Thread};

/// How often this node asks a peer for missing writes, in case a push was lost.
const FETCH_INTERVAL: Duration = Duration::from_secs(1);
/// Short, since this node asks no other peer in the meantime.
pub(super) const COMPARE_TIMEOUT: Duration = Duration::from_secs(2);
/// Enough for a message of `PAGE_BYTES` over a slow link.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The size of a message. The last row may exceed it.
const PAGE_BYTES: usize = 256 << 10;
/// How long the view of a fetch is kept after its last page.
const SESSION_TIMEOUT: Duration = Duration::from_secs(60);
/// For how long, and how often, the request for a page is repeated after the connection was lost.
const RETRY_TIME: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of pushes that are being stored.
const PUSHES_MAX: usize = 64;
/// How long a peer is not asked again after a fetch that brought nothing new, although the peer sent rows.
const FETCH_PAUSE: Duration = Duration::from_secs(5);
/// The maximum number of requests that wait for the answer to an earlier one of an audit.
const AUDIT_REQUESTS_MAX: usize = 64;
/// How long the end of the thread waits for an audit that is reading.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client may take to send a page. Short, since this node fetches from one peer at a time.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);
/// How often refused rows are reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// The parts that the exchange uses.
pub(super) struct ExchangeParts {
    pub(super) cluster: ClusterId,
    pub(super) network: Network,
    pub(super) peers: Arc<Peers>,
    pub(super) records: EventualRecords,
    pub(super) pushers: Pushers,
    /// Locked by each audit that reads on another thread.
    pub(super) reads: Arc<RwLock<()>>,
    pub(super) report_refused: ReportRefused,
    pub(super) report_repaired: ReportRepaired,
}

/// Reports that this node cannot store the records of a peer, and why.
pub(crate) type ReportRefused = Box<dyn Fn(PeerId, String) + Send>;

/// Reports that a peer has restored this many lost records of this node.
pub(crate) type ReportRepaired = Box<dyn Fn(PeerId, u64) + Send>;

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
        let thread = tasks::spawn_thread("netabase-exchange", async move || {
            run(&parts, requests, own_rows, audits, closed).await;
            // An audit may still read from a view.
            let _ = time::timeout(CLOSE_TIMEOUT, parts.reads.write()).await;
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
    // One place is enough: a fetch returns everything that the member has.
    let (behind, gaps) = mpsc::channel(1);
    let (audited, audit_requests) = mpsc::channel(AUDIT_REQUESTS_MAX);
    let exchange =
        async { tokio::join!(parts.push(own_rows), parts.serve(requests, &behind, &audited), parts.fetch(gaps)) };
    let work = async { tokio::join!(exchange, parts.audit(audits), parts.serve_audits(audit_requests)) };
    tokio::select! {
        _ = closed => {}
        _ = work => {}
    }
}

/// Why a fetch from a peer ended early. The next one starts again.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
    #[error("the peer does not answer: {0}")]
    Network(#[from] RequestError),
    #[error("the answer is invalid")]
    Invalid,
    #[error("the peer lacks removals and fetches them first")]
    Behind,
    #[error("a row was refused: {0}")]
    Refused(RefusedRow),
    #[error(
        "this program has {ours} and the peer has {theirs}, so this node takes no records from it: a struct was changed \
         without a new version; undo that change, or declare it with `since`, or with `version` and `from`"
    )]
    OtherSchema { ours: String, theirs: String },
    /// No peer has everything of a writer whose disk was lost, so they send each other its rows again and again.
    #[error("all rows are known")]
    Known,
    #[error("{0}")]
    Disk(#[from] Error),
}

impl ExchangeParts {
    /// Pushes new writes of this node to all peers. If a push is lost, the peer fetches the rows later.
    async fn push(&self, mut own_rows: mpsc::Receiver<Vec<Row>>) {
        let mut pushed = Pushed::default();
        while let Some(rows) = own_rows.recv().await {
            for rows in messages(rows) {
                let short = pushed.shorten(&rows).and_then(|request| self.encode(request).ok());
                let Ok(payload) = self.encode(Request::Push { rows }) else { continue };
                for peer in self.peers.receivers(&self.network) {
                    let short = short.as_ref().filter(|_| self.network.level_with(peer) >= Some(Level::SECOND));
                    let payload = short.unwrap_or(&payload);
                    drop(self.network.request(peer, Channel::Records, payload.clone(), REQUEST_TIMEOUT));
                }
            }
        }
    }

    /// Serves the requests of other nodes. `behind` gets the peers that have writes which this node lacks.
    async fn serve(
        &self,
        mut requests: mpsc::Receiver<NetworkEvent>,
        behind: &mpsc::Sender<PeerId>,
        audited: &mpsc::Sender<AuditInbound>,
    ) {
        let mut sessions: HashMap<PeerId, Session> = HashMap::new();
        let mut pushes = FuturesUnordered::new();
        let mut pushed = Pushed::default();
        let mut interval = time::interval(SESSION_TIMEOUT);
        loop {
            let request = tokio::select! {
                // A view keeps the space of all rows that are replaced later.
                _ = interval.tick() => {
                    sessions.retain(|_, session| session.used_at.elapsed() < SESSION_TIMEOUT);
                    continue;
                }
                Some(stored) = pushes.next(), if !pushes.is_empty() => {
                    let (from, result, reply): (PeerId, PushResult, Reply) = stored;
                    if matches!(result, Ok(Ok(false))) {
                        // If a fetch is waiting already, the next periodic one asks this peer.
                        let _ = behind.try_send(from);
                    }
                    send(reply, &Answer::Received);
                    continue;
                }
                request = requests.recv(), if pushes.len() < PUSHES_MAX => request,
            };
            let Some(request) = request else { return };
            let NetworkEvent::Request(Inbound { from, payload, reply, .. }) = request else { continue };
            let Some(request) = self.decode(from, &payload) else {
                reply.refuse("not a valid request of a peer that may exchange records");
                continue;
            };
            self.peers.note_request(from);
            let request = pushed.restore(request, &self.records.view());
            match request {
                Request::PushPatches { .. } => {
                    let _ = behind.try_send(from);
                    send(reply, &Answer::Received);
                }
                Request::Push { rows } if !self.pushers.admit(from, reply.level(), &rows) => {
                    let _ = behind.try_send(from);
                    send(reply, &Answer::Received);
                }
                Request::Schema => send(reply, &Answer::Schema(self.records.catalog().summary())),
                Request::Push { rows } => {
                    // Queue the pushes in the order in which they arrived.
                    let Ok(stored) = self.records.push(rows).await else { return };
                    pushes.push(async move { (from, stored.await.unwrap_or(Err(Error::ShutDown)), reply) });
                }
                Request::Compare { vector } => {
                    let view = self.records.durable_view();
                    let Ok((own, has_more)) = load_vector_and_rest(&view) else { return };
                    // The peer may lack the rest of a writer whose disk was lost.
                    let are_same = own.hash() == vector && !has_more;
                    if are_same {
                        self.peers.note_received(from, own.count());
                    }
                    send(reply, &Answer::Compared { are_same });
                }
                Request::Fetch { id, above, dropped } => {
                    let view = self.records.durable_view();
                    let Ok(own) = load_vector(&view) else { return };
                    self.peers.note_received(from, own.count_common(&above));
                    if self.peers.is_client(from) && !own.covers_all(&above) {
                        // Nodes ask each other in turn, but there may be many clients.
                        let _ = behind.try_send(from);
                    }
                    sessions.remove(&from);
                    let Ok(start) = start_session(&view, &above, &dropped) else { return };
                    let Some(start) = start else {
                        let _ = behind.try_send(from);
                        send(reply, &Answer::Behind);
                        continue;
                    };
                    let session = Session { id, view, above, is_complete: start.is_complete, used_at: Instant::now() };
                    if session.send_page(Some(start), (WriterId(0), 0), reply) {
                        sessions.insert(from, session);
                    }
                }
                // After a delayed `Fetch`, the session has another view, and the rest of its pages would not suffice.
                Request::Continue { id, from: position } => match sessions.get_mut(&from) {
                    // The session also stays after the last page, in case the answer is lost.
                    Some(session) if session.id == id => {
                        session.used_at = Instant::now();
                        session.send_page(None, position, reply);
                    }
                    _ => send(reply, &Answer::Expired),
                },
                // If the queue is full, the request is refused.
                Request::Audit(request) => drop(audited.try_send((from, request, reply))),
            }
        }
    }

    /// Fetches missing writes: from the peers in `gaps`, and regularly from all peers in turn.
    async fn fetch(&self, mut gaps: mpsc::Receiver<PeerId>) {
        let mut due = Instant::now();
        let (mut turn, mut reported_at) = (0, None::<Instant>);
        let mut paused: HashMap<PeerId, Instant> = HashMap::new();
        loop {
            let (peer, is_behind) = tokio::select! {
                gap = gaps.recv() => (gap, true),
                () = time::sleep_until(due) => {
                    due = Instant::now() + FETCH_INTERVAL;
                    turn += 1;
                    let connected = self.peers.connected(&self.network);
                    (connected.get(turn % connected.len().max(1)).copied(), false)
                }
            };
            paused.retain(|_, since| since.elapsed() < FETCH_PAUSE);
            let Some(peer) = peer.filter(|peer| !paused.contains_key(peer)) else { continue };
            let fetched = self.fetch_from(peer, is_behind).await;
            let is_slow = matches!(fetched, Err(FetchError::Network(_))) && self.peers.is_client(peer);
            if is_slow
                || matches!(fetched, Err(FetchError::Refused(_) | FetchError::OtherSchema { .. } | FetchError::Known))
            {
                paused.insert(peer, Instant::now());
            }
            let refused = match fetched {
                Ok(()) => continue,
                Err(FetchError::Refused(refused)) => refused.to_string(),
                Err(error @ FetchError::OtherSchema { .. }) => error.to_string(),
                Err(error) => {
                    tracing::debug!(%peer, %error, "a fetch of records ended early");
                    continue;
                }
            };
            if reported_at.is_none_or(|at| at.elapsed() > REPORT_INTERVAL) {
                reported_at = Some(Instant::now());
                tracing::warn!(%peer, %refused, "this node cannot store a record of another node");
                (self.report_refused)(peer, refused);
            }
        }
    }

    /// Fetches the writes that this node lacks. Unless it `is_behind`, asks first whether there are any.
    async fn fetch_from(&self, peer: PeerId, is_behind: bool) -> Result<(), FetchError> {
        if !is_behind && self.are_same(peer, &load_vector(&self.records.durable_view())?).await? {
            return Ok(());
        }
        self.compare_schemas(peer).await?;
        let (above, dropped) = self.records.begin_fetch().await?;
        let fetched = self.fetch_pages(peer, above, dropped).await;
        self.records.end_fetch().await?;
        fetched
    }

    async fn fetch_pages(&self, peer: PeerId, above: Vector, dropped: Vector) -> Result<(), FetchError> {
        let id = u64::from_be_bytes(entropy::bytes());
        let mut answer = self.request_page(peer, Request::Fetch { id, above, dropped }).await?;
        let (mut has_rows, mut is_new, mut refused) = (false, false, None);
        let mut position = (WriterId(0), 0);
        loop {
            let page = match answer {
                Answer::Page(page) => page,
                Answer::Expired => return Ok(()),
                Answer::Behind => return Err(FetchError::Behind),
                _ => return Err(FetchError::Invalid),
            };
            has_rows |= !page.rows.is_empty();
            let next_page = match page.then {
                // Otherwise a peer could occupy the only fetch of this node forever.
                Then::Continue(from) if from <= position || (page.rows.is_empty() && page.held.is_empty()) => {
                    return Err(FetchError::Invalid);
                }
                Then::Continue(from) => {
                    position = from;
                    Some(self.request_page(peer, Request::Continue { id, from }))
                }
                Then::Adopt(_) => None,
            };
            // The next page arrives while this one is being stored.
            let (received, next_page) = tokio::join!(self.records.receive(page), OptionFuture::from(next_page));
            let received = received?;
            is_new |= received.is_new;
            refused = refused.or(received.refused);
            let Some(next_page) = next_page else {
                return match refused {
                    Some(refused) => Err(FetchError::Refused(refused)),
                    None if has_rows && !is_new => Err(FetchError::Known),
                    None => Ok(()),
                };
            };
            answer = next_page?;
        }
    }

    pub(super) async fn are_same(&self, peer: PeerId, own: &Vector) -> Result<bool, FetchError> {
        let payload = self.encode(Request::Compare { vector: own.hash() })?;
        match self.request(peer, &payload, COMPARE_TIMEOUT).await? {
            Answer::Compared { are_same } => Ok(are_same),
            _ => Err(FetchError::Invalid),
        }
    }

    /// Requests a page. If the connection is lost in the middle of a fetch, repeats the request for a while.
    async fn request_page(&self, peer: PeerId, request: Request) -> Result<Answer, FetchError> {
        let is_first = matches!(request, Request::Fetch { .. });
        let timeout = if self.peers.is_client(peer) { CLIENT_TIMEOUT } else { REQUEST_TIMEOUT };
        let (payload, began) = (self.encode(request)?, Instant::now());
        loop {
            match self.request(peer, &payload, timeout).await {
                Err(FetchError::Network(RequestError::NotConnected | RequestError::ConnectionLost))
                    if !is_first && began.elapsed() < RETRY_TIME =>
                {
                    time::sleep(RETRY_INTERVAL).await;
                }
                answer => return answer,
            }
        }
    }

    pub(super) async fn request(&self, peer: PeerId, payload: &Bytes, timeout: Duration) -> Result<Answer, FetchError> {
        let answer = self.network.request(peer, Channel::Records, payload.clone(), timeout).await?;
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

/// The view from which a peer fetches its pages.
struct Session {
    id: u64,
    view: View,
    above: Vector,
    is_complete: bool,
    used_at: Instant,
}

impl Session {
    /// Sends a page, with `start` if it is the first one. Returns whether another one follows.
    fn send_page(&self, start: Option<SessionStart>, from: WritePosition, reply: Reply) -> bool {
        match page(&self.view, &self.above, self.is_complete, from, PAGE_BYTES) {
            Ok(mut page) => {
                page.start = start;
                let has_next = matches!(page.then, Then::Continue(_));
                send(reply, &Answer::Page(page));
                has_next
            }
            Err(error) => {
                reply.refuse(error.to_string());
                false
            }
        }
    }
}

/// Splits rows into messages of a limited size.
fn messages(rows: Vec<Row>) -> Vec<Vec<Row>> {
    let (mut messages, mut message, mut bytes) = (Vec::new(), Vec::new(), 0);
    for row in rows {
        bytes += row.bytes();
        message.push(row);
        if bytes >= PAGE_BYTES {
            messages.push(std::mem::take(&mut message));
            bytes = 0;
        }
    }
    messages.push(message);
    messages.retain(|message| !message.is_empty());
    messages
}

pub(super) fn send(reply: Reply, answer: &Answer) {
    match codec::encode(answer) {
        Ok(payload) => reply.send(payload.into()),
        Err(error) => reply.refuse(error.to_string()),
    }
}
