//! The queue of one watcher, between the hub and the watcher.
//!
//! Invariants:
//! - The queue is bounded in events and in bytes.
//! - After the feed is cut at a position, nothing from there on is queued. So a watcher that has emptied the queue
//!   continues at that position of the change table and misses nothing.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use super::Event;
use crate::storage::{Change, ChangePosition};
use crate::sync::lock;

/// The maximum number of events that wait for a watcher.
const QUEUE_EVENTS: usize = 1_024;
/// The maximum size of the queued events. A single event may be larger.
const QUEUE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Inbox(Mutex<State>);

#[derive(Debug)]
struct State {
    queue: VecDeque<Event>,
    bytes: usize,
    feed: Feed,
    /// The oldest round that the watcher needs, while it reads the table or the current records.
    reading: Option<u64>,
    closed: bool,
    reader: Option<Waker>,
}

/// Which of the watcher's changes are in the queue.
#[derive(Clone, Copy, Debug)]
enum Feed {
    /// All from this position on.
    From(ChangePosition),
    /// All before this position, and none after it.
    Cut(ChangePosition),
}

/// The result of taking the next event.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TakeResult {
    Event(Event),
    /// Nothing is queued from this position on. The watcher must read the change table.
    Cut(ChangePosition),
    /// The queue is empty. The waker is stored.
    Nothing,
    /// The queue is empty, and the hub is closed.
    Closed,
}

impl Inbox {
    /// Creates the inbox of a watcher that reads the table from `from` on, until it joins.
    pub(super) fn new(from: ChangePosition) -> Inbox {
        let (queue, feed) = (VecDeque::new(), Feed::Cut(from));
        Inbox(Mutex::new(State { queue, bytes: 0, feed, reading: Some(from.round), closed: false, reader: None }))
    }

    /// Queues all changes from `from` on. Called by the hub when a watcher joins.
    pub(super) fn feed_from(&self, from: ChangePosition) {
        lock(&self.0).feed = Feed::From(from);
    }

    /// Queues a change that matches the watcher's filter. If the queue is full, cuts the feed here.
    pub(super) fn push(&self, place: ChangePosition, change: &Arc<Change>) -> Option<Waker> {
        let mut state = lock(&self.0);
        match state.feed {
            Feed::From(from) if place >= from => {
                let bytes = state.bytes + change.encoded_bytes();
                let full = state.queue.len() >= QUEUE_EVENTS || bytes > QUEUE_BYTES;
                if full && !state.queue.is_empty() {
                    state.feed = Feed::Cut(place);
                } else {
                    state.bytes = bytes;
                    state.queue.push_back(Event::of(place, Arc::clone(change)));
                }
                state.reader.take()
            }
            _ => None,
        }
    }

    /// Cuts the feed: no change from `place` on will be queued.
    pub(super) fn cut(&self, place: ChangePosition) -> Option<Waker> {
        let mut state = lock(&self.0);
        if let Feed::From(from) = state.feed {
            state.feed = Feed::Cut(place.max(from));
        }
        state.reader.take()
    }

    /// Closes the inbox. Queued events can still be taken.
    pub(super) fn close(&self) -> Option<Waker> {
        let mut state = lock(&self.0);
        state.closed = true;
        state.reader.take()
    }

    /// Returns the position before which every change was taken. The hub must have delivered up to `delivered` before the call.
    pub(super) fn first_unread(&self, delivered: ChangePosition) -> ChangePosition {
        let state = lock(&self.0);
        match (state.queue.front(), state.feed) {
            (Some(event), _) => event.place,
            (None, Feed::Cut(place)) => place,
            (None, Feed::From(from)) => from.max(delivered),
        }
    }

    pub(super) fn set_reading(&self, round: Option<u64>) {
        lock(&self.0).reading = round;
    }

    /// Returns the oldest round that the watcher has yet to read from the table. `None` while the hub feeds it.
    pub(super) fn unread_round(&self) -> Option<u64> {
        let state = lock(&self.0);
        match state.feed {
            Feed::Cut(place) => state.reading.or(Some(place.round)),
            Feed::From(_) => state.reading,
        }
    }

    pub(super) fn take(&self, reader: &Waker) -> TakeResult {
        let mut state = lock(&self.0);
        if let Some(event) = state.queue.pop_front() {
            state.bytes -= event.change.encoded_bytes();
            return TakeResult::Event(event);
        }
        match state.feed {
            _ if state.closed => TakeResult::Closed,
            Feed::Cut(place) => TakeResult::Cut(place),
            Feed::From(_) => {
                state.reader = Some(reader.clone());
                TakeResult::Nothing
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::schema::RecordId;

    fn change(bytes: usize) -> Arc<Change> {
        let after = Some(Bytes::from(vec![0; bytes]));
        Arc::new(Change { record: RecordId(1), key: Bytes::new(), before: None, after })
    }

    fn place(position: u32) -> ChangePosition {
        ChangePosition { round: 1, position }
    }

    fn drain(inbox: &Inbox) -> (usize, TakeResult) {
        let mut events = 0;
        loop {
            match inbox.take(Waker::noop()) {
                TakeResult::Event(event) => {
                    assert_eq!(event.place, place(events));
                    events += 1;
                }
                other => return (events as usize, other),
            }
        }
    }

    #[test]
    fn a_full_queue_cuts_the_feed_where_there_was_no_room() {
        for (bytes, room) in [(1, QUEUE_EVENTS), (100 << 10, 10), (2 << 20, 1)] {
            let inbox = Inbox::new(place(0));
            let change = change(bytes);
            assert_eq!(inbox.push(place(0), &change).map(drop), None);
            assert_eq!(inbox.take(Waker::noop()), TakeResult::Cut(place(0)), "the hub does not feed it yet");
            inbox.feed_from(place(0));
            for position in 0..2 * QUEUE_EVENTS as u32 {
                inbox.push(place(position), &change);
            }
            assert_eq!(drain(&inbox), (room, TakeResult::Cut(place(room as u32))), "of {bytes} bytes each");
            // The feed does not continue when there is room again, because a change was left out.
            inbox.push(place(9_999), &change);
            assert_eq!(drain(&inbox), (0, TakeResult::Cut(place(room as u32))));
        }
    }

    #[test]
    fn changes_before_the_feed_position_are_not_queued() {
        let inbox = Inbox::new(place(0));
        inbox.feed_from(place(2));
        for position in 0..2 {
            inbox.push(place(position), &change(1));
        }
        assert_eq!(inbox.take(Waker::noop()), TakeResult::Nothing);
        inbox.cut(place(1));
        assert_eq!(inbox.take(Waker::noop()), TakeResult::Cut(place(2)), "the watcher must not go back");
        inbox.close();
        assert_eq!(inbox.take(Waker::noop()), TakeResult::Closed);
    }
}
