//! Filters each change of a watch by the rights that its user has when it is read.

use std::sync::Arc;
use std::task::{Context, Poll};

use super::access::Access;
use super::watch_rights::WatchRights;
use crate::error::Result;
use crate::event::{Event, Start, Watcher};
use crate::storage::{Change, ChangePosition};

pub(crate) enum Filtered {
    /// It has only the values that the user may read.
    Shown(Event),
    Hidden,
    /// The earlier rights of the watch would show another part of it.
    RightsChanged,
}

impl Filtered {
    /// The event exists before the login is checked, so the user is at least as new.
    pub(crate) fn of(event: Event, access: &Access, earlier: Option<&mut WatchRights>) -> Result<Filtered> {
        let access = &access.current()?;
        if access.is_unlimited() {
            return Ok(Filtered::Shown(event));
        }
        if earlier.is_some_and(|earlier| earlier.differ_for(access, &event.change)) {
            return Ok(Filtered::RightsChanged);
        }

        let Change { record, key, before, after } = &*event.change;
        let before = before.clone().filter(|(_, value)| access.may_read(*record, value));
        let exists = event.has_left || after.is_some();
        let after = access.shown(*record, after.clone());
        if before.is_none() && after.is_none() {
            return Ok(Filtered::Hidden);
        }

        // A hidden record has left whatever its values are. Otherwise the user would learn whether these meet the query.
        let has_left = exists && after.is_none();
        let change = Arc::new(Change { record: *record, key: key.clone(), before, after });
        Ok(Filtered::Shown(Event { change, has_left, ..event }))
    }
}

/// A watcher that returns only filtered changes.
pub(crate) struct GuardedWatcher(pub(super) Watcher);

impl GuardedWatcher {
    pub(crate) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
        access: &Access,
        earlier: Option<&mut WatchRights>,
    ) -> Poll<Option<Result<Filtered>>> {
        self.0.poll_next(cx).map(|next| next.map(|event| Filtered::of(event?, access, earlier)))
    }

    pub(crate) fn start_after(&self, event: &Event) -> Start {
        self.0.start_after(event)
    }

    pub(crate) fn start_of_unread(&self, access: &Access) -> Option<Start> {
        // While the watcher reads current records, its position contains the key of the last one.
        self.0.start_of_unread().filter(|start| access.is_unlimited() || !matches!(start, Start::Rest { .. }))
    }

    pub(crate) fn frontier(&self) -> Option<ChangePosition> {
        self.0.frontier()
    }
}
