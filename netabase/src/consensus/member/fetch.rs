//! Catch-up from the logs of peers: a node that misses chosen rounds asks a peer for them, one page of rows at a time.
//!
//! Invariants:
//! - Rows are applied in order. If a Paxos instance runs, it applies them, because nothing is installed into an
//!   instance that has voted (D8).
//! - If no peer has the rows any more, this node fetches a snapshot instead (`receive`, `install`).
//! - Only one fetch runs at a time.
//! - A peer that has no rows, or lies about its progress, causes only a pause. Once every peer was asked, its claim is
//!   dropped.
//!
//! A row that a voter calls chosen is trusted (SAFETY.md).

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use tokio::sync::oneshot;

use super::ConsensusTask;
use super::answer::SYNC_BYTES_MAX;
use super::report::Report;
use super::room::logged;
use crate::command::Entry;
use crate::consensus::acceptor::Acceptor;
use crate::consensus::context::EpochContext;
use crate::consensus::id::{Epoch, Round};
use crate::consensus::leadership::LeadershipRole;
use crate::consensus::log::Log;
use crate::consensus::message::{AcceptedRow, Envelope, SyncAnswer, SyncRequest};
use crate::consensus::replica::ReplicaFailed;
use crate::error::Result;
use crate::network::Channel;
use crate::tasks;
use crate::tasks::time::Instant;

/// Delay before a missing round is requested: commits usually arrive without a request.
const MISSING_ROUND_DELAY: Duration = Duration::from_millis(20);
/// Pause after a peer had no new rows.
const PAUSE: Duration = Duration::from_millis(100);
/// Maximum delay of a campaign that waits for missing rows.
const CAMPAIGN_DELAY_MAX: Duration = Duration::from_millis(300);
/// Minimum number of rounds to prune from the log at once.
const PRUNE_STEP: Round = 1_024;
/// Bounds of the timeout for a page, after which another peer is asked. The peer may just have been cut off from the
/// network, while all others have the rows.
const PAGE_TIMEOUT_MIN: Duration = Duration::from_millis(300);
const PAGE_TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// Maximum time to wait until the rows of a page are applied.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of catch-up.
#[derive(Debug)]
pub(super) struct Fetch {
    running: bool,
    /// Timeout of the next page, derived from the duration of the last ones.
    page_timeout: Duration,
    /// The peer that is being asked. Dropping the sender cancels the request.
    asking: Option<(PeerId, oneshot::Sender<()>)>,
    /// The last peer, if it did not answer.
    unresponsive: Option<PeerId>,
    due: Option<Instant>,
    /// The last applied round at the time of the last progress check.
    seen: Round,
    /// Selects the peer to ask next.
    next_peer: usize,
    /// Requests without new rows since the last progress. If there were any, a campaign does not wait for rows.
    failed_requests: usize,
    /// Answers without rows since the last progress. When every peer has given one, claims of decided rounds are
    /// dropped.
    empty: usize,
    /// When the campaign began to wait for missing rows; `None` if none waits.
    campaign: Option<Instant>,
    /// The peers that had no rows since the last progress, and the last of them that had pruned the missing rows.
    asked: Vec<PeerId>,
    compacted: Option<PeerId>,
}

impl Default for Fetch {
    fn default() -> Self {
        Fetch {
            running: false,
            page_timeout: PAGE_TIMEOUT_MIN,
            asking: None,
            unresponsive: None,
            due: None,
            seen: 0,
            next_peer: 0,
            failed_requests: 0,
            empty: 0,
            campaign: None,
            asked: Vec::new(),
            compacted: None,
        }
    }
}

/// The result of asking one peer for rows.
#[derive(Debug)]
pub(crate) struct FetchResult {
    epoch: Epoch,
    peer: PeerId,
    took: Duration,
    /// The number of applied rows.
    applied: Result<usize, ReplicaFailed>,
    /// Whether the peer answered.
    answered: bool,
    /// Whether the peer has pruned the rows.
    compacted: bool,
}

/// A peer's answer.
enum Page {
    Rows(Vec<AcceptedRow>),
    Compacted,
}

impl Fetch {
    /// The time of the next request, if nothing changes before.
    pub(super) fn due(&self) -> Option<Instant> {
        self.due.filter(|_| !self.running)
    }

    /// Called when a round was applied, or when a decided round became known.
    pub(super) fn on_progress(&mut self, applied: Round, decided: Round, now: Instant) {
        if applied >= decided {
            self.due = None;
            self.failed_requests = 0;
        } else if self.due.is_none() || applied > self.seen {
            self.due = Some(now + MISSING_ROUND_DELAY);
        }
        self.seen = applied;
    }

    /// Records that this peer had no rows. Returns a peer that has pruned them, once every peer was asked.
    fn pruned_everywhere(&mut self, peer: PeerId, compacted: bool, peers: &[PeerId]) -> Option<PeerId> {
        if !self.asked.contains(&peer) {
            self.asked.push(peer);
        }
        if compacted {
            self.compacted = Some(peer);
        }
        self.compacted.filter(|_| peers.iter().all(|peer| self.asked.contains(peer)))
    }

    /// Adapts the page timeout: it grows on slow links and after timeouts, and shrinks after fast answers.
    fn on_page(&mut self, took: Duration, came: bool) {
        let page_timeout = if came { 4 * took } else { 2 * self.page_timeout };
        self.page_timeout = page_timeout.clamp(PAGE_TIMEOUT_MIN, PAGE_TIMEOUT_MAX);
    }

    /// Cancels a request to any other peer: the new leader has every decided row, and the other peer may be the old
    /// leader, cut off from the network.
    pub(super) fn on_new_leader(&mut self, leader: PeerId) {
        self.asking.take_if(|(peer, _)| *peer != leader);
    }

    fn on_rows(&mut self) {
        self.asked.clear();
        self.compacted = None;
    }

    /// Whether a campaign should wait for missing rows. It does not if the last request brought none.
    pub(super) fn delays_campaign(&mut self, applied: Round, decided: Round, now: Instant) -> bool {
        if applied >= decided || self.failed_requests > 0 {
            return false;
        }
        now.saturating_duration_since(*self.campaign.get_or_insert(now)) < CAMPAIGN_DELAY_MAX
    }

    pub(super) fn on_campaign_over(&mut self) {
        self.campaign = None;
    }

    /// Ends the fetch of a snapshot, and schedules the next request for rows.
    pub(super) fn end(&mut self, next: Instant) {
        self.running = false;
        self.due = Some(next);
        (self.failed_requests, self.empty, self.campaign) = (0, 0, None);
        self.on_rows();
    }
}

impl ConsensusTask {
    pub(super) fn start_fetch_if_due(&mut self, now: Instant) {
        if self.fetch.due().is_some_and(|due| due <= now) {
            self.start_fetch(now);
        }
    }

    /// Asks a peer for the rows after the last applied round.
    pub(super) fn start_fetch(&mut self, now: Instant) {
        if self.fetch.running || self.awaits_snapshot() {
            return;
        }
        if self.integrity.is_rebuilding() {
            return self.fetch_rebuild_snapshot();
        }
        // Only the Paxos instance may apply a voter's rows. A fetch that began without one could still be applying rows
        // when the instance starts.
        if self.room.is_full() || self.is_store_lagging() || (self.votes && self.instance.is_none()) {
            self.fetch.due = Some(now + PAUSE);
            return;
        }
        let Some(peer) = self.select_peer(now) else {
            self.fetch.failed_requests += 1;
            self.fetch.due = Some(now + PAUSE);
            return;
        };
        self.fetch.running = true;
        let (asking, given_up) = oneshot::channel();
        self.fetch.asking = Some((peer, asking));
        let context = Arc::clone(&self.context);
        let acceptor = self.instance.as_ref().map(|instance| Arc::clone(&instance.acceptor));
        let (reports, page_timeout) = (self.reports.clone(), self.fetch.page_timeout);
        tasks::spawn_local(async move {
            let page = tokio::select! {
                biased;
                page = ask(&context, peer, page_timeout) => page,
                _ = given_up => None,
            };
            let took = now.elapsed();
            let (answered, compacted) = (page.is_some(), matches!(page, Some(Page::Compacted)));
            let rows = if let Some(Page::Rows(rows)) = page { rows } else { Vec::new() };
            let applied = apply(&context, acceptor.as_deref(), rows).await;
            let _ = reports
                .send(Report::FetchResult(FetchResult {
                    epoch: context.config.epoch,
                    peer,
                    took,
                    applied,
                    answered,
                    compacted,
                }))
                .await;
        });
    }

    /// Selects the leader, or else the greeted peers in turn. A peer that did not answer the last request is skipped if
    /// there are others.
    fn select_peer(&mut self, now: Instant) -> Option<PeerId> {
        let greeted = |peer: &PeerId| self.handshakes.has_greeted(peer) && self.context.network.is_connected(*peer);
        let leader = self.leadership.leader(now).filter(|leader| *leader != self.context.config.me);
        if let Some(leader) = leader.filter(greeted)
            && self.fetch.failed_requests == 0
        {
            return Some(leader);
        }
        let mut peers = self.peers_to_ask();
        if peers.len() > 1 {
            peers.retain(|peer| Some(*peer) != self.fetch.unresponsive);
        }
        self.fetch.next_peer = self.fetch.next_peer.wrapping_add(1);
        (!peers.is_empty()).then(|| peers[self.fetch.next_peer % peers.len()])
    }

    /// The peers that are connected and have completed a greeting.
    pub(super) fn peers_to_ask(&self) -> Vec<PeerId> {
        let connected = |peer: &PeerId| self.context.network.is_connected(*peer);
        let mut peers: Vec<PeerId> = self.handshakes.all().copied().filter(connected).collect();
        peers.sort_unstable();
        peers
    }

    pub(super) fn on_fetched(&mut self, now: Instant, fetched: FetchResult) -> Result<()> {
        let rows = fetched.applied.map_err(|failed| super::restart::error_of(super::InstanceError::Failed(failed)))?;
        // The request was made in an earlier epoch, so it is not the current one.
        if fetched.epoch != self.context.config.epoch {
            return Ok(());
        }
        if self.fetch.asking.take().is_none() && rows == 0 {
            // A new leader cancelled the request: ask that leader immediately.
            (self.fetch.running, self.fetch.due) = (false, Some(now));
            return Ok(());
        }
        self.fetch.on_page(fetched.took, fetched.answered);
        self.fetch.unresponsive = Some(fetched.peer).filter(|_| !fetched.answered);
        let peers = self.peers_to_ask();
        if rows == 0
            && let Some(peer) = self.fetch.pruned_everywhere(fetched.peer, fetched.compacted, &peers)
        {
            self.fetch_snapshot(peer);
            return Ok(());
        }
        self.fetch.running = false;
        self.fetch.due = None;
        if rows > 0 {
            self.fetch.on_rows();
            self.fetch.failed_requests = 0;
            self.fetch.empty = 0;
            self.fetch.campaign = None;
            // The page may not have been the last one: ask for the next one immediately.
            if self.context.replica.applied() < self.context.fetch_target() {
                self.fetch.due = Some(now);
            }
        } else {
            self.fetch.failed_requests += 1;
            self.fetch.empty += usize::from(fetched.answered && !fetched.compacted);
            if self.fetch.empty > self.handshakes.all().count() {
                // No peer has the claimed rounds. If they exist, a peer will mention them again.
                self.context.forget_claims();
                self.fetch.empty = 0;
            }
            if self.context.replica.applied() < self.context.fetch_target() {
                self.fetch.due = Some(now + PAUSE);
            }
        }
        self.fetch.seen = self.context.replica.applied();
        if self.leadership.role() == LeadershipRole::Candidate {
            self.start_election(now);
        }
        Ok(())
    }

    /// Whether so many applied rows wait for the store that this node takes no new commands and fetches no rows. Rounds are
    /// applied faster than they can be written at random keys, so memory would grow without bound.
    pub(super) fn is_store_lagging(&self) -> bool {
        self.context.replica.machine().overlay_bytes() >= self.context.config.write_buffer_bytes / 2 * 3
    }

    /// A small write buffer may fill several times between two runs of the housekeeping.
    pub(super) fn flush_if_full(&mut self) {
        if self.context.replica.machine().overlay_bytes() >= self.context.config.write_buffer_bytes {
            self.flush();
        }
    }

    /// Flushes the store in the background. The log must sync the chosen rows first (D10).
    pub(super) fn flush(&mut self) {
        if self.flushing.is_some() || self.is_installing() {
            return;
        }
        let bytes = self.context.replica.machine().overlay_bytes();
        let is_log_full = self.context.log.round_to_prune(self.log_bytes_max) > self.durable_round();
        if !self.flush_schedule.take_due(Instant::now(), bytes, is_log_full || self.context.replica.is_flush_awaited())
        {
            return;
        }
        let Some(flush) = self.context.replica.machine().begin_flush() else { return };
        let (replica, leaving) = (Arc::clone(&self.context.replica), Arc::clone(&self.leaving));
        let reports = self.reports.clone();
        self.flushing = Some(tasks::spawn_local(async move {
            let durable = logged(|| replica.log(), &leaving, Log::barrier).await;
            let _timer = replica.flushes.start();
            let done = if durable { tasks::spawn_blocking(move || flush.run()).await.ok() } else { None };
            let _ = reports.send(Report::Flushed).await;
            done
        }));
    }

    /// Waits for the running flush and completes it.
    pub(super) async fn end_flush(&mut self) -> Result<()> {
        let Some(flushing) = self.flushing.take() else { return Ok(()) };
        let Some(Some(done)) = flushing.await else { return Ok(()) };
        let retired = self.context.replica.end_flush(done?)?;
        // Freeing the rows takes milliseconds, which would block this task.
        drop(tasks::spawn_blocking(move || drop(retired)));
        self.install_if_ready();
        Ok(())
    }

    /// Returns the last round that every member's store has synced, as far as this leader knows.
    pub(super) fn count_held(&self) -> Round {
        let others = self.holders().into_iter();
        let others = others.map(|peer| self.progress.get(&peer).map_or(0, |progress| progress.durable)).min();
        others.unwrap_or(Round::MAX).min(self.durable_round())
    }

    /// Measures the rows that the log contained before the start, on another thread.
    pub(super) fn measure_log(&self) {
        let log = self.context.log.clone();
        drop(tasks::spawn_blocking(move || {
            if let Err(error) = log.check_health() {
                tracing::warn!(%error, "cannot measure the consensus log");
            }
        }));
    }

    /// Prunes the log up to the round that every member's store has synced, or further if the log exceeds its size
    /// limit.
    ///
    /// Never prunes rows that this node's own store lacks (D10), nor those that a peer needs after fetching a snapshot.
    pub(super) fn prune(&mut self) {
        let too_much = self.context.log.round_to_prune(self.log_bytes_max);
        let needed = self.durable_round().min(self.snapshot_server.retained_after().unwrap_or(Round::MAX));
        let wanted = self.held.max(too_much).min(needed);
        // Small steps are not worth a write transaction. A few more rows in the log do no harm.
        if wanted < self.pruned + PRUNE_STEP && too_much <= self.pruned {
            return;
        }
        let through = self.context.log.prune_step(wanted);
        if through > self.pruned && self.context.log.prune(through).is_ok() {
            self.pruned = through;
        }
    }
}

/// Asks `peer` for a page of chosen rows that begins with the first missing round and has no gap.
async fn ask(context: &EpochContext, peer: PeerId, page_timeout: Duration) -> Option<Page> {
    let from = context.replica.applied() + 1;
    let payload = context.envelope(SyncRequest::Rows { from, bytes_max: SYNC_BYTES_MAX }).encode().ok()?;
    let answer = context.network.request(peer, Channel::Sync, payload, page_timeout).await.ok()?;
    // The answer may be of a later epoch: these rows lead this node there.
    let envelope = Envelope::<SyncAnswer>::decode(&answer).ok()?;
    let envelope = Some(envelope).filter(|envelope| envelope.cluster == context.config.cluster)?;
    let (rows, through) = match envelope.body {
        SyncAnswer::Rows { rows, through } => (rows, through),
        SyncAnswer::Compacted { through } => {
            context.note_claim(through);
            return Some(Page::Compacted);
        }
        _ => return None,
    };
    context.note_claim(through);
    let in_order =
        (from..).zip(&rows).all(|(round, row)| row.round == round && context.guard().entry(&row.entry).is_ok());
    in_order.then_some(Page::Rows(rows))
}

async fn apply(
    context: &EpochContext,
    acceptor: Option<&Acceptor>,
    rows: Vec<AcceptedRow>,
) -> Result<usize, ReplicaFailed> {
    let Some(last) = rows.last().map(|row| row.round) else { return Ok(0) };
    let before = context.replica.applied();
    for row in rows {
        match acceptor {
            Some(acceptor) => acceptor.learn(row).await,
            None => apply_directly(context, row.round, &row.entry)?,
        }
    }
    let mut follow = context.replica.follow();
    let _ = tokio::time::timeout(APPLY_TIMEOUT, follow.wait_for(|applied| *applied >= last)).await;
    Ok(usize::try_from(context.replica.applied() - before).unwrap_or(usize::MAX))
}

/// Applies a row on a node without a Paxos instance.
fn apply_directly(context: &EpochContext, round: Round, entry: &Entry) -> Result<(), ReplicaFailed> {
    if round != context.replica.applied() + 1 {
        return Ok(());
    }
    context.replica.apply_next(context.config.epoch, round, entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After the leader was cut off, a node kept waiting 5 s for a row from it, although a new leader existed after
    /// 300 ms.
    #[test]
    fn page_timeouts_follow_the_speed_of_answers() {
        let mut fetch = Fetch::default();
        let mut waited = Vec::new();
        for _ in 0..6 {
            waited.push(fetch.page_timeout.as_millis());
            fetch.on_page(fetch.page_timeout, false);
        }
        assert_eq!(waited, [300, 600, 1_200, 2_400, 4_800, 5_000]);
        fetch.on_page(Duration::from_millis(700), true);
        assert_eq!(fetch.page_timeout.as_millis(), 2_800);
        fetch.on_page(Duration::from_millis(1), true);
        assert_eq!(fetch.page_timeout, PAGE_TIMEOUT_MIN);
    }

    /// Writes waited until the request to the old leader, which was cut off, had timed out.
    #[test]
    fn a_new_leader_cancels_a_request_to_another_peer() {
        let (leader, other) = (PeerId::random(), PeerId::random());
        let (asking, mut given_up) = oneshot::channel();
        let mut fetch = Fetch { asking: Some((leader, asking)), ..Fetch::default() };
        fetch.on_new_leader(leader);
        assert_eq!(given_up.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        fetch.on_new_leader(other);
        assert_eq!(given_up.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
