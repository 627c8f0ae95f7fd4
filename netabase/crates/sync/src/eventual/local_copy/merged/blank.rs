//! A *blank* takes the place of a contribution that `forget_history` has erased (`erasure.rs`).
//!
//! It is a contribution of the same author to a generation that never counts, with a sequence that no writer reaches. So it replaces
//! the erased one on each copy, and no fetch or audit can bring that one back.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::fate::Source;
use crate::eventual::row::{Contribution, Generation, HybridTime, WriterId};
use crate::schema::codec;

/// No record has this generation, and no release drops contributions to it.
pub(crate) const BLANK: Generation = Generation { time: HybridTime::MAX, writer: WriterId(0) };

/// The sequence of each blank. A stand-in that must count in spite of a blank has this bit in its sequence, too.
pub(crate) const BLANK_SEQUENCE: u64 = 1 << 63;

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Blank {
    /// The contribution that it has replaced. If that was a fate, its erased stand-ins.
    pub(crate) erased: BTreeMap<Source, Reason>,
}

/// Why a contribution did not count on the node that has erased it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reason {
    /// The removal at this time has ended its author.
    Ended(HybridTime),
    /// No removal names its author, but the write at this time is a tombstone or has a later generation.
    Hidden(HybridTime),
}

impl Blank {
    /// Returns `None` for any other contribution, and for an invalid blank.
    pub(crate) fn of(contribution: &Contribution) -> Option<Blank> {
        (contribution.generation == BLANK).then(|| codec::decode(&contribution.changes).ok())?
    }
}

/// Returns the sequence that the author has given to a contribution, also for a stand-in that outranks a blank.
pub(crate) fn written_sequence(sequence: u64) -> u64 {
    sequence & !BLANK_SEQUENCE
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of this format.
    #[test]
    fn stored_blanks_stay_valid() {
        let generation = Generation { time: HybridTime(u64::MAX), writer: WriterId(0) };
        let changes = vec![2, 3, 7, 0, 9, 3, 8, 1, 10].into();
        let erased = BTreeMap::from([
            ((HybridTime(3), WriterId(7)), Reason::Ended(HybridTime(9))),
            ((HybridTime(3), WriterId(8)), Reason::Hidden(HybridTime(10))),
        ]);
        assert_eq!(Blank::of(&Contribution { generation, changes }), Some(Blank { erased }));
    }
}
