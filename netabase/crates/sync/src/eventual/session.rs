//! The sending side of a fetch: the view from which a peer gets its pages, and their size.
//!
//! A page that is cut off is lost, and all other messages wait behind it. So pages start small. They grow with the measured
//! rate, and with the bytes that have arrived already.

use std::time::Duration;

use super::checkpoint::skipped;
use super::fetch_vectors::FetchVectors;
use super::local_copy::{load_vector_and_rest, page};
use super::message::{Answer, Checkpoint, Page, SessionStart, Then, WritePosition};
use super::row::{Row, Vector, WriterId};
use crate::error::Result;
use crate::storage::View;
use crate::tasks::time::Instant;

/// The sizes of a page. The last row may exceed them.
const PAGE_BYTES_MIN: usize = 4 << 10;
pub(super) const PAGE_BYTES_MAX: usize = 256 << 10;
/// A page may always take the first time, and never the second one.
const PAGE_TIME_MIN: Duration = Duration::from_millis(50);
const PAGE_TIME_MAX: Duration = Duration::from_secs(2);
/// Between these times, a page has this part of all earlier ones.
const PAGE_SHARE: usize = 6;

pub(super) struct Session {
    pub(super) id: u64,
    view: View,
    /// The writes that the receiver does not need.
    skipped: Vector,
    is_complete: bool,
    pub(super) pace: Pace,
}

/// The sizes of the pages on one link.
pub(super) struct Pace {
    /// When the last page was sent, its size, and the size of all pages.
    pub(super) used_at: Instant,
    last_bytes: usize,
    sent_bytes: usize,
}

impl Pace {
    pub(super) fn new() -> Self {
        Pace { used_at: Instant::now(), last_bytes: 0, sent_bytes: 0 }
    }

    pub(super) fn next_bytes(&self) -> usize {
        page_bytes(self.last_bytes, self.used_at.elapsed(), self.sent_bytes)
    }

    /// Records that a page of this size is sent now.
    pub(super) fn on_page(&mut self, bytes: usize) {
        *self = Pace { used_at: Instant::now(), last_bytes: bytes, sent_bytes: self.sent_bytes.saturating_add(bytes) };
    }
}

impl Session {
    /// Returns the answer to a fetch, and the session if more pages follow.
    pub(super) fn start(
        id: u64,
        view: View,
        mut start: SessionStart,
        theirs: &FetchVectors,
        checkpoints: &[Checkpoint],
    ) -> Result<(Answer, Option<Session>)> {
        let (vector, has_rest) = load_vector_and_rest(&view)?;
        let skipped = skipped(&theirs.above, checkpoints, &vector);
        let mut session = Session { id, view, skipped, is_complete: start.is_complete, pace: Pace::new() };

        let own = FetchVectors { above: vector, dropped: std::mem::take(&mut start.dropped.writes) };
        let page = Page { start: Some(start), ..session.page((WriterId(0), 0))? };
        let session = matches!(page.then, Then::Continue(_)).then_some(session);
        Ok((Answer::FirstPage { page, changes: theirs.changes_to(&own), has_rest }, session))
    }

    /// Returns the page that starts at this write, without the vector of the view.
    pub(super) fn page(&mut self, from: WritePosition) -> Result<Page> {
        let bytes_max = self.pace.next_bytes();
        let mut page = page(&self.view, &self.skipped, self.is_complete, from, bytes_max)?;
        self.pace.on_page(page.rows.iter().map(Row::bytes).sum::<usize>().max(bytes_max));
        if let Then::Adopt(vector) = &mut page.then {
            *vector = Vector::default();
        }
        Ok(page)
    }
}

/// Returns the size of the next page, if the last one took this long.
fn page_bytes(last_bytes: usize, took: Duration, sent_bytes: usize) -> usize {
    let bytes_in = |time: Duration| {
        usize::try_from(last_bytes as u128 * time.as_micros() / took.as_micros().max(1)).unwrap_or(usize::MAX)
    };
    (sent_bytes / PAGE_SHARE)
        .clamp(bytes_in(PAGE_TIME_MIN), bytes_in(PAGE_TIME_MAX))
        .clamp(PAGE_BYTES_MIN, PAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_follow_the_link() {
        let ms = Duration::from_millis;
        assert_eq!(page_bytes(0, ms(0), 0), PAGE_BYTES_MIN, "the first page");
        assert_eq!(page_bytes(4_096, Duration::from_micros(500), 4_096), PAGE_BYTES_MAX, "loopback");
        assert_eq!(page_bytes(50_000, ms(100), 600_000), 100_000, "a long round trip");
        assert_eq!(page_bytes(PAGE_BYTES_MAX, ms(64_000), 1 << 30), 8_192, "the link has become slow");
    }
}
