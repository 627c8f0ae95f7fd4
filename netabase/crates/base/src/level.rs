//! Protocol levels: which rules apply to an entry of the log. Each release with new rules has a higher one.
//!
//! An entry must have the same effect whenever it is applied. So the state machine keeps the rules of all levels, and stores the
//! active one with the rows. Nothing else depends on a level, since each entry of this program activates the newest one.
//!
//! Invariants:
//! - The active level of a cluster depends on the log alone, and never decreases.
//! - A level is final once a release has it. Levels 1 to 6 are final.

use std::fmt;

/// A protocol level. `docs/internals/formats/format-messages.md` lists what each one adds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(u8);

impl Level {
    /// It has no row, and no byte in the log.
    pub const FIRST: Level = Level(1);
    /// The leader converts rows for all nodes.
    pub const SECOND: Level = Level(2);
    /// A removal is one decision, numbers come in blocks, and a schema upgrade is checked.
    pub const THIRD: Level = Level(3);
    /// Sessions and request ids have owners, and the roster keeps the clients that are in use.
    pub const FOURTH: Level = Level(4);
    /// Values may have embedded JSON, and the roster has a row for each entry.
    pub const FIFTH: Level = Level(5);
    /// An entry activates this level by itself, without announcements.
    pub const SEVENTH: Level = Level(7);
    /// The level of this program.
    pub const NEWEST: Level = Level::SEVENTH;

    /// Returns the level with this number. There is no level 0: that gives the first one.
    pub fn new(number: u8) -> Level {
        Level(number).max(Level::FIRST)
    }

    pub fn number(self) -> u8 {
        self.0
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "protocol level {}", self.0)
    }
}
