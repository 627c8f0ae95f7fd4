//! Remembers the newest rows of the change table, so that pruning them needs no read.
//!
//! A busy node has few, large rows, all of which fit in here. Reading them back would copy each change twice more.

use std::collections::VecDeque;

use crate::storage::change::ChangePosition;

/// They take 384 KiB.
const ROWS_MAX: usize = 16_384;

#[derive(Clone, Copy, Debug)]
pub(super) struct RowEnd {
    pub(super) position: ChangePosition,
    /// The bytes that the table had ever held, with this row.
    pub(super) written: u64,
}

/// The last rows of the table, without a gap.
#[derive(Debug, Default)]
pub(super) struct RowEnds {
    /// The bytes that the table had ever held before the first one.
    start: u64,
    rows: VecDeque<RowEnd>,
}

impl RowEnds {
    pub(super) fn starting_at(written: u64) -> Self {
        RowEnds { start: written, rows: VecDeque::new() }
    }

    pub(super) fn push(&mut self, row: RowEnd) {
        if self.rows.len() == ROWS_MAX
            && let Some(oldest) = self.rows.pop_front()
        {
            self.start = oldest.written;
        }
        self.rows.push_back(row);
    }

    /// Returns all rows after the first `dropped` bytes. `None` if some of them are unknown.
    pub(super) fn after(&self, dropped: u64) -> Option<impl Iterator<Item = RowEnd>> {
        let first = self.rows.partition_point(|row| row.written <= dropped);
        (self.start <= dropped).then(|| self.rows.range(first..).copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_unknown_before_the_start_and_after_an_overflow() {
        let first_after = |ends: &RowEnds, dropped| Some(ends.after(dropped)?.next()?.position.round);
        let row = |round| RowEnd { position: ChangePosition::start_of(round), written: 100 + 10 * round };

        let mut ends = RowEnds::starting_at(100);
        (1..=ROWS_MAX as u64).for_each(|round| ends.push(row(round)));
        assert_eq!([90, 100, 110].map(|dropped| first_after(&ends, dropped)), [None, Some(1), Some(2)]);

        ends.push(row(ROWS_MAX as u64 + 1));
        assert_eq!([100, 110].map(|dropped| first_after(&ends, dropped)), [None, Some(2)]);
    }
}
