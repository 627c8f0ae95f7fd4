//! Writes with a request id: they count once, although they may be repeated.
//!
//! The tabs of a browser share one copy, and one of them has it open. If that tab is killed, the others send their unfinished
//! writes to the next one. The copy may already have some of them.
//!
//! Invariants:
//! - The row of a request is in the same batch as its write. So after a crash, the copy has both or neither.
//! - A refused write has changed nothing, so it has no such row and can be repeated.
//! - The writes of a tab have consecutive ids, and may arrive in any order: a later one may overtake another one that had to be
//!   made again.

use std::time::Duration;

use bytes::Bytes;

use super::stored::damaged;
use super::{Batch, next_rows, tombstones_kept};
use crate::command::{Applied, Outcome, RequestId};
use crate::error::Result;
use crate::eventual::layout;
use crate::storage::{Rows, WriteSet};

/// How many requests with consecutive ids are kept. More than a tab can have without an answer, since the committer answers after each
/// batch.
const KEPT_MAX: u128 = 4_096;
/// How long a request is kept. A computer may sleep for days before a tab repeats it.
const KEPT_TIME: Duration = Duration::from_secs(7 * 24 * 60 * 60);

impl Batch<'_> {
    /// Makes a write, unless this request was made before. Then returns the outcome of that time.
    pub(in crate::eventual) fn once(
        &mut self,
        request: RequestId,
        write: impl FnOnce(&mut Self) -> Result<Option<Outcome>>,
    ) -> Result<Option<Outcome>> {
        if let Some(row) = self.draft.get(&layout::request_key(request))? {
            let (_, applied) = layout::split_request_value(&row).ok_or_else(damaged)?;
            return Ok(Some(Ok(applied)));
        }
        let outcome = write(self)?;
        if let Some(Ok(applied)) = outcome {
            self.store_request(request, applied);
        }
        Ok(outcome)
    }

    fn store_request(&mut self, request: RequestId, applied: Applied) {
        let mut changes = WriteSet::default();
        changes.put(layout::request_key(request), layout::request_value(self.now_ms, applied));
        let answered = u128::from_be_bytes(request.0).wrapping_sub(KEPT_MAX);
        changes.remove(layout::request_key(RequestId(answered.to_be_bytes())));
        self.draft.write(changes);
        self.is_changed = true;
    }

    /// Drops the old tombstones among the next rows, and after them the old requests. Returns the row after which the next
    /// call must start, or `None` if there are no more.
    pub(in crate::eventual) fn drop_old(&mut self, start: Option<Bytes>) -> Result<Option<Bytes>> {
        let requests = layout::request_prefix();
        if let Some(start) = start.as_ref().filter(|start| start.starts_with(&requests)) {
            return self.drop_requests(start);
        }
        if start.is_none() {
            let kept_ms = u64::try_from(tombstones_kept().as_millis()).unwrap_or(u64::MAX);
            self.drop_revivals(self.now_ms.saturating_sub(kept_ms))?;
        }
        let next = self.drop_tombstones(start, tombstones_kept())?;
        Ok(next.or_else(|| Some(Bytes::copy_from_slice(&requests))))
    }

    fn drop_requests(&mut self, start: &Bytes) -> Result<Option<Bytes>> {
        let kept_ms = u64::try_from(KEPT_TIME.as_millis()).unwrap_or(u64::MAX);
        let (rows, next) = next_rows(&self.draft, &layout::request_prefix(), Some(start))?;
        let mut changes = WriteSet::default();
        for (row_key, row) in rows {
            let (made_ms, _) = layout::split_request_value(&row).ok_or_else(damaged)?;
            if made_ms.saturating_add(kept_ms) < self.now_ms {
                changes.remove(row_key);
            }
        }
        self.is_changed |= !changes.rows.is_empty();
        self.draft.write(changes);
        Ok(next)
    }
}
