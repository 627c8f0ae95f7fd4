//! Reports how far a long fetch has got.

use std::sync::Mutex;
use std::time::Duration;

use libp2p::PeerId;

use super::SyncEvent;
use super::row::Vector;
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// The least time between two reports, except for the last one of a fetch.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// How far this node or client has got with fetching eventually consistent records. Returned by
/// `Netabase::sync_progress`.
///
/// It counts writes, including those that later ones have replaced. So `done` may jump.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct SyncProgress {
    /// The node or client that sends the records.
    pub peer: PeerId,
    /// The writes that have arrived, also before an interruption or a restart. Equal to `total` only when the fetch is over.
    pub done: u64,
    /// The writes of the peer that were missing here. At least 1.
    pub total: u64,
    /// The approximate size of the records that have arrived, without those before a restart.
    pub bytes: u64,
}

impl SyncProgress {
    pub(super) fn into_event(self) -> SyncEvent {
        let SyncProgress { peer, done, total, bytes } = self;
        SyncEvent::SyncProgressed { peer, done, total, bytes }
    }
}

/// The last fetch that had several pages.
#[derive(Debug, Default)]
pub(super) struct Progress(Mutex<Option<LongFetch>>);

#[derive(Debug)]
struct LongFetch {
    progress: SyncProgress,
    /// The vector of the sender.
    goal: Vector,
    reported_at: Instant,
}

impl Progress {
    pub(super) fn get(&self) -> Option<SyncProgress> {
        lock(&self.0).as_ref().map(|fetch| fetch.progress)
    }

    /// Records a page that is not the last one. This node began with the vector `above`, and now has the rows in `arrived`.
    /// Returns the progress if it is time for a report.
    pub(super) fn on_page(
        &self,
        peer: PeerId,
        [above, arrived, goal]: [&Vector; 3],
        bytes: u64,
    ) -> Option<SyncProgress> {
        let (mut last, now) = (lock(&self.0), time::now());
        let earlier = last.take().filter(|fetch| fetch.progress.done < fetch.progress.total);
        let known = goal.count_common(above);
        let total = goal.count().saturating_sub(known).max(1);
        let done = goal.count_common(arrived).saturating_sub(known).min(total - 1);
        let bytes = bytes + earlier.as_ref().map_or(0, |fetch| fetch.progress.bytes);
        let reported_at = earlier.map(|fetch| fetch.reported_at).filter(|at| now - *at < REPORT_INTERVAL);
        let progress = SyncProgress { peer, done, total, bytes };
        *last = Some(LongFetch { progress, goal: goal.clone(), reported_at: reported_at.unwrap_or(now) });
        reported_at.is_none().then_some(progress)
    }

    /// Records the last page of any fetch, and the vector that this node adopts. Returns the progress if the long one is over.
    pub(super) fn on_last_page(&self, adopted: &Vector, bytes: u64) -> Option<SyncProgress> {
        let is_over = lock(&self.0).as_ref().is_some_and(|fetch| adopted.covers_all(&fetch.goal));
        if is_over { self.end(bytes) } else { None }
    }

    /// Ends the long fetch with a page of this size. Returns its progress, unless it was over already.
    pub(super) fn end(&self, bytes: u64) -> Option<SyncProgress> {
        let mut last = lock(&self.0);
        let progress = &mut last.as_mut()?.progress;
        (progress.done < progress.total).then(|| {
            *progress = SyncProgress { done: progress.total, bytes: progress.bytes + bytes, ..*progress };
            *progress
        })
    }
}
