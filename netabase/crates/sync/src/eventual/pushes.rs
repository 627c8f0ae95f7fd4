//! Pushes the new writes of this node to all peers, as fast as each one takes them. A peer fetches what it does not get.
//!
//! Each peer has a window of unanswered bytes. So a burst of writes does not fill a slow link with messages that a cut would
//! lose, and that a fetch would send a second time.

mod gathering;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use libp2p::PeerId;
use tokio::sync::mpsc;

use self::gathering::Gathering;
use super::exchange::{ExchangeParts, SILENCE_MAX};
use super::message::Request;
use super::patches::RecentContributions;
use super::row::Row;
use crate::collections::HashMap;
use crate::network::Channel;
use crate::tasks::time::{self, Instant};

/// The size of a message, and of the smallest window. The last row may exceed it.
const PUSH_BYTES: usize = 32 << 10;
/// A window grows while its answers take less time. If a message waits for longer, all waiting ones are dropped.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The maximum number of messages that wait for one peer.
const WAITING_MAX: usize = 1_024;
/// A fetch brings whole texts, so it must not follow each keystroke.
const NEWS_PAUSE: Duration = Duration::from_secs(1);
/// How often unused windows are removed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

impl ExchangeParts {
    pub(super) async fn push(&self, own_rows: mpsc::Receiver<Vec<Row>>) {
        let mut windows: HashMap<PeerId, Window> = HashMap::default();
        let mut unanswered = FuturesUnordered::new();
        let mut pushed = RecentContributions::new(1, self.records.memory());
        let new_window = || Window::new(self.records.memory().budget().in_flight_bytes());
        let mut sweep = time::interval(SWEEP_INTERVAL);
        let mut own_rows = Gathering::new(own_rows, cfg!(target_family = "wasm"));
        loop {
            let changed = tokio::select! {
                biased;
                Some((peer, bytes, took)) = unanswered.next(), if !unanswered.is_empty() => {
                    windows.entry(peer).or_insert_with(new_window).on_answer(bytes, took);
                    vec![peer]
                }
                _ = sweep.tick() => {
                    windows.retain(|_, window| window.unanswered_bytes > 0);
                    continue;
                }
                rows = own_rows.next() => {
                    let Some(rows) = rows else { return };
                    self.pushing.note(&rows, Instant::now());
                    let requests = messages(rows).into_iter().map(|mut rows| {
                        let patches = pushed.shorten_all(&mut rows, |_| true);
                        Request::Push { rows, patches }
                    });
                    let payloads = Vec::from_iter(requests.filter_map(|request| self.encode(request).ok()));
                    let (receivers, now) = (self.peers.receivers(&self.network), Instant::now());
                    if receivers.is_empty() && self.peers.full_copy.is_some() {
                        self.network.dial_soon();
                    }
                    for peer in &receivers {
                        windows.entry(*peer).or_insert_with(new_window).queue(&payloads, now);
                    }
                    receivers
                }
            };
            let now = Instant::now();
            for peer in changed {
                while let Some(payload) = windows.get_mut(&peer).and_then(|window| window.take_next(now)) {
                    let bytes = payload.len();
                    let answer = self.network.request_until_silent(peer, Channel::Records, payload, SILENCE_MAX);
                    unanswered.push(async move { (peer, bytes, answer.await.ok().map(|_| now.elapsed())) });
                }
            }
        }
    }

    /// Lets the copies of clients fetch the writes that nobody pushes to them.
    pub(super) async fn tell_news(&self) {
        let Ok(payload) = self.encode(Request::News) else { return };
        let mut has_news = self.has_news.subscribe();
        // The last source may lack the writes of an earlier one. But it has just written, and so does not rest.
        while has_news.changed().await.is_ok() {
            let source = *has_news.borrow_and_update();
            for peer in self.peers.receivers(&self.network) {
                if Some(peer) != source && self.peers.is_client(peer) {
                    let answer =
                        self.network.request_until_silent(peer, Channel::Records, payload.clone(), SILENCE_MAX);
                    crate::tasks::spawn_local(async move { drop(answer.await) });
                }
            }
            time::sleep(NEWS_PAUSE).await;
        }
    }
}

/// The pushes to one peer.
#[derive(Debug)]
struct Window {
    /// The largest window. Twice as much may wait.
    bytes_max: usize,
    /// By how many bytes the window is larger than the smallest one.
    grown_bytes: usize,
    unanswered_bytes: usize,
    waiting: VecDeque<(Instant, Bytes)>,
}

impl Window {
    fn new(bytes_max: usize) -> Self {
        Window { bytes_max, grown_bytes: 0, unanswered_bytes: 0, waiting: VecDeque::new() }
    }

    fn queue(&mut self, payloads: &[Bytes], now: Instant) {
        self.drop_late(now);
        let mut bytes: usize = self.waiting.iter().map(|(_, payload)| payload.len()).sum();
        for payload in payloads {
            if self.waiting.len() == WAITING_MAX || bytes >= 2 * self.bytes_max {
                return;
            }
            bytes += payload.len();
            self.waiting.push_back((now, payload.clone()));
        }
    }

    /// Returns the next message if it may be sent. One always fits.
    fn take_next(&mut self, now: Instant) -> Option<Bytes> {
        self.drop_late(now);
        let bytes = self.unanswered_bytes + self.waiting.front()?.1.len();
        if self.unanswered_bytes > 0 && bytes > PUSH_BYTES + self.grown_bytes {
            return None;
        }
        self.unanswered_bytes = bytes;
        self.waiting.pop_front().map(|(_, payload)| payload)
    }

    /// Records how long the answer to a message took. `None` if there is none.
    fn on_answer(&mut self, bytes: usize, took: Option<Duration>) {
        self.unanswered_bytes -= bytes;
        if took.is_none_or(|took| took >= DELAY_MAX) {
            self.grown_bytes = 0;
        } else if !self.waiting.is_empty() {
            self.grown_bytes = (self.grown_bytes + 3 * bytes).min(self.bytes_max);
        }
    }

    /// The peer could not store the messages after a dropped one.
    fn drop_late(&mut self, now: Instant) {
        if self.waiting.front().is_some_and(|(queued_at, _)| now - *queued_at > DELAY_MAX) {
            self.waiting.clear();
        }
    }
}

/// Splits rows into messages of a limited size.
fn messages(rows: Vec<Row>) -> Vec<Vec<Row>> {
    let (mut messages, mut message, mut bytes) = (Vec::new(), Vec::new(), 0);
    for row in rows {
        bytes += row.bytes();
        message.push(row);
        if bytes >= PUSH_BYTES {
            messages.push(std::mem::take(&mut message));
            bytes = 0;
        }
    }
    messages.push(message);
    messages.retain(|message| !message.is_empty());
    messages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_reaches_a_fast_peer_and_not_a_slow_one() {
        for (took, expected) in [(Duration::from_millis(10), vec![1, 4, 16, 9]), (8 * DELAY_MAX, vec![1])] {
            let (mut window, mut now, mut rounds) = (Window::new(1 << 20), Instant::now(), Vec::new());
            window.queue(&vec![Bytes::from(vec![0; PUSH_BYTES]); 30], now);
            while let sent @ 1.. = std::iter::from_fn(|| window.take_next(now)).count() {
                (0..sent).for_each(|_| window.on_answer(PUSH_BYTES, Some(took)));
                rounds.push(sent);
                now += took;
            }
            assert_eq!(rounds, expected);
        }
    }
}
