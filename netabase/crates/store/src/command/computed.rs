//! What the closure of a transaction has computed. Its node can apply that as it is, if no other command comes first.
//!
//! ```text
//! closure on round 7 ─▶ reads, writes ─────▶ log ─▶ other nodes: check the reads, run the write rules
//!                    └▶ rows of the writes ───────▶ this node, at the start of round 8: install them
//! ```
//! Invariant: both ways give the same rows and the same outcome. A build with debug assertions takes both, and compares them.

use super::{Applied, Read, Transaction, Write};
use crate::storage::WriteSet;

/// A transaction with more rows is computed twice. The records that it replaces may be far larger than its writes.
const BYTES_MAX: usize = 1 << 20;

/// States that all reads of a transaction hold in one view, and what its writes do there. It is never encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Computed {
    /// The last round of the view.
    round: u64,
    writes: Vec<ComputedWrite>,
    bytes: usize,
}

/// An accepted write that has no cascade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ComputedWrite {
    pub(crate) write: Write,
    pub(crate) rows: WriteSet,
    pub(crate) applied: Applied,
}

impl Computed {
    pub(crate) fn new(round: u64) -> Self {
        Computed { round, writes: Vec::new(), bytes: 0 }
    }

    /// Adds the next write. Returns `None` if that takes too much memory.
    pub(crate) fn with(mut self, write: ComputedWrite) -> Option<Self> {
        self.bytes += write.rows.change.as_ref().map_or(0, |change| change.encoded_bytes());
        self.writes.push(write);
        (self.bytes <= BYTES_MAX).then_some(self)
    }

    /// Keeps only the statement on the reads.
    #[must_use]
    pub fn without_writes(self) -> Self {
        Computed::new(self.round)
    }

    /// Adds a transaction that has run on the writes of this one.
    pub fn followed_by(mut self, mut sequel: Computed) -> Option<Self> {
        self.bytes += sequel.bytes;
        self.writes.append(&mut sequel.writes);
        (self.round == sequel.round && self.bytes <= BYTES_MAX).then_some(self)
    }

    /// Returns the key of the record that the write at this position changes.
    pub fn key_of(&self, position: usize) -> Option<bytes::Bytes> {
        Some(self.writes.get(position)?.rows.change.as_ref()?.key.clone())
    }

    /// Returns the writes, if they are the results of this transaction as the first command of this round.
    pub(crate) fn writes_of(&self, transaction: &Transaction, round: u64) -> Option<&[ComputedWrite]> {
        // The check of the other reads has limits or effects of its own.
        let is_plain = |read: &Read| match read {
            Read::Record { .. } | Read::Hidden { .. } => true,
            Read::Range(range) => range.hidden_by_ms == 0,
            Read::NextNumber { .. } | Read::WholeType { .. } => false,
        };
        let has_same_writes = self.writes.iter().map(|computed| &computed.write).eq(&transaction.writes);
        (self.round + 1 == round && has_same_writes && transaction.reads.iter().all(is_plain)).then_some(&self.writes)
    }
}
