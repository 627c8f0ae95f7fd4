//! Fetches the writes that this node lacks, from one peer at a time.
//!
//! A fetch that can be resumed ends after its turn if there are other peers. So a slow peer does not keep this node from
//! fetching at fast ones. In a private network, `gossip.rs` chooses the peers and the times.

use std::collections::VecDeque;
use std::time::Duration;

use futures::future::OptionFuture;
use libp2p::PeerId;
use tokio::sync::mpsc;

use super::checkpoint::{Checkpoints, Reached, skipped};
use super::exchange::{ExchangeParts, SILENCE_MAX};
use super::fetch_error::FetchError;
use super::fetch_vectors::FetchVectors;
use super::local_copy::load_vector;
use super::message::{Answer, Checkpoint, Page, Request, Then, WritePosition};
use super::progress::SyncProgress;
use super::row::{Vector, WriterId};
use crate::collections::HashMap;
use crate::entropy;
use crate::eventual::SyncEvent;
use crate::network::RequestError;
use crate::tasks::time::{self, Instant};

const LOG_TARGET: &str = "netabase::eventual::fetcher";

/// How often this node asks a peer for missing writes, in case a push was lost.
pub(super) const FETCH_INTERVAL: Duration = Duration::from_secs(1);
/// For how long after its start, and how often, a member asks the nodes from which it has not fetched. A new one serves no user until then.
const START_TIME: Duration = Duration::from_secs(5);
const START_INTERVAL: Duration = Duration::from_millis(50);
/// After this time, a fetch lets other peers have their turn.
const TURN_TIME: Duration = Duration::from_secs(20);
/// How often pages are made durable: a crash loses the others.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// For how long, and how often, the request for a page is repeated after the connection was lost.
const RETRY_TIME: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long a peer is not asked again after a fetch that brought nothing new, although the peer sent rows.
pub(super) const FETCH_PAUSE: Duration = Duration::from_secs(5);
/// How often an old copy looks for a corrected `into`.
pub(super) const FORMS_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// How often refused rows are reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// How a fetch without an error has ended.
#[derive(Debug)]
pub(super) enum Fetched {
    All,
    /// The peer has more pages.
    Part,
}

/// The first page of a fetch, and the vector of the view from which all its pages come.
pub(super) struct FirstPage {
    pub(super) page: Page,
    pub(super) vector: Vector,
    /// Whether the view has rows that the vector does not cover.
    has_rest: bool,
}

impl ExchangeParts {
    pub(super) fn report_progress(&self, progress: Option<SyncProgress>) {
        if let Some(progress) = progress {
            self.event_bus.publish(progress.into_event());
        }
    }

    fn rests(&self, connected: &[PeerId]) -> bool {
        let Some(copy) = &self.peers.full_copy else { return false };
        !connected.is_empty() && copy.rests(self.records.view().applied(), connected.len())
    }

    /// Fetches missing writes: from the peers in `gaps`, and regularly from all peers in turn.
    pub(super) async fn fetch(&self, mut gaps: mpsc::Receiver<PeerId>) {
        let started = Instant::now();
        let mut due = started;
        let mut forms_due = due;
        let (mut turn, mut reported_at) = (0, None::<Instant>);
        let mut paused: HashMap<PeerId, Instant> = HashMap::default();
        let (mut unfinished, mut has_yielded) = (VecDeque::new(), false);
        loop {
            // After a turn, another peer comes first. And a peer with many gaps must not keep the others waiting.
            let continues = !unfinished.is_empty() && !has_yielded;
            let skips_gaps = (continues || due <= Instant::now()) && crate::entropy::fraction() < 0.5;
            let (peer, is_behind) = tokio::select! {
                biased;
                gap = gaps.recv(), if !skips_gaps => (gap, true),
                () = std::future::ready(()), if continues => (unfinished.pop_front(), true),
                () = time::sleep_until(due) => {
                    due = Instant::now() + self.peers.interval(FETCH_INTERVAL, &self.network);
                    let mut connected = self.peers.connected(&self.network);
                    if self.rests(&connected) {
                        continue;
                    }
                    turn += 1;
                    connected.retain(|peer| !unfinished.contains(peer));
                    (connected.get(turn % connected.len().max(1)).copied(), false)
                }
                () = time::sleep(START_INTERVAL), if self.peers.is_cluster() && started.elapsed() < START_TIME => {
                    let mut unfetched = self.peers.connected(&self.network);
                    unfetched.retain(|peer| self.peers.fetched_at(*peer).is_none());
                    if unfetched.is_empty() {
                        continue;
                    }
                    turn += 1;
                    (Some(unfetched[turn % unfetched.len()]), false)
                }
            };
            has_yielded = false;
            paused.retain(|_, since| since.elapsed() < FETCH_PAUSE);
            let Some(peer) = peer.filter(|peer| !paused.contains_key(peer)) else { continue };
            unfinished.retain(|other| *other != peer);
            let others_wait = || {
                !gaps.is_empty()
                    || !unfinished.is_empty()
                    || self.peers.connected(&self.network).iter().any(|other| *other != peer)
            };
            if forms_due <= Instant::now() && self.check_forms_at(peer).await {
                forms_due = Instant::now() + FORMS_INTERVAL;
            }
            let began = Instant::now();
            let fetched = self.fetch_from(peer, is_behind, others_wait).await;
            self.report_fetch(peer, began, &fetched, &mut reported_at);
            let is_slow = matches!(fetched, Err(FetchError::Network(_))) && self.peers.is_client(peer);
            if is_slow
                || matches!(fetched, Err(FetchError::Refused(_) | FetchError::OtherSchema { .. } | FetchError::Known))
            {
                paused.insert(peer, Instant::now());
            }
            if matches!(fetched, Ok(Fetched::Part)) {
                unfinished.push_back(peer);
                has_yielded = true;
            }
        }
    }

    /// Records how a fetch has ended. `reported_at` is the time of the last warning.
    pub(super) fn report_fetch(
        &self,
        peer: PeerId,
        began: Instant,
        fetched: &Result<Fetched, FetchError>,
        reported_at: &mut Option<Instant>,
    ) {
        if matches!(fetched, Ok(Fetched::All) | Err(FetchError::Known)) {
            self.peers.note_fetched(peer, began, &self.network);
        }

        let refused = match fetched {
            Ok(_) => return,
            Err(FetchError::Refused(refused)) => refused.to_string(),
            Err(error @ FetchError::OtherSchema { .. }) => error.to_string(),
            Err(error) => {
                tracing::debug!(target: LOG_TARGET, %peer, %error, "a fetch of records ended early");
                return;
            }
        };
        self.peers.full_copy.iter().for_each(|copy| copy.on_refusal(&refused));
        if reported_at.is_none_or(|at| at.elapsed() > REPORT_INTERVAL) {
            *reported_at = Some(Instant::now());
            tracing::warn!(target: LOG_TARGET, %peer, %refused, "this node cannot store a record of another node");
            self.event_bus.publish(SyncEvent::RecordsRefused { peer, reason: refused });
        }
    }

    /// Fetches the writes that this node lacks. Unless it `is_behind`, asks first whether there are any.
    async fn fetch_from(
        &self,
        peer: PeerId,
        is_behind: bool,
        others_wait: impl Fn() -> bool,
    ) -> Result<Fetched, FetchError> {
        self.fetch_missing_forms(peer).await?;
        if !self.needs_fetch(peer, is_behind).await? {
            return Ok(Fetched::All);
        }
        self.peers.full_copy.iter().for_each(|copy| copy.on_difference());
        if !is_behind && self.peers.full_copy.is_some() && self.network.has_moved_within(peer, FETCH_INTERVAL) {
            return Err(FetchError::Busy);
        }
        self.fetch_in_session(peer, others_wait).await
    }

    /// Returns whether the peer may have writes that this node lacks. If so, their record types have been compared.
    pub(super) async fn needs_fetch(&self, peer: PeerId, is_behind: bool) -> Result<bool, FetchError> {
        let are_same = async || self.are_same(peer, &load_vector(&self.records.durable_view())?).await;
        if !is_behind && are_same().await? {
            return Ok(false);
        }
        self.compare_schemas(peer).await?;
        // The difference may have been the first push after a pause, which has arrived since.
        Ok(is_behind || self.pushing.is_empty(Instant::now()) || !are_same().await?)
    }

    /// Only one call may run at a time.
    pub(super) async fn fetch_in_session(
        &self,
        peer: PeerId,
        others_wait: impl Fn() -> bool,
    ) -> Result<Fetched, FetchError> {
        let (above, dropped) = self.records.begin_fetch().await?;
        let fetched = self.fetch_pages(peer, FetchVectors { above, dropped }, others_wait).await;
        self.records.end_fetch().await?;
        fetched
    }

    async fn fetch_pages(
        &self,
        peer: PeerId,
        vectors: FetchVectors,
        others_wait: impl Fn() -> bool,
    ) -> Result<Fetched, FetchError> {
        let id = u64::from_be_bytes(entropy::bytes());
        let mut stored = Checkpoints::load(&self.records.view(), &vectors.above)?;
        let checkpoints = stored.for_peer(peer);
        let FirstPage { mut page, vector, has_rest } =
            self.request_first_page(peer, id, &vectors, &checkpoints).await?;
        let above = vectors.above;
        let mut position = (WriterId(0), 0);
        let mut arrived = skipped(&above, &checkpoints, &vector);
        let mut reached = Reached::new(peer, vector, has_rest, position);
        let (mut has_rows, mut is_new, mut refused) = (false, false, None);
        let (mut turn_began, mut flushed_at) = (None, Instant::now());
        let resumes_at = checkpoints.iter().map(|checkpoint| checkpoint.next).max();
        loop {
            has_rows |= !page.rows.is_empty();
            let bytes = page.rows.iter().map(|row| row.bytes() as u64).sum();
            let is_empty = page.rows.is_empty() && page.known_ranges.is_empty();
            let forms = self.ask_for_forms(peer, &page.rows).await?;
            position = match page.then {
                // Otherwise a peer could occupy the only fetch of this node forever.
                Then::Continue(from) if from <= position || is_empty => return Err(FetchError::Invalid),
                Then::Continue(from) => from,
                Then::Adopt(_) => {
                    let vector = reached.checkpoint.vector;
                    page.then = Then::Adopt(vector.clone());
                    self.peers.full_copy.iter().for_each(|copy| copy.on_vector(&vector));
                    let received = self.records.receive(page, forms, None, false).await?;
                    if let Some(refused) = refused.or(received.refused) {
                        return Err(FetchError::Refused(refused));
                    }
                    self.report_progress(self.progress.on_last_page(&vector, bytes));
                    if is_new || received.is_new {
                        self.has_news.send_replace(Some(peer));
                    }
                    let is_known = has_rows && !is_new && !received.is_new;
                    return if is_known { Err(FetchError::Known) } else { Ok(Fetched::All) };
                }
            };
            let checkpoints = if refused.is_none() {
                reached.checkpoint.next = position;
                stored.add(&reached)
            } else {
                None
            };
            // A turn that ended before the last one did would make no progress. And if the checkpoint counts only at this
            // peer, each other one would send the same rows again.
            if is_new && Some(position) > resumes_at && !has_rest {
                turn_began.get_or_insert_with(Instant::now);
            }
            let has_had_turn = turn_began.is_some_and(|began| began.elapsed() >= TURN_TIME);
            let is_over = checkpoints.is_some() && has_had_turn && others_wait();
            let can_wait = flushed_at.elapsed() < FLUSH_INTERVAL;
            let next_page = (!is_over).then(|| self.request_next_page(peer, id, position));
            let store = async {
                let received = self.records.receive(page, forms, checkpoints, can_wait).await?;
                if !can_wait {
                    flushed_at = Instant::now();
                }
                reached.checkpoint.raise(&mut arrived);
                let progress = self.progress.on_page(peer, [&above, &arrived, &reached.checkpoint.vector], bytes);
                self.report_progress(progress);
                Ok::<_, FetchError>(received)
            };
            // The next page arrives while this one is being stored.
            let (received, next_page) = tokio::join!(store, OptionFuture::from(next_page));
            let received = received?;
            is_new |= received.is_new;
            refused = refused.or(received.refused);
            let Some(next_page) = next_page else { return Ok(Fetched::Part) };
            page = next_page?;

            // A fetch from a faster peer may have overtaken this one.
            let vector = &reached.checkpoint.vector;
            if self.peers.gossip.is_some() && !has_rest && load_vector(&self.records.view())?.covers_all(vector) {
                self.report_progress(self.progress.on_last_page(vector, 0));
                return Ok(Fetched::All);
            }
        }
    }

    /// Sends the vectors in the shortest form that the peer can read.
    pub(super) async fn request_first_page(
        &self,
        peer: PeerId,
        id: u64,
        vectors: &FetchVectors,
        checkpoints: &[Checkpoint],
    ) -> Result<FirstPage, FetchError> {
        let mut sketches = vectors.sketches();
        loop {
            let checkpoints = checkpoints.to_vec();
            let request = match sketches.next() {
                Some(vectors) => Request::FetchSketched { id, vectors, checkpoints },
                None => {
                    Request::Fetch { id, above: vectors.above.clone(), dropped: vectors.dropped.clone(), checkpoints }
                }
            };
            let is_sketched = matches!(request, Request::FetchSketched { .. });
            match self.request(peer, &self.encode(request)?, self.silence_max(peer)).await? {
                Answer::FirstPage { mut page, changes, has_rest } => {
                    let FetchVectors { above, dropped } = vectors.with_changes(&changes);
                    if let Some(start) = &mut page.start {
                        start.dropped.writes = dropped;
                    }
                    return Ok(FirstPage { page, vector: above, has_rest });
                }
                Answer::SketchTooSmall if is_sketched => {}
                Answer::Behind => return Err(FetchError::Behind),
                _ => return Err(FetchError::Invalid),
            }
        }
    }

    /// Requests the page that starts at this write. If the connection is lost, repeats the request for a while.
    pub(super) async fn request_next_page(
        &self,
        peer: PeerId,
        id: u64,
        from: WritePosition,
    ) -> Result<Page, FetchError> {
        let silence_max = self.silence_max(peer);
        let (payload, began) = (self.encode(Request::Continue { id, from })?, Instant::now());
        loop {
            match self.request(peer, &payload, silence_max).await {
                Err(FetchError::Network(RequestError::NotConnected | RequestError::ConnectionLost))
                    if began.elapsed() < RETRY_TIME =>
                {
                    time::sleep(RETRY_INTERVAL).await;
                }
                Ok(Answer::Page(page)) => return Ok(page),
                Ok(Answer::Expired) => return Err(FetchError::Expired),
                Ok(_) => return Err(FetchError::Invalid),
                Err(error) => return Err(error),
            }
        }
    }

    /// A client often vanishes, and this node fetches from one peer at a time.
    fn silence_max(&self, peer: PeerId) -> Duration {
        if self.peers.is_client(peer) { self.round_trips.patience(peer) } else { SILENCE_MAX }
    }
}
