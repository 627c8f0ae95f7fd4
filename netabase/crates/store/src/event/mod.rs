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

use crate::schema::Selector;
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
    /// Has only the values that the watch selects.
    pub change: Arc<Change>,
    /// Whether the change lacks its new value although the record still exists.
    pub has_left: bool,
}

impl Event {
    fn of(place: ChangePosition, change: Arc<Change>) -> Event {
        Event { place, round: place.round, change, has_left: false }
    }

    /// Drops the value that is outside of the selection. So a record that enters it looks new, and one that leaves it looks removed.
    ///
    /// A value that cannot be decoded stays, so that its reader gets that error.
    #[must_use]
    pub fn within(self, selector: &Selector) -> Event {
        let change = &*self.change;
        let (Some((_, before)), Some(after)) = (&change.before, &change.after) else { return self };
        let is_outside = |value: &[u8]| matches!(selector.position(&change.key, value), Ok(None));

        if is_outside(after) {
            let change = Arc::new(Change { after: None, ..change.clone() });
            Event { change, has_left: true, ..self }
        } else if is_outside(before) {
            let change = Arc::new(Change { before: None, ..change.clone() });
            Event { change, ..self }
        } else {
            self
        }
    }

    /// Returns the position of the change; `None` if this is one of the current records.
    pub fn change_position(&self) -> Option<ChangePosition> {
        (self.place != ChangePosition::of_current(self.place.round)).then_some(self.place)
    }
}
