//! Writes with a request id: they count once, although they may be repeated.
//!
//! The tabs of a browser share one copy, and one of them has it open. If that tab is killed, the others send their unfinished
//! writes to the next one. The copy may already have some of them.
//!
//! Invariants:
//! - The row of a request is in the same batch as its write. So after a crash, the copy has both or neither.
//! - A refused write has changed nothing, so it has no such row and can be repeated.
//! - The writes of a tab have consecutive ids, and may arrive in any order: a later one may overtake another one that had to be
//!   made again. Only such numbered requests displace earlier ones. All others stay for their time, whatever the load.

use std::time::Duration;

use bytes::Bytes;

use super::draft::CopyDraft;
use super::stored::{damaged, next_rows};
use crate::command::{Applied, Outcome, Refusal, RequestId, WriteRequest};
use crate::error::Result;
use crate::eventual::layout::{self, WriteKind};
use crate::storage::WriteSet;

/// How many numbered requests are kept. More than a tab can have without an answer, since the committer answers after each
/// batch.
const KEPT_MAX: u128 = 4_096;
/// How long a request is kept. A computer may sleep for days before a tab repeats it.
const KEPT_TIME: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Returns the result of a request, if it was made before. That is a refusal if it was another call.
pub(super) fn earlier_result(draft: &CopyDraft<'_>, request: WriteRequest, kind: WriteKind) -> Result<Option<Outcome>> {
    let Some(row) = draft.rows().get(&layout::request_key(request.id))? else { return Ok(None) };
    let first = layout::split_request_value(&row).ok_or_else(damaged)?;
    if first.kind.is_none_or(|first| first == kind) && request.hashes.repeats(first.hashes) {
        return Ok(Some(Ok(first.applied)));
    }
    // The receipt of such a write has no round.
    Ok(Some(Err(Refusal::ReusedId { first: Applied::new(0, first.applied.existed) })))
}

pub(super) fn store_request(draft: &mut CopyDraft<'_>, request: WriteRequest, kind: WriteKind, applied: Applied) {
    let mut changes = WriteSet::default();
    changes.put(layout::request_key(request.id), layout::request_value(draft.now_ms(), applied, kind, request.hashes));
    if request.is_numbered {
        let answered = u128::from_be_bytes(request.id.0).wrapping_sub(KEPT_MAX);
        changes.remove(layout::request_key(RequestId(answered.to_be_bytes())));
    }
    draft.write(changes);
}

/// Drops the old requests among the next rows. Returns the row after which the next call must start.
pub(super) fn drop_requests(draft: &mut CopyDraft<'_>, start: &Bytes) -> Result<Option<Bytes>> {
    let kept_ms = u64::try_from(KEPT_TIME.as_millis()).unwrap_or(u64::MAX);
    let (rows, next) = next_rows(draft.rows(), &layout::request_prefix(), Some(start))?;

    let mut changes = WriteSet::default();
    for (row_key, row) in rows {
        let made_ms = layout::split_request_value(&row).ok_or_else(damaged)?.made_ms;
        if made_ms.saturating_add(kept_ms) < draft.now_ms() {
            changes.remove(row_key);
        }
    }
    draft.write(changes);
    Ok(next)
}
