//! Watches: delivers the changes of records to watchers, without gaps. Also has the event bus for events of the node
//! itself.
//!
//! ```text
//! change table ──▶ Hub (a thread while there are watchers) ──▶ filter index ──▶ Inbox (bounded) ─┐
//!      └─────────▶ Watcher, while it is behind ──────────────────────────────────────────────────┴─▶ the handle
//! ```
//! The node creates and closes the hub; the handle polls the watchers.
//!
//! Invariants:
//! - A watcher yields every change that its filter matches once, in log order, or reports how many rounds it missed.
//! - A slow watcher reads the change table itself. It slows down neither writers nor other watchers.
//! - Nothing here holds a view longer than it takes to read one page of it.

mod current;
mod ended_watchers;
mod event_bus;
mod filter;
mod filter_index;
mod hub;
mod inbox;
mod watcher;

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod tests;

pub use self::event_bus::{EventBus, EventReader, ReadItem};
pub use self::hub::Hub;
pub use self::watcher::{Start, Watcher};

use std::sync::Arc;

use crate::storage::{Change, ChangePosition};

/// How much of the change table is read at a time.
pub const PAGE_BYTES: usize = 64 << 10;

/// A change that a watcher yields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The position of the change. A watcher that resumes after this event starts after it.
    pub place: ChangePosition,
    /// The round of the write.
    pub round: u64,
    pub change: Arc<Change>,
}

impl Event {
    fn of(place: ChangePosition, change: Arc<Change>) -> Event {
        Event { place, round: place.round, change }
    }

    /// Returns the position of the change; `None` if this is one of the current records.
    pub fn change_position(&self) -> Option<ChangePosition> {
        (self.place != ChangePosition::of_current(self.place.round)).then_some(self.place)
    }
}
