//! One watcher: reads the change table while it is behind. Once it has caught up, the hub feeds it.
//!
//! ```text
//! Current (current records) ─▶ Reading (the table, up to where the hub feeds) ─▶ Fed (the inbox) ─ cut ─▶ Reading …
//! ```
//! The handle polls the watcher.
//!
//! Invariants:
//! - Changes are yielded in log order, each once.
//! - There is neither a gap nor an overlap between reading the table and being fed: the hub first tells from which
//!   position on it feeds, and then the watcher reads the table up to there.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::current::{Current, Rows};
use super::filter::Filter;
use super::filter_index::WatcherId;
use super::hub::Hub;
use super::inbox::{Inbox, TakeResult};
use super::{Event, PAGE_BYTES};
use crate::error::{Error, Result};
use crate::schema::{Plan, RecordVtable};
use crate::storage::history_start;
use crate::storage::{ChangePosition, Changes, RowsExt, View};
use crate::sync::lock;

/// The start position of a watcher.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    /// After everything that is applied on this node.
    Now,
    /// At this position. It may be in a later round than the last applied one.
    At(ChangePosition),
    /// With the current records, followed by all later changes.
    Current,
    /// With the current records as of the round `base` that follow the record `last`, which is given by its index key
    /// and its key. So another watcher can continue where this one stopped.
    Rest { base: u64, last: Option<(Vec<u8>, Bytes)> },
}

pub struct Watcher {
    hub: Arc<Hub>,
    id: WatcherId,
    inbox: Arc<Inbox>,
    filter: Filter,
    /// The plan, if a newer program can retire one of its fields while this one runs.
    at_risk: Option<Box<(Plan, RecordVtable)>>,
    /// Until this node has applied the round of the current records, which another node has named. The mutex makes it `Sync`.
    catching_up: Option<Mutex<CatchingUp>>,
    stage: Stage,
    /// Events that were read but not yielded yet.
    ready: VecDeque<Event>,
}

type CatchingUp = Pin<Box<dyn Future<Output = Result<()>> + Send>>;

enum Stage {
    Current(Box<Current>),
    Reading {
        from: ChangePosition,
        /// The position from which on the hub feeds this watcher; `None` until it has joined.
        fed: Option<ChangePosition>,
    },
    Fed,
    /// With the last result of [`Watcher::first_unread`].
    Ended(Option<ChangePosition>),
}

impl Watcher {
    /// Starts a watcher for the records that the plan selects.
    ///
    /// # Errors
    /// [`Error::Compacted`] if the change table no longer has the start position.
    pub fn start(hub: Arc<Hub>, plan: &Plan, vtable: RecordVtable, start: Start) -> Result<Watcher> {
        let view = hub.view().ok_or_else(|| hub.failure().unwrap_or(Error::ShutDown))?;
        let filter = Filter::new(plan, vtable, view.version_for(plan, &vtable)?)?;
        let from = match &start {
            Start::At(place) => ChangePosition::start_of(1).max(*place),
            Start::Now | Start::Current => ChangePosition::after_round(view.applied()),
            Start::Rest { base, .. } => ChangePosition::after_round(*base),
        };
        // `Start::Rest` is exempt: reading the current records reports [`Error::Lagged`] in this case.
        if matches!(start, Start::At(_)) {
            let oldest = history_start(&view, plan.record)?;
            if from.round < oldest {
                return Err(Error::Compacted { oldest });
            }
        }
        let (id, inbox) = hub.register(&filter, from)?;
        let catching_up = match start {
            Start::Rest { base, .. } if base > view.applied() => {
                let hub = Arc::clone(&hub);
                let applied: CatchingUp = Box::pin(async move { hub.wait_for_round(base).await });
                Some(Mutex::new(applied))
            }
            _ => None,
        };
        let current = |base, last| Stage::Current(Box::new(Current::new(plan.clone(), filter.clone(), base, last)));
        let stage = match start {
            Start::Current => current(view.applied(), None),
            Start::Rest { base, last } => current(base, last),
            Start::Now | Start::At(_) => Stage::Reading { from, fed: None },
        };
        let at_risk = (vtable.eventual && plan.indexes().next().is_some()).then(|| Box::new((plan.clone(), vtable)));
        Ok(Watcher { hub, id, inbox, filter, at_risk, catching_up, stage, ready: VecDeque::new() })
    }

    /// Returns the next event; `None` at the end. An error is yielded once. After [`Error::Lagged`] the watcher
    /// continues with the changes that still exist; any other error ends it.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Event>>> {
        let next = std::task::ready!(self.poll_event(cx));
        if let Some(Ok(event)) = &next
            && let Some((plan, vtable)) = self.at_risk.as_deref()
            && let Some(Err(error)) = self.hub.view().map(|view| view.version_for(plan, vtable))
        {
            self.ready.clear();
            self.stage = Stage::Ended(event.change_position());
            return Poll::Ready(Some(Err(error)));
        }
        Poll::Ready(next.map(|event| event.map(|event| event.within(&self.filter.selector))))
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Event>>> {
        if let Some(catching_up) = &self.catching_up {
            let caught_up = std::task::ready!(lock(catching_up).as_mut().poll(cx));
            self.catching_up = None;
            if caught_up.is_err() {
                return Poll::Ready(self.end());
            }
        }

        loop {
            if let Some(event) = self.ready.pop_front() {
                return Poll::Ready(Some(Ok(event)));
            }
            match &mut self.stage {
                Stage::Ended(_) => return Poll::Ready(None),
                Stage::Fed => match self.inbox.take(cx.waker()) {
                    TakeResult::Event(event) => return Poll::Ready(Some(Ok(event))),
                    TakeResult::Nothing => return Poll::Pending,
                    TakeResult::Cut(from) => self.stage = Stage::Reading { from, fed: None },
                    TakeResult::Closed => return Poll::Ready(self.end()),
                },
                Stage::Current(_) | Stage::Reading { .. } => {
                    let Some(view) = self.hub.view() else { return Poll::Ready(self.end()) };
                    let read = self.read(&view);
                    self.inbox.set_reading(self.reading_round());
                    if let Err(error) = read {
                        if !matches!(error, Error::Lagged { .. }) {
                            self.stage = Stage::Ended(self.first_unread());
                        }
                        return Poll::Ready(Some(Err(error)));
                    }
                    drop(view);
                    if self.ready.is_empty() && !matches!(self.stage, Stage::Fed) {
                        // Yield after each page, so that other tasks on this thread can run.
                        cx.waker().wake_by_ref();
                        return Poll::Pending;
                    }
                }
            }
        }
    }

    /// Returns the position before which every change was yielded; `None` while current records may be left.
    pub fn first_unread(&self) -> Option<ChangePosition> {
        match (self.ready.front(), &self.stage) {
            (Some(event), _) => event.change_position(),
            (None, Stage::Current(_)) => None,
            (None, Stage::Reading { from, .. }) => Some(*from),
            (None, Stage::Fed) => Some(self.inbox.first_unread(self.hub.delivered_up_to())),
            (None, Stage::Ended(first_unread)) => *first_unread,
        }
    }

    fn reading_round(&self) -> Option<u64> {
        match &self.stage {
            Stage::Current(current) => Some(ChangePosition::after_round(current.round()).round),
            Stage::Reading { from, .. } => Some(from.round),
            Stage::Fed | Stage::Ended(_) => None,
        }
    }

    #[cfg(test)]
    pub(super) fn is_fed(&self) -> bool {
        matches!(self.stage, Stage::Fed)
    }

    fn end(&mut self) -> Option<Result<Event>> {
        self.stage = Stage::Ended(self.first_unread());
        self.hub.failure().map(Err)
    }

    /// Reads a page of the current records or of the change table.
    fn read(&mut self, view: &View) -> Result<()> {
        match &mut self.stage {
            Stage::Current(current) => {
                let Rows { events, over } = current.read(view)?;
                self.ready.extend(events);
                if over {
                    self.stage = Stage::Reading { from: ChangePosition::after_round(current.round()), fed: None };
                }
                Ok(())
            }
            &mut Stage::Reading { from, fed } => self.read_table(view, from, fed),
            Stage::Fed | Stage::Ended(_) => Ok(()),
        }
    }

    fn read_table(&mut self, view: &View, from: ChangePosition, fed: Option<ChangePosition>) -> Result<()> {
        let (changes, next) = match view.changes(from, PAGE_BYTES)? {
            Changes::Page { changes, next } => (changes, next),
            Changes::Pruned { oldest } => {
                // Changes from `fed` on are in the inbox, so they are not lost.
                let next =
                    fed.map_or(ChangePosition::start_of(oldest), |fed| fed.min(ChangePosition::start_of(oldest)));
                self.stage = stage(next, fed);
                return Err(Error::Lagged { missed: (next.round - from.round).max(1) });
            }
        };
        let wanted = changes
            .into_iter()
            .filter(|(place, change)| fed.is_none_or(|fed| *place < fed) && self.filter.matches(change));
        self.ready.extend(wanted.map(|(place, change)| Event::of(place, Arc::new(change))));
        // After the last page, join the hub. The hub may be ahead of this view.
        let caught_up = next.round > view.applied();
        let fed = fed.or_else(|| caught_up.then(|| self.hub.join(&self.inbox, next)));
        self.stage = stage(next, fed);
        Ok(())
    }
}

/// For the client server, which continues the watch of a client with another watcher.
impl Watcher {
    /// Returns the start for another watcher that continues after `event`.
    pub fn start_after(&self, event: &Event) -> Start {
        match &event.change.after {
            Some(value) if event.change_position().is_none() => {
                let index_key = self.filter.position(&event.change.key, value).unwrap_or_default();
                Start::Rest { base: event.place.round, last: Some((index_key, event.change.key.clone())) }
            }
            _ => Start::At(event.place.next()),
        }
    }

    /// Returns the start for another watcher that continues with what this one has not read yet. Only for use right
    /// after an error.
    pub fn start_of_unread(&self) -> Option<Start> {
        match &self.stage {
            Stage::Current(current) => Some(Start::Rest { base: current.round(), last: current.last().cloned() }),
            Stage::Reading { from, .. } => Some(Start::At(*from)),
            Stage::Fed | Stage::Ended(_) => None,
        }
    }

    /// Returns the position up to which everything has been yielded, provided that the next call of
    /// [`poll_next`](Watcher::poll_next) returns nothing. `None` while the watcher reads the table or the current
    /// records.
    pub fn frontier(&self) -> Option<ChangePosition> {
        matches!(self.stage, Stage::Fed).then(|| self.hub.delivered_up_to())
    }
}

/// Returns the stage after the table was read up to `next`: fed if the hub feeds from there on.
fn stage(next: ChangePosition, fed: Option<ChangePosition>) -> Stage {
    match fed {
        Some(fed) if next >= fed => Stage::Fed,
        fed => Stage::Reading { from: next, fed },
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let unread_round = self.first_unread().map(|place| place.round).or(self.reading_round());
        self.hub.deregister(self.id, &self.filter, unread_round);
    }
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let stage = match &self.stage {
            Stage::Current(_) => "Current",
            Stage::Reading { .. } => "Reading",
            Stage::Fed => "Fed",
            Stage::Ended(_) => "Ended",
        };
        f.debug_struct("Watcher").field("id", &self.id).field("stage", &stage).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{NOTE, Stage as Bench, plan, value};
    use super::*;

    /// The hub may deliver changes after a watcher has looked at the table and before it joins.
    #[test]
    fn a_joining_watcher_reads_what_the_hub_has_already_passed() {
        let mut bench = Bench::new(u64::MAX / 2);
        // The hub feeds this watcher. So an event that it yields has been delivered by the hub.
        let mut fast = bench.watch(&plan(NOTE), Start::Now).expect("the watch starts");
        fast.until_fed();
        let write = [(1, Some(value(b"", None, 0))), (2, Some(value(b"", None, 0)))];
        let mut all: Vec<_> = (0..5).flat_map(|_| bench.apply(&write)).collect();
        let mut reader = bench.watch(&plan(NOTE), Start::At(ChangePosition::start_of(1))).expect("the watch starts");
        let stale = bench.hub.view().expect("the hub is open");
        all.extend(bench.apply(&write));
        all.iter().for_each(|expected| assert_eq!(fast.event(), *expected));
        reader.0.read(&stale).expect("memory reads");
        assert!(!reader.0.is_fed(), "it has not read round 6 yet");
        all.extend(bench.apply(&write));
        all.iter().for_each(|expected| assert_eq!(reader.event(), *expected));
        assert!(reader.poll().is_none() && reader.0.is_fed());
    }
}
