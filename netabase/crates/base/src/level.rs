//! Protocol levels: the one switch for new commands, messages and replicated formats, so that a cluster upgrades one node
//! at a time.
//!
//! A change that an older program cannot read gets the next level. The code uses it only if its readers support that level:
//!
//! | What is new | Who reads it | Ask |
//! | --- | --- | --- |
//! | a command, a rule of `apply`, a replicated row | every voter and learner | `Versions::level`, the active level of the cluster |
//! | a request | its receiver | `Transport::level_with` |
//! | an answer | the requester | `Reply::level` |
//!
//! Invariants:
//! - A program supports all levels from [`Level::FIRST`] to its own.
//! - A program that announces nothing has the first level. So the first level needs no byte in the log or on the wire.
//! - The active level of a cluster depends on the log alone, and never decreases.
//! - A level is final once a release has it, since that release announces the level and could not read an addition. Levels 1 to 5
//!   are final.

use std::fmt;

/// A protocol level. `docs/internals/formats/format-messages.md` lists what each one adds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(u8);

impl Level {
    pub const FIRST: Level = Level(1);
    /// The leader converts rows for all nodes, and peers compare their record types before they exchange records.
    pub const SECOND: Level = Level(2);
    /// A removal is one decision, numbers come in blocks, and a member follows the rights of a watch's user.
    pub const THIRD: Level = Level(3);
    /// Sessions and request ids have owners, and the roster keeps the clients that are in use.
    pub const FOURTH: Level = Level(4);
    /// Nodes probe each other and compress the log, and a client waits for its commands without sending them again.
    pub const FIFTH: Level = Level(5);
    /// Nodes report a store that holds writes back, and bulk writes share commands.
    pub const SIXTH: Level = Level(6);
    const NEWEST: Level = Level::SIXTH;

    /// Returns the level with this number. There is no level 0: that gives the first one.
    pub fn new(number: u8) -> Level {
        Level(number).max(Level::FIRST)
    }

    /// Returns the highest level that this program supports.
    pub fn of_program() -> Level {
        Level::NEWEST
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
