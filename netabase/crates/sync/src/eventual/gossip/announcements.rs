//! Tells resting peers about new writes, also about those that this node has received.
//!
//! An announcement is an ordinary comparison. Its receiver fetches if the vectors differ.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use libp2p::PeerId;
use tokio::sync::Notify;

use super::Gossip;
use super::agenda::Need;
use crate::eventual::exchange::ExchangeParts;
use crate::eventual::local_copy::load_vector;
use crate::eventual::row::{Vector, VectorHash};
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// The sender and the receiver of an announcement each wait this long. The writes may be in a push, which costs less than a fetch.
const PUSH_WAIT: Duration = Duration::from_millis(50);
/// The pause between two announcements to all peers. These compare by themselves meanwhile, since the first one has ended their rest.
const PAUSE_PER_PEER: Duration = Duration::from_millis(500);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// The last comparison of each peer that has not been checked.
#[derive(Debug, Default)]
pub(in crate::eventual) struct Announcements {
    unchecked: Mutex<BTreeMap<PeerId, Announcement>>,
    has_arrived: Notify,
}

#[derive(Debug)]
struct Announcement {
    /// Of the sender's vector without the writers in `pushing`.
    hash: VectorHash,
    pushing: Vector,
}

impl Announcements {
    pub(in crate::eventual) fn add(&self, peer: PeerId, hash: VectorHash, pushing: Vector) {
        lock(&self.unchecked).insert(peer, Announcement { hash, pushing });
        self.has_arrived.notify_one();
    }
}

impl ExchangeParts {
    /// Announces each change of the vector, and stores its time in `changed_at`.
    pub(super) async fn announce(&self, gossip: &Gossip, changed_at: &Cell<Instant>) {
        let mut rounds = self.records.durable_rounds();
        let mut unanswered = FuturesUnordered::new();
        let mut announced = self.durable_vector().unwrap_or_default();
        let mut was_partial = false;
        let mut pause = Duration::ZERO;
        loop {
            let is_due = async {
                time::sleep(pause).await;
                let is_open = was_partial || rounds.changed().await.is_ok();
                time::sleep(PUSH_WAIT).await;
                is_open
            };
            let take_answers = async {
                while unanswered.next().await.is_some() {}
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                is_open = is_due => if !is_open { return },
                () = take_answers => {}
            }

            let Some(vector) = self.durable_vector() else { continue };
            if vector != announced {
                changed_at.set(Instant::now());
            } else if !was_partial {
                pause = Duration::ZERO;
                continue;
            }

            // A receiver ignores the writers that push to it. So only a repetition shows that their last push was lost.
            was_partial = !self.pushing.is_empty(Instant::now());
            let mut receivers = 0_u32;
            for (peer, missing) in self.peers.missing(&vector, &self.network).iter() {
                if *missing != Some(0) && self.network.is_connected(*peer) {
                    unanswered.push(self.announce_to(gossip, *peer, vector.clone(), was_partial));
                    receivers += 1;
                }
            }
            pause = (PAUSE_PER_PEER * receivers).clamp(PAUSE_MIN, PAUSE_MAX);
            if vector == announced && !was_partial {
                // The repetition must not delay the next write.
                pause = Duration::ZERO;
            }
            announced = vector;
        }
    }

    async fn announce_to(&self, gossip: &Gossip, peer: PeerId, vector: Vector, is_partial: bool) {
        match self.are_same(peer, &vector).await {
            // After a change, the peer may have reported a greater number.
            Ok(true) if !is_partial && self.durable_vector().as_ref() == Some(&vector) => {
                self.peers.note_received(peer, vector.count());
            }
            Ok(_) => {}
            // The agenda repeats a comparison until the peer answers.
            Err(_) => gossip.plan(peer, Need::Compare),
        }
    }

    /// Plans a fetch from each peer that has announced other writes than this node has.
    pub(super) async fn follow_announcements(&self, gossip: &Gossip) {
        loop {
            gossip.announcements.has_arrived.notified().await;
            let unchecked = std::mem::take(&mut *lock(&gossip.announcements.unchecked));
            time::sleep(PUSH_WAIT).await;

            let Some(own) = self.durable_vector() else { continue };
            for (peer, Announcement { hash, pushing }) in unchecked {
                let pushed_here = self.pushing.part_of(&pushing, Instant::now());
                if own.without(&pushing).hash() != hash || !own.covers_all(&pushing.without(&pushed_here)) {
                    gossip.plan(peer, Need::Fetch);
                }
            }
        }
    }

    fn durable_vector(&self) -> Option<Vector> {
        load_vector(&self.records.durable_view()).inspect_err(|error| self.records.on_read_error(error)).ok()
    }
}
