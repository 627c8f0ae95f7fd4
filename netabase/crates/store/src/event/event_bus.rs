//! Publishes events to any number of readers, through a broadcast channel of tokio.
//!
//! The node publishes the events, and the handle reads them.
//!
//! Invariants:
//! - Publishing never waits.
//! - A slow reader keeps the newest events, and gets the number of those it missed instead of them.
//! - Dropping a reader unsubscribes it.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use tokio::sync::broadcast::error::RecvError;
use tokio::sync::broadcast::{self, Receiver, Sender};
use tokio::task::coop::unconstrained;

use crate::sync::lock;

/// The maximum number of events that wait for a reader.
const QUEUE_EVENTS: usize = 256;

/// Publishes events of type `T`.
#[derive(Debug)]
pub struct EventBus<T> {
    /// `None` once the bus is closed.
    sender: Mutex<Option<Sender<T>>>,
}

impl<T: Clone> EventBus<T> {
    pub fn new() -> Arc<Self> {
        Arc::new(EventBus { sender: Mutex::new(Some(Sender::new(QUEUE_EVENTS))) })
    }

    /// Subscribes a reader to all events from now on.
    pub fn read(&self) -> EventReader<T>
    where
        T: Send + 'static,
    {
        let receiver = match &*lock(&self.sender) {
            Some(sender) => sender.subscribe(),
            // A channel without a sender is closed.
            None => broadcast::channel(1).1,
        };
        EventReader(Mutex::new(receive(receiver)))
    }

    pub fn publish(&self, event: &T) {
        // Wake the readers without the lock, because a waker may run code that uses the bus.
        let sender = lock(&self.sender).clone();
        if let Some(sender) = sender {
            // This fails only if there is no reader.
            let _ = sender.send(event.clone());
        }
    }

    /// Closes the bus. Readers still get the queued events.
    pub fn close(&self) {
        let sender = lock(&self.sender).take();
        drop(sender);
    }
}

/// A subscription to the bus. The mutex only makes it `Sync`.
pub struct EventReader<T>(Mutex<Receiving<T>>);

/// Waits for the next event, and then gives the receiver back.
type Receiving<T> = Pin<Box<dyn Future<Output = (Result<T, RecvError>, Receiver<T>)> + Send>>;

/// An item that a reader gets.
#[derive(Debug, PartialEq, Eq)]
pub enum ReadItem<T> {
    Event(T),
    /// The number of events that were dropped before the next one, because the queue was full.
    Missed(u64),
}

impl<T: Clone + Send + 'static> EventReader<T> {
    /// Returns the next item; `None` after the last event of a closed bus.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<ReadItem<T>>> {
        let mut receiving = lock(&self.0);
        let (received, receiver) = ready!(receiving.as_mut().poll(cx));
        *receiving = receive(receiver);

        Poll::Ready(match received {
            Ok(event) => Some(ReadItem::Event(event)),
            Err(RecvError::Lagged(missed)) => Some(ReadItem::Missed(missed)),
            Err(RecvError::Closed) => None,
        })
    }
}

fn receive<T: Clone + Send + 'static>(mut receiver: Receiver<T>) -> Receiving<T> {
    // With tokio's budget, a reader that takes all queued events without waiting would stop after 128 of them.
    Box::pin(unconstrained(async move {
        let received = receiver.recv().await;
        (received, receiver)
    }))
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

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
        assert_eq!(lock(&event_bus.sender).as_ref().unwrap().receiver_count(), 1);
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
