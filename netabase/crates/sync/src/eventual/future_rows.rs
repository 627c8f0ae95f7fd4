//! Refuses the rows from the future that a peer with protocol level 1 sends.
//!
//! Such a peer relies on that. After its clock was corrected, it replaces a write from the future by one with an earlier time.
//! A node that had stored the first write would ignore the second one.

use super::local_copy::RefusedRow;
use super::row::{HybridTime, Row};
use crate::clock;

/// How far the clock of such a peer may be ahead.
const AHEAD_MS_MAX: u64 = 60_000;

/// Removes the rows from the future, and returns their refusal if there are any.
pub(super) fn remove(rows: &mut Vec<Row>) -> Option<RefusedRow> {
    let (before, limit) = (rows.len(), limit());
    rows.retain(|row| row.timestamp.time < limit);
    (rows.len() < before).then_some(RefusedRow::FromFuture)
}

pub(super) fn are_among(rows: &[Row]) -> bool {
    let limit = limit();
    rows.iter().any(|row| row.timestamp.time >= limit)
}

#[expect(clippy::disallowed_methods, reason = "the first protocol level refuses rows from the future")]
fn limit() -> HybridTime {
    HybridTime::of_clock(clock::now_ms().saturating_add(AHEAD_MS_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eventual::row::{Content, Timestamp, WriterId};
    use crate::eventual::schemas::Pushers;
    use crate::level::Level;
    use crate::schema::RecordId;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test sets times relative to the clock")]
    fn only_rows_from_the_future_are_refused() {
        let row = |ahead_ms| {
            let timestamp = Timestamp { time: HybridTime::of_clock(clock::now_ms() + ahead_ms), writer: WriterId(1) };
            Row::new(RecordId(1), "key".into(), timestamp, 1, Content::Removal)
        };
        let admits = |rows: &[Row]| Pushers::default().admit(libp2p::PeerId::random(), 0, Level::FIRST, rows);
        let present = row(AHEAD_MS_MAX / 2);
        let mut rows = vec![row(100 * AHEAD_MS_MAX), present.clone()];
        assert!(!admits(&rows));
        assert_eq!(remove(&mut rows), Some(RefusedRow::FromFuture));
        assert_eq!(rows, [present]);
        assert!(admits(&rows) && remove(&mut rows).is_none());
    }
}
