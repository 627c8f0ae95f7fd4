//! Tells each side of a connection the protocol level that both support, without a message of its own.
//!
//! ```text
//! correlation id of a frame:  level of the requester - 1 (1) | common level - 1 (1) | number of the request (6)
//! ```
//! The requester sets the first byte, and the responder the second one. A program that knows no levels counts its requests
//! from 1 and returns each id unchanged, which reads as the first level in both directions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use crate::level::Level;

const NUMBER_BITS: u32 = 48;

/// The levels on one connection. All clones share the common level, which is the first one until a frame has arrived.
#[derive(Clone, Debug)]
pub(super) struct PeerLevel {
    program_level: Level,
    common: Arc<AtomicU8>,
}

impl PeerLevel {
    pub(super) fn new(program_level: Level) -> Self {
        PeerLevel { program_level, common: Arc::new(AtomicU8::new(Level::FIRST.number())) }
    }

    /// Returns the highest level that both sides are known to support.
    pub(super) fn common(&self) -> Level {
        Level::new(self.common.load(Ordering::Relaxed))
    }

    /// Returns the id of the request with this number.
    pub(super) fn request_id(&self, number: u64) -> u64 {
        u64::from(self.program_level.number() - 1) << (NUMBER_BITS + 8) | number_of(number)
    }

    /// Records the level in the id of a received request. Returns the id of its answer.
    pub(super) fn on_request(&self, id: u64) -> u64 {
        let mut bytes = id.to_be_bytes();
        bytes[1] = self.record(bytes[0]).number() - 1;
        u64::from_be_bytes(bytes)
    }

    /// Records the level in the id of a received answer. Returns the number of its request.
    pub(super) fn on_answer(&self, id: u64) -> u64 {
        self.record(id.to_be_bytes()[1]);
        number_of(id)
    }

    fn record(&self, byte: u8) -> Level {
        let common = Level::new(byte.saturating_add(1)).min(self.program_level);
        self.common.store(common.number(), Ordering::Relaxed);
        common
    }
}

fn number_of(id: u64) -> u64 {
    id & ((1 << NUMBER_BITS) - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_request_tells_both_sides_the_lower_level() {
        for (ours, theirs) in [(1, 1), (1, 3), (3, 1), (2, 3), (3, 2), (255, 255)] {
            let (requester, responder) = (PeerLevel::new(Level::new(ours)), PeerLevel::new(Level::new(theirs)));
            assert_eq!(requester.common(), Level::FIRST, "nothing is known before the first frame");
            assert_eq!(requester.on_answer(responder.on_request(requester.request_id(7))), 7);
            let lower = Level::new(ours.min(theirs));
            assert_eq!((requester.common(), responder.common()), (lower, lower), "{ours} asks {theirs}");
        }
    }

    #[test]
    fn a_program_that_knows_no_levels_has_the_first_one() {
        let later = PeerLevel::new(Level::new(3));
        assert_eq!(later.on_request(7), 7, "it finds its request by the unchanged id");
        assert_eq!(later.common(), Level::FIRST);
        assert_eq!(later.on_answer(later.request_id(8)), 8);
        assert_eq!(later.common(), Level::FIRST, "its own level in a returned id is not that of the peer");
    }
}
