//! The approximate size of the chosen rows in the log, by which pruning is decided.
//!
//! Rows are counted as they are written, in segments of about 1 MiB. The rows from before the start are measured once,
//! in the background. Until that is done the size is too small, so the log is pruned too late, never too early.

use std::collections::VecDeque;

use super::request::Op;
use super::room::LogRoom;
use crate::consensus::id::Round;

/// A segment ends at this size or number of rows.
const SEGMENT_BYTES: u64 = 1 << 20;
const SEGMENT_ROWS: u64 = 4_096;
/// The size of a row without the entry's body: key, ballot, id, and its share of the page overhead.
const ROW_BYTES: u64 = 64;
/// Maximum number of segments to prune in one commit, so that votes do not wait for long.
const PRUNE_SEGMENTS_MAX: usize = 4;

/// The rows after the previous segment, up to and including the round `through`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Segment {
    through: Round,
    bytes: u64,
    rows: u64,
}

/// The segments, oldest first. The last one still grows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LogSize {
    segments: VecDeque<Segment>,
    pruned: Round,
    /// The largest size before a pruning, since the file was last rewritten.
    peak_bytes: u64,
}

impl LogSize {
    /// Counts the rows that a commit has added and removed. `chosen` is the last chosen round before it.
    pub(super) fn count<'g>(&mut self, mut chosen: Round, committed: impl Iterator<Item = &'g Op>) {
        for op in committed {
            match op {
                Op::Chosen { round, entry } if *round > chosen => {
                    self.count_row(*round, entry.body.len());
                    chosen = *round;
                }
                Op::Prune { through } | Op::Install { through, .. } => self.drop_through(*through),
                _ => {}
            }
        }
    }

    /// Counts a new row, whose round is greater than all earlier ones.
    pub(super) fn count_row(&mut self, round: Round, body_bytes: usize) {
        let bytes = body_bytes as u64 + ROW_BYTES;
        match self.segments.back_mut() {
            Some(segment) if segment.bytes < SEGMENT_BYTES && segment.rows < SEGMENT_ROWS => {
                *segment = Segment { through: round, bytes: segment.bytes + bytes, rows: segment.rows + 1 };
            }
            _ => self.segments.push_back(Segment { through: round, bytes, rows: 1 }),
        }
    }

    /// Adds the rows from before the start.
    pub(super) fn prepend(&mut self, older: LogSize) {
        let first = self.segments.front().copied();
        let older =
            older.segments.into_iter().filter(|segment| first.is_none_or(|first| segment.through < first.through));
        let segments: VecDeque<Segment> = older.chain(self.segments.drain(..)).collect();
        self.segments = segments;
        self.drop_through(self.pruned);
    }

    /// Removes the segments whose rows were pruned, up to and including `round`.
    pub(super) fn drop_through(&mut self, round: Round) {
        self.pruned = self.pruned.max(round);
        self.peak_bytes = self.peak_bytes.max(self.bytes_above(0));
        while self.segments.front().is_some_and(|segment| segment.through <= round) {
            self.segments.pop_front();
        }
    }

    pub(super) fn on_rewritten(&mut self) {
        self.peak_bytes = 0;
    }

    pub(super) fn room(&self, file_bytes: u64) -> LogRoom {
        let row_bytes = self.bytes_above(0);
        LogRoom { file_bytes, row_bytes, row_bytes_peak: self.peak_bytes.max(row_bytes) }
    }

    /// The size of the rows after `round`. May include rows of the segment that contains `round`.
    pub(super) fn bytes_above(&self, round: Round) -> u64 {
        self.segments.iter().filter(|segment| segment.through > round).map(|segment| segment.bytes).sum()
    }

    /// Returns the round up to which rows must be removed to fit `bytes_max`; 0 if they fit.
    pub(super) fn round_to_prune(&self, bytes_max: u64) -> Round {
        let mut rest = self.bytes_above(0);
        let mut through = 0;
        for segment in &self.segments {
            if rest <= bytes_max {
                break;
            }
            rest -= segment.bytes;
            through = segment.through;
        }
        through
    }

    /// Returns how far towards `wanted` a single commit may prune.
    pub(super) fn step(&self, wanted: Round) -> Round {
        self.segments.get(PRUNE_SEGMENTS_MAX - 1).map_or(wanted, |segment| segment.through.min(wanted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(rounds: std::ops::RangeInclusive<Round>) -> LogSize {
        let mut size = LogSize::default();
        // Each of these rows fills a segment.
        rounds.for_each(|round| size.count_row(round, 1 << 20));
        size
    }

    const SEGMENT: u64 = (1 << 20) + ROW_BYTES;

    #[test]
    fn the_oldest_rows_are_pruned_first() {
        let size = size(1..=10);
        assert_eq!(size.round_to_prune(10 * SEGMENT), 0);
        assert_eq!(size.round_to_prune(10 * SEGMENT - 1), 1);
        assert_eq!(size.round_to_prune(3 * SEGMENT), 7);
        assert_eq!(size.round_to_prune(0), 10);
        assert_eq!((size.bytes_above(0), size.bytes_above(7), size.bytes_above(10)), (10 * SEGMENT, 3 * SEGMENT, 0));
        assert_eq!((size.step(2), size.step(9)), (2, 4));
    }

    #[test]
    fn a_segment_has_a_limited_number_of_rows() {
        let mut size = LogSize::default();
        (1..=SEGMENT_ROWS + 1).for_each(|round| size.count_row(round, 0));
        assert_eq!(size.segments.len(), 2);
        assert_eq!(size.bytes_above(0), (SEGMENT_ROWS + 1) * ROW_BYTES);
    }

    #[test]
    fn rows_measured_late_are_prepended_without_pruned_ones() {
        let mut noted = size(8..=10);
        noted.drop_through(5);
        noted.prepend(size(1..=8));
        assert_eq!(noted.bytes_above(0), 5 * SEGMENT, "rounds 6 to 10, each once");
        assert_eq!(noted.round_to_prune(4 * SEGMENT), 6);
    }
}
