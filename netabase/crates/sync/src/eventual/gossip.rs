//! Decides when a node of a private network compares its writes with a peer, and when it fetches.
//!
//! ```text
//! the vector has grown ── Compare ─▶ each peer that may lack a write (`announcements.rs`)
//!
//! a new connection, or the end of a rest ──┐
//! a gap, or a `Compare` that differs ──────┴─▶ Agenda ─▶ one visit per peer: compares, and fetches
//! ```
//! Invariants:
//! - Visits run in parallel. A peer gets the session only after it has answered, so an absent one delays no other.
//! - There is one session at a time. One short fetch can overtake it (`overtaking.rs`).
//! - Only new writes end a rest, and a `Compare` causes no other one. So two nodes that cannot become equal still rest.

mod agenda;
mod announcements;
mod overtaking;

use std::cell::Cell;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::OptionFuture;
use futures::stream::FuturesUnordered;
use libp2p::PeerId;
use tokio::sync::{Mutex as AsyncMutex, Notify, mpsc};

use self::agenda::{Agenda, Need};
use self::announcements::Announcements;
use super::exchange::ExchangeParts;
use super::fetch_error::FetchError;
use super::fetcher::{FETCH_INTERVAL, FORMS_INTERVAL, Fetched};
use super::full_copy::rest_after;
use super::store::ExchangedRecords;
use crate::entropy;
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// How long a visit waits for the session before it tries to do without.
const OVERTAKE_AFTER: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(super) struct Gossip {
    agenda: Mutex<Agenda>,
    agenda_has_changed: Notify,
    pub(super) announcements: Announcements,
}

impl Gossip {
    fn plan(&self, peer: PeerId, need: Need) {
        lock(&self.agenda).add(peer, need);
        self.agenda_has_changed.notify_one();
    }
}

/// What the visits share. Both locks are fair.
struct Turns {
    session: AsyncMutex<()>,
    overtaking: AsyncMutex<()>,
    forms_due: Cell<Instant>,
}

impl ExchangedRecords {
    /// Lets a node of a private network compare its writes with this peer at once.
    pub fn on_connected(&self, peer: PeerId) {
        if let Some(gossip) = &self.peers.gossip {
            lock(&gossip.agenda).on_connected(peer);
            gossip.agenda_has_changed.notify_one();
        }
    }
}

impl ExchangeParts {
    /// Keeps this node equal to its peers. `gaps` has those with writes that this node lacks.
    pub(super) async fn gossip(&self, gossip: &Gossip, gaps: mpsc::Receiver<PeerId>) {
        let changed_at = Cell::new(Instant::now());
        futures::future::join4(
            self.visit_peers(gossip, gaps),
            self.announce(gossip, &changed_at),
            self.follow_announcements(gossip),
            self.compare_in_turn(gossip, &changed_at),
        )
        .await;
    }

    /// Compares with one peer after each rest, in case an announcement was lost.
    async fn compare_in_turn(&self, gossip: &Gossip, changed_at: &Cell<Instant>) {
        // Otherwise nodes that start together would all ask the same peer.
        let mut turn = usize::from(u16::from_be_bytes(entropy::bytes()));
        let mut compared_at = Instant::now();
        loop {
            time::sleep(FETCH_INTERVAL).await;
            let peers = self.peers.connected(&self.network);
            // A node answers as many comparisons as it sends. With twice the rest, it has the traffic of a device.
            let rest = 2 * rest_after(compared_at.saturating_duration_since(changed_at.get()));
            if compared_at.elapsed() >= rest && !peers.is_empty() {
                turn = (turn + 1) % peers.len();
                compared_at = Instant::now();
                gossip.plan(peers[turn], Need::Compare);
            }
        }
    }

    async fn visit_peers(&self, gossip: &Gossip, mut gaps: mpsc::Receiver<PeerId>) {
        let turns = &Turns {
            session: AsyncMutex::new(()),
            overtaking: AsyncMutex::new(()),
            forms_due: Cell::new(Instant::now()),
        };
        let mut visits = FuturesUnordered::new();
        let mut reported_at = None;
        loop {
            let now = Instant::now();
            lock(&gossip.agenda).retain(|peer| self.network.is_connected(peer));
            let due = lock(&gossip.agenda).take_due(now);
            for (peer, need) in due {
                visits.push(async move { (peer, now, self.visit(peer, need, turns).await) });
            }

            let next_due = lock(&gossip.agenda).next_due();
            tokio::select! {
                biased;
                Some((peer, began, fetched)) = visits.next() => {
                    lock(&gossip.agenda).on_visited(peer, &fetched, Instant::now());
                    self.report_fetch(peer, began, &fetched, &mut reported_at);
                }
                Some(peer) = gaps.recv() => lock(&gossip.agenda).add(peer, Need::Fetch),
                () = gossip.agenda_has_changed.notified() => {}
                Some(()) = OptionFuture::from(next_due.map(time::sleep_until)) => {}
            }
        }
    }

    async fn visit(&self, peer: PeerId, need: Need, turns: &Turns) -> Result<Fetched, FetchError> {
        if !self.needs_fetch(peer, need != Need::Compare).await? {
            let needs_forms = self.may_lack_forms.load(Ordering::Relaxed) || turns.forms_due.get() <= Instant::now();
            if needs_forms && let Ok(_session) = time::timeout(OVERTAKE_AFTER, turns.session.lock()).await {
                self.update_forms(peer, turns).await?;
            }
            return Ok(Fetched::All);
        }

        let may_overtake = async {
            time::sleep(OVERTAKE_AFTER).await;
            turns.overtaking.lock().await
        };
        let _session = tokio::select! {
            biased;
            session = turns.session.lock() => session,
            overtaking = may_overtake, if need != Need::Continue => {
                if self.overtake(peer).await? {
                    return Ok(Fetched::All);
                }
                drop(overtaking);
                turns.session.lock().await
            }
        };
        self.update_forms(peer, turns).await?;
        self.fetch_in_session(peer, || self.network.connected_peers().len() > 1).await
    }

    /// The caller must have the session, since a fetch changes which rows lack a form.
    async fn update_forms(&self, peer: PeerId, turns: &Turns) -> Result<(), FetchError> {
        if turns.forms_due.get() <= Instant::now() && self.check_forms_at(peer).await {
            turns.forms_due.set(Instant::now() + FORMS_INTERVAL);
        }
        self.fetch_missing_forms(peer).await
    }
}
