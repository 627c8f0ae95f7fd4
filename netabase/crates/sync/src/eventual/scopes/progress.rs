//! Reports the downloads of all scopes with several pages as one long fetch.

use std::collections::BTreeSet;

use libp2p::PeerId;

use super::ScopeId;
use super::message::ScopePage;
use crate::eventual::progress::{Progress, SyncProgress};
use crate::eventual::row::{Row, Vector};

/// The scopes have different writers, so one vector holds those of all.
#[derive(Default)]
pub(super) struct LongDownloads {
    scopes: BTreeSet<ScopeId>,
    /// The vectors of the device at the beginning and now, and that of the member.
    above: Vector,
    arrived: Vector,
    goal: Vector,
    /// The size of the rows since the last report.
    bytes: u64,
}

impl LongDownloads {
    /// Counts a page that a member has read for the vector `above`.
    pub(super) fn on_page(&mut self, scope: ScopeId, above: &Vector, page: &ScopePage, goal: &Vector) {
        if *goal != Vector::default() && self.scopes.insert(scope) {
            self.above.raise_all(above);
            self.arrived.raise_all(above);
        }
        if self.scopes.contains(&scope) {
            self.arrived.raise_all(&page.covered);
            self.goal.raise_all(goal);
            self.bytes += page.rows.iter().map(Row::bytes).sum::<usize>() as u64;
        }
    }

    /// Returns the progress if it is time for a report. The fetch `is_over` when no scope needs a further page.
    pub(super) fn report(&mut self, progress: &Progress, member: PeerId, is_over: bool) -> Option<SyncProgress> {
        let bytes = std::mem::take(&mut self.bytes);
        if is_over {
            *self = LongDownloads::default();
            return progress.end(bytes);
        }
        (bytes > 0).then(|| progress.on_page(member, [&self.above, &self.arrived, &self.goal], bytes))?
    }
}
