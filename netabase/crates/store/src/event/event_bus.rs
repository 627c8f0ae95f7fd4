//! Publishes events to any number of readers. Each reader has its own bounded queue.
//!
//! The node publishes the events, and the handle reads them.
//!
//! Invariants:
//! - Publishing never waits.
//! - A slow reader keeps the newest events, and gets the number of those it missed instead of them.
//! - Dropping a reader unsubscribes it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};

use crate::sync::lock;

/// The maximum number of events that wait for a reader.
const QUEUE_EVENTS: usize = 256;

/// Publishes events of type `T`.
#[derive(Debug)]
pub struct EventBus<T> {
    /// `None` once the bus is closed.
    readers: Mutex<Option<Vec<Weak<Queue<T>>>>>,
}

impl<T: Clone> EventBus<T> {
    pub fn new() -> Arc<Self> {
        Arc::new(EventBus { readers: Mutex::new(Some(Vec::new())) })
    }

    /// Subscribes a reader to all events from now on.
    pub fn read(&self) -> EventReader<T> {
        let mut readers = lock(&self.readers);
        let queue = Arc::new(Queue::new(readers.is_none()));
        if let Some(readers) = &mut *readers {
            readers.retain(|reader| reader.strong_count() > 0);
            readers.push(Arc::downgrade(&queue));
        }
        EventReader(queue)
    }

    pub fn publish(&self, event: &T) {
        // Wake the readers without the lock, because a waker may run code that uses the bus.
        for reader in self.queues() {
            wake(reader.push(event.clone()));
        }
    }

    /// Closes the bus. Readers still get the queued events.
    pub fn close(&self) {
        let readers = lock(&self.readers).take().unwrap_or_default();
        for reader in readers.iter().filter_map(Weak::upgrade) {
            wake(reader.close());
        }
    }

    fn queues(&self) -> Vec<Arc<Queue<T>>> {
        lock(&self.readers).iter().flatten().filter_map(Weak::upgrade).collect()
    }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// A subscription to the bus.
#[derive(Debug)]
pub struct EventReader<T>(Arc<Queue<T>>);

/// An item that a reader gets.
#[derive(Debug, PartialEq, Eq)]
pub enum ReadItem<T> {
    Event(T),
    /// The number of events that were dropped before the next one, because the queue was full.
    Missed(u64),
}

impl<T> EventReader<T> {
    /// Returns the next item; `None` after the last event of a closed bus.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<ReadItem<T>>> {
        let mut state = lock(&self.0.0);
        match std::mem::take(&mut state.missed) {
            0 => {}
            missed => return Poll::Ready(Some(ReadItem::Missed(missed))),
        }
        match state.events.pop_front() {
            Some(event) => Poll::Ready(Some(ReadItem::Event(event))),
            None if state.closed => Poll::Ready(None),
            None => {
                state.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

#[derive(Debug)]
struct Queue<T>(Mutex<State<T>>);

#[derive(Debug)]
struct State<T> {
    events: VecDeque<T>,
    missed: u64,
    closed: bool,
    reader: Option<Waker>,
}

impl<T> Queue<T> {
    fn new(closed: bool) -> Self {
        Queue(Mutex::new(State { events: VecDeque::new(), missed: 0, closed, reader: None }))
    }

    fn push(&self, event: T) -> Option<Waker> {
        let mut state = lock(&self.0);
        if state.events.len() >= QUEUE_EVENTS {
            // Drop the oldest event, because new events matter more.
            state.events.pop_front();
            state.missed += 1;
        }
        state.events.push_back(event);
        state.reader.take()
    }

    fn close(&self) -> Option<Waker> {
        let mut state = lock(&self.0);
        state.closed = true;
        state.reader.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(reader: &mut EventReader<usize>) -> Poll<Option<ReadItem<usize>>> {
        reader.poll_next(&mut Context::from_waker(Waker::noop()))
    }

    fn event(at: usize) -> Poll<Option<ReadItem<usize>>> {
        Poll::Ready(Some(ReadItem::Event(at)))
    }

    #[test]
    fn a_slow_reader_keeps_the_newest_events_and_the_missed_count() {
        let event_bus = EventBus::new();
        let (mut slow, mut quick) = (event_bus.read(), event_bus.read());
        for at in 0..QUEUE_EVENTS + 7 {
            event_bus.publish(&at);
            assert_eq!(next(&mut quick), event(at), "a slow reader must not delay it");
        }
        assert_eq!(next(&mut slow), Poll::Ready(Some(ReadItem::Missed(7))));
        for at in 7..QUEUE_EVENTS + 7 {
            assert_eq!(next(&mut slow), event(at));
        }
        assert_eq!(next(&mut slow), Poll::Pending, "reported once");
    }

    #[test]
    fn events_published_before_close_are_delivered() {
        let event_bus = EventBus::new();
        let mut reader = event_bus.read();
        event_bus.publish(&1);
        event_bus.close();
        event_bus.publish(&2);
        assert_eq!(next(&mut reader), event(1));
        assert_eq!((next(&mut reader), next(&mut reader)), (Poll::Ready(None), Poll::Ready(None)));
        assert_eq!(next(&mut event_bus.read()), Poll::Ready(None), "a late reader gets nothing");
    }

    #[test]
    fn dropped_readers_are_removed() {
        let event_bus = EventBus::new();
        event_bus.publish(&0);
        let stays = event_bus.read();
        (0..100).for_each(|_| drop(event_bus.read()));
        assert!(lock(&event_bus.readers).as_ref().unwrap().len() <= 2);
        event_bus.publish(&1);
        assert_eq!(next(&mut { stays }), event(1), "earlier events are not delivered");
    }

    #[tokio::test]
    async fn a_waiting_reader_is_woken() {
        let event_bus = EventBus::new();
        let mut reader = event_bus.read();
        let waiting = tokio::spawn(async move {
            let mut read = Vec::new();
            while let Some(ReadItem::Event(event)) = std::future::poll_fn(|cx| reader.poll_next(cx)).await {
                read.push(event);
            }
            read
        });
        for at in 0..3 {
            tokio::task::yield_now().await;
            event_bus.publish(&at);
        }
        tokio::task::yield_now().await;
        event_bus.close();
        assert_eq!(waiting.await.unwrap(), [0, 1, 2]);
    }
}
