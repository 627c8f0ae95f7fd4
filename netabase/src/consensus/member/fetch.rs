//! Catch-up from the logs of peers: a node that misses chosen rounds asks a peer for them, one page of rows at a time.
//!
//! Invariants:
//! - Rows are applied in order. If a Paxos instance runs, it applies them, because nothing is installed into an
//!   instance that has voted (D8).
//! - If no peer has the rows any more, this node fetches a snapshot instead (`receive`, `install`).
//! - Only one fetch runs at a time.
//! - A peer that has no rows, or lies about its progress, causes only a pause. Once every peer was asked, its claim is
//!   dropped.
//! - A removed node gets no rows, and so may never apply its removal. It stops when a peer reports that, unless another one has
//!   claimed a later round, which may have admitted it again.
//!
//! A row that a voter calls chosen is trusted (SAFETY.md).

use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;
use tokio::sync::oneshot;

use super::disk::copy_error;
use super::peers::Peers;
use super::report::{FetchResult, Report, Reporter};
use super::wire::FETCH_BYTES_MAX;
use crate::command::Entry;
use crate::consensus::acceptor::Acceptor;
use crate::consensus::context::EpochContext;
use crate::consensus::id::Round;
use crate::consensus::message::{Accepted, Envelope, SyncAnswer, SyncRequest};
use crate::consensus::replica::ReplicaFailed;
use crate::error::Result;
use crate::network::Channel;
use crate::tasks::time::Instant;

/// Delay before a missing round is requested: commits usually arrive without a request.
const MISSING_ROUND_DELAY: Duration = Duration::from_millis(20);
/// Pause after a peer had no new rows.
const PAUSE: Duration = Duration::from_millis(100);
/// Maximum delay of a campaign that waits for missing rows.
const CAMPAIGN_DELAY_MAX: Duration = Duration::from_millis(300);
/// The silence after which another peer is asked. The peer may just have been cut off from the network, while all others have the rows.
const SILENCE_MAX: Duration = Duration::from_millis(300);
/// How long a peer that answers probes may take to read a page.
const READ_TIME_MAX: Duration = Duration::from_secs(5);
/// Maximum time to wait until the rows of a page are applied.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The state of catch-up.
#[derive(Debug)]
pub(super) struct Fetch {
    is_running: bool,
    /// The peer that is being asked. Dropping the sender cancels the request.
    asking: Option<(PeerId, oneshot::Sender<()>)>,
    /// The last peer, if it did not answer.
    unresponsive: Option<PeerId>,
    due: Option<Instant>,
    /// The last applied round at the time of the last progress check.
    applied_round: Round,
    /// Selects the peer to ask next.
    next_peer: usize,
    /// Requests without new rows since the last progress. If there were any, a campaign does not wait for rows.
    failed_requests: usize,
    /// Answers without rows since the last progress. When every peer has given one, claims of decided rounds are
    /// dropped.
    empty_answers: usize,
    /// When the campaign began to wait for missing rows; `None` if none waits.
    campaign_waits_since: Option<Instant>,
    /// The peers that had no rows since the last progress, and the last of them that had pruned the missing rows.
    asked: Vec<PeerId>,
    compacted: Option<PeerId>,
    reporter: Reporter,
}

/// What the consensus task does after a request for rows.
pub(super) enum AfterFetch {
    /// Nothing: the request was outdated or cancelled.
    Ignore,
    /// Fetch a snapshot, first from this peer, which has pruned the rows. The row fetch counts as running until
    /// [`Fetch::end`], so that no other one starts.
    FetchSnapshot(PeerId),
    /// Continue a campaign that waited for the rows.
    ResumeCampaign,
    /// The peer serves no rows, since this node is a removed member as of that round.
    Removed { as_of: Round },
}

/// A peer's answer.
enum Page {
    Rows(Vec<Accepted>),
    Compacted,
    UnderWay,
    Removed { as_of: Round },
}

impl Fetch {
    pub(super) fn new(reporter: Reporter) -> Self {
        Fetch {
            is_running: false,
            asking: None,
            unresponsive: None,
            due: None,
            applied_round: 0,
            next_peer: 0,
            failed_requests: 0,
            empty_answers: 0,
            campaign_waits_since: None,
            asked: Vec::new(),
            compacted: None,
            reporter,
        }
    }

    /// Discards all state, which cancels the request in flight.
    pub(super) fn enter_epoch(&mut self) {
        *self = Fetch::new(self.reporter.clone());
    }

    pub(super) fn is_running(&self) -> bool {
        self.is_running
    }

    /// The time of the next request, if nothing changes before.
    pub(super) fn due(&self) -> Option<Instant> {
        self.due.filter(|_| !self.is_running)
    }

    /// Called when a round was applied, or when a decided round became known.
    pub(super) fn on_progress(&mut self, now: Instant, context: &EpochContext) {
        let (applied, decided) = (context.replica.applied(), context.fetch_target());
        if applied >= decided {
            self.due = None;
            self.failed_requests = 0;
        } else if self.due.is_none() || applied > self.applied_round {
            self.due = Some(now + MISSING_ROUND_DELAY);
        }
        self.applied_round = applied;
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

    pub(super) fn asked_peer(&self) -> Option<PeerId> {
        self.asking.as_ref().map(|(peer, _)| *peer)
    }

    /// Cancels a request to any other peer, unless its page is arriving. The new leader has every decided row, and the other peer may
    /// be the old leader, cut off from the network.
    pub(super) fn on_new_leader(&mut self, leader: PeerId, moved_at: impl Fn(PeerId) -> Option<Instant>) {
        self.asking.take_if(|(peer, _)| *peer != leader && moved_at(*peer).is_none_or(|at| at.elapsed() > PAUSE));
    }

    /// Discards what the requests without rows have shown.
    fn reset_failures(&mut self) {
        (self.failed_requests, self.empty_answers, self.campaign_waits_since) = (0, 0, None);
        self.asked.clear();
        self.compacted = None;
    }

    /// Whether a campaign should wait for missing rows. It does not if the last request brought none.
    pub(super) fn delays_campaign(&mut self, now: Instant, context: &EpochContext) -> bool {
        if context.replica.applied() >= context.fetch_target() || self.failed_requests > 0 {
            return false;
        }
        now.saturating_duration_since(*self.campaign_waits_since.get_or_insert(now)) < CAMPAIGN_DELAY_MAX
    }

    pub(super) fn on_campaign_over(&mut self) {
        self.campaign_waits_since = None;
    }

    /// Ends the fetch of a snapshot, and schedules the next request for rows.
    pub(super) fn end(&mut self, next: Instant) {
        self.is_running = false;
        self.due = Some(next);
        self.reset_failures();
    }

    /// Delays the next request.
    pub(super) fn pause(&mut self, now: Instant) {
        self.due = Some(now + PAUSE);
    }

    /// Asks a peer for the rows after the last applied round. If there is an `acceptor`, its instance applies them.
    pub(super) fn start(
        &mut self,
        now: Instant,
        context: &Arc<EpochContext>,
        peers: &Peers,
        leader: Option<PeerId>,
        acceptor: Option<Arc<Acceptor>>,
    ) {
        let leader = leader.filter(|leader| *leader != context.config.me);
        let Some(peer) = self.select_peer(leader, peers.available(context)) else {
            self.failed_requests += 1;
            return self.pause(now);
        };
        self.is_running = true;
        let (asking, cancelled) = oneshot::channel();
        self.asking = Some((peer, asking));
        let context = Arc::clone(context);
        self.reporter.spawn(async move {
            let page = tokio::select! {
                biased;
                page = ask(&context, peer) => page,
                _ = cancelled => None,
            };
            let is_under_way = matches!(page, Some(Page::UnderWay));
            let removed_as_of = if let Some(Page::Removed { as_of }) = page { Some(as_of) } else { None };
            let (answered, compacted) = (page.is_some(), matches!(page, Some(Page::Compacted)));
            let rows = if let Some(Page::Rows(rows)) = page { rows } else { Vec::new() };
            let applied_rows = apply(&context, acceptor.as_deref(), rows).await;
            Report::Fetched(FetchResult {
                epoch: context.config.epoch,
                peer,
                applied_rows,
                answered,
                compacted,
                is_under_way,
                removed_as_of,
            })
        });
    }

    /// Selects the leader, or else the greeted peers in turn. A peer that did not answer the last request is skipped if
    /// there are others.
    fn select_peer(&mut self, leader: Option<PeerId>, mut peers: Vec<PeerId>) -> Option<PeerId> {
        if leader.is_some_and(|leader| peers.contains(&leader)) && self.failed_requests == 0 {
            return leader;
        }
        if peers.len() > 1 {
            peers.retain(|peer| Some(*peer) != self.unresponsive);
        }
        self.next_peer = self.next_peer.wrapping_add(1);
        (!peers.is_empty()).then(|| peers[self.next_peer % peers.len()])
    }

    pub(super) fn on_fetched(
        &mut self,
        now: Instant,
        context: &EpochContext,
        peers: &Peers,
        fetched: FetchResult,
    ) -> Result<AfterFetch> {
        let rows = fetched.applied_rows.map_err(|failed| copy_error(&failed.0))?;
        // The request was made in an earlier epoch, so it is not the current one.
        if fetched.epoch != context.config.epoch {
            return Ok(AfterFetch::Ignore);
        }
        if self.asking.take().is_none() && rows == 0 {
            // A new leader cancelled the request: ask that leader immediately.
            (self.is_running, self.due) = (false, Some(now));
            return Ok(AfterFetch::Ignore);
        }
        if fetched.is_under_way {
            self.is_running = false;
            self.failed_requests = 0;
            self.due = (context.replica.applied() < context.fetch_target()).then(|| now + PAUSE);
            return Ok(AfterFetch::ResumeCampaign);
        }
        self.unresponsive = Some(fetched.peer).filter(|_| !fetched.answered);
        if rows == 0
            && let Some(peer) = self.pruned_everywhere(fetched.peer, fetched.compacted, &peers.available(context))
        {
            return Ok(AfterFetch::FetchSnapshot(peer));
        }
        self.is_running = false;
        if rows > 0 {
            self.reset_failures();
        } else {
            self.failed_requests += 1;
            self.empty_answers += usize::from(fetched.answered && !fetched.compacted);
            if self.empty_answers > peers.greeted_count() {
                // No peer has the claimed rounds. If they exist, a peer will mention them again.
                context.forget_claims();
                self.empty_answers = 0;
            }
        }
        self.applied_round = context.replica.applied();
        // A page with rows may not have been the last one: ask for the next one immediately.
        self.due = (self.applied_round < context.fetch_target()).then(|| if rows > 0 { now } else { now + PAUSE });
        Ok(match fetched.removed_as_of {
            Some(as_of) => AfterFetch::Removed { as_of },
            None => AfterFetch::ResumeCampaign,
        })
    }
}

/// Asks `peer` for a page of chosen rows that begins with the first missing round and has no gap.
async fn ask(context: &EpochContext, peer: PeerId) -> Option<Page> {
    let from = context.replica.applied() + 1;
    let target = context.fetch_target();
    let payload = context.envelope(SyncRequest::Rows { from, bytes_max: FETCH_BYTES_MAX }).encode().ok()?;
    let answer =
        context.network.request_while_answering(peer, Channel::Sync, payload, SILENCE_MAX, READ_TIME_MAX).await.ok()?;
    // The answer may be of a later epoch: these rows lead this node there.
    let envelope = Envelope::<SyncAnswer>::decode(&answer).ok()?;
    let envelope = Some(envelope).filter(|envelope| envelope.cluster == context.config.cluster)?;
    let (rows, through) = match envelope.body {
        SyncAnswer::Rows { rows, through } => (rows, through),
        SyncAnswer::Compacted { through } => {
            context.note_claim(through);
            return Some(Page::Compacted);
        }
        SyncAnswer::UnderWay => return Some(Page::UnderWay),
        SyncAnswer::Removed { as_of } if as_of >= target && !context.has_left(&peer) => {
            return Some(Page::Removed { as_of });
        }
        SyncAnswer::Removed { .. } => return Some(Page::Rows(Vec::new())),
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
    rows: Vec<Accepted>,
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

    /// Writes waited until the request to the old leader, which was cut off, had timed out.
    #[test]
    fn a_new_leader_cancels_a_request_to_another_peer() {
        let (leader, other) = (PeerId::random(), PeerId::random());
        let (asking, mut cancelled) = oneshot::channel();
        let mut fetch = Fetch { asking: Some((leader, asking)), ..Fetch::new(Reporter::channel().0) };
        fetch.on_new_leader(leader, |_| None);
        assert_eq!(cancelled.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        fetch.on_new_leader(other, |_| None);
        assert_eq!(cancelled.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
