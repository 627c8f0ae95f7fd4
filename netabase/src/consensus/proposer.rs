//! The leader's queue: collects commands while rounds are open, and proposes them in batches, one entry per round.
//!
//! Invariants:
//! - At most [`WINDOW`] appends are in flight.
//! - If an entry is not chosen in its round, its commands return to the front of the queue, in order.
//! - A leader drops no command, since its sender would detect that only after seconds.
//! - A node that no longer leads keeps no commands. Their senders send them again.
//! - While an epoch is being sealed, this node proposes only the seal and the no-ops that close failed rounds.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::entries::EntryFactory;
use super::guard::WINDOW;
use super::instance::AppendOutcome;
use crate::cluster::BatchDelay;
use crate::collections::HashMap;
use crate::command::{BATCH_BYTES, BatchBuilder, COMMANDS_MAX, EncodedCommand, Entry};
use crate::memory::{Memory, Part, Share};
use crate::tasks::time::Instant;

/// The maximum number of queued commands.
const QUEUE_COMMANDS: usize = 65_536;
/// How many commands per open round, or bytes in total, must be queued before another round is opened.
const BATCH_COMMANDS_MIN: usize = 16;
const BATCH_BYTES_MIN: usize = 128 << 10;
/// So many commands wait for no more. A bulk write then prepares its next writes while these are applied.
const BATCH_COMMANDS_ENOUGH: usize = 256;
/// Even a single command waits for an open round only for this time, or for this part of a slow round. Between regions, the fixed cost
/// of a round is small against the wait. Half of the window stays free for bulk writes.
const SPACING_MIN: Duration = Duration::from_millis(5);
const SPACING_PARTS: u32 = WINDOW as u32 / 2;
/// An entry has what the links carry in this time, so that the outcomes of a bulk write arrive steadily.
const ENTRY_TIME: Duration = Duration::from_millis(500);
const ENTRY_BYTES_MIN: usize = 64 << 10;
/// The first pause before this node tries again to close a failed round. It doubles up to [`RETRY_MAX`].
const RETRY: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// The queue is full, and none of the commands was queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProposerFull;

/// An entry to append.
#[derive(Clone, Debug)]
pub(crate) struct Proposal {
    pub(crate) number: u64,
    pub(crate) entry: Entry,
}

/// The queue and the open appends of this leader.
#[derive(Debug, Default)]
pub(crate) struct Proposer {
    queue: VecDeque<EncodedCommand>,
    queued: Share,
    open: HashMap<u64, OpenProposal>,
    next: u64,
    leads: bool,
    delay: BatchDelay,
    /// How long the last round has taken.
    round_time: Duration,
    /// The measured rate of the links to a majority.
    bytes_per_second: Option<u64>,
    /// The maximum number of failed rounds that a no-op has to close, and when to try next. 0 and `None` while this
    /// node does not lead.
    failed_rounds: usize,
    retry: Option<Retry>,
    /// The body of the seal, once the epoch is to end, and the number of the append that carries it.
    seal: Option<Bytes>,
    seal_open: Option<u64>,
}

#[derive(Debug)]
struct OpenProposal {
    commands: Vec<EncodedCommand>,
    /// Whether this is a no-op, and no round has failed since it was appended.
    closing: bool,
    since: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Retry {
    at: Instant,
    pause: Duration,
}

impl Proposer {
    pub(crate) fn new(memory: &Memory) -> Self {
        Proposer { queued: memory.share(Part::Queues), ..Proposer::default() }
    }

    /// Queues all of the commands, or none of them. An empty queue takes commands of any size.
    pub(crate) fn push(
        &mut self,
        commands: impl ExactSizeIterator<Item = EncodedCommand> + Clone,
    ) -> Result<(), ProposerFull> {
        let bytes: usize = commands.clone().map(|command| command.as_bytes().len()).sum();
        let has_room = self.queue.is_empty() || self.queued.has_room_for(bytes);
        if self.queue.len() + commands.len() > QUEUE_COMMANDS || !has_room {
            return Err(ProposerFull);
        }
        self.queued.add(bytes);
        self.queue.extend(commands);
        Ok(())
    }

    /// Returns the next entry to append, if a round is free and an entry is due.
    pub(crate) fn next(&mut self, now: Instant, entries: &EntryFactory) -> Option<Proposal> {
        if self.open.len() >= WINDOW {
            return None;
        }
        let closing = self.retry.is_some_and(|retry| retry.at <= now);
        if let Some(seal) = self.seal.clone().filter(|_| !closing) {
            return self.next_seal(now, entries, seal);
        }
        if closing {
            // One append closes only the lowest failed round. If it fails, the next one follows after a pause.
            if let Some(retry) = &mut self.retry {
                retry.at = now + retry.pause;
                retry.pause = (retry.pause * 2).min(RETRY_MAX);
            }
        } else if self.retry.is_some() || !self.is_round_due(now) {
            return None;
        }
        let mut batch = BatchBuilder::new();
        let mut commands = Vec::new();
        if !closing {
            batch = BatchBuilder::with_room(self.queue.len(), self.queued.used_bytes().min(self.entry_bytes()));
            commands.reserve(self.queue.len().min(COMMANDS_MAX));
            let stop_at_bytes = self.queued.used_bytes().saturating_sub(self.entry_bytes());
            while let Some(command) = self.queue.front() {
                if self.queued.used_bytes() <= stop_at_bytes || !batch.push(command) {
                    break;
                }
                self.queued.subtract(command.as_bytes().len());
                commands.extend(self.queue.pop_front());
            }
        }
        let number = self.next;
        self.next += 1;
        self.open.insert(number, OpenProposal { commands, closing, since: now });
        Some(Proposal { number, entry: entries.of(batch) })
    }

    pub(crate) fn set_rate(&mut self, bytes_per_second: Option<u64>) {
        self.bytes_per_second = bytes_per_second;
    }

    /// Returns the size at which an entry gets no further command.
    fn entry_bytes(&self) -> usize {
        let carried = |rate: u64| (rate as f64 * ENTRY_TIME.as_secs_f64()) as usize;
        self.bytes_per_second.map_or(BATCH_BYTES, carried).max(ENTRY_BYTES_MIN)
    }

    fn next_seal(&mut self, now: Instant, entries: &EntryFactory, body: Bytes) -> Option<Proposal> {
        if self.seal_open.is_some() {
            return None;
        }
        let number = self.next;
        self.next += 1;
        self.seal_open = Some(number);
        self.open.insert(number, OpenProposal { commands: Vec::new(), closing: false, since: now });
        Some(Proposal { number, entry: entries.of_body(body) })
    }

    /// Proposes this seal as soon as a round is free. Queued commands wait for the next epoch.
    pub(crate) fn seal(&mut self, body: Bytes) {
        self.seal.get_or_insert(body);
    }

    /// Returns whether the epoch is being sealed. The leader then accepts no commands.
    pub(crate) fn is_sealing(&self) -> bool {
        self.seal.is_some()
    }

    /// Returns whether the queued commands should get a round now. Each round has a fixed cost on every node, so more
    /// commands must be queued the more rounds are open.
    fn is_round_due(&mut self, now: Instant) -> bool {
        if self.queue.is_empty() {
            return false;
        }
        let is_delayed = self.delay.delays(now, self.commands());
        let is_large = self.queued.used_bytes() >= BATCH_BYTES_MIN || self.queue.len() >= BATCH_COMMANDS_ENOUGH;
        let has_waited = self.spaced_until().is_some_and(|until| until <= now);
        is_large || (!is_delayed && (has_waited || self.queue.len() >= self.open.len() * BATCH_COMMANDS_MIN))
    }

    /// Returns until when a few commands wait for the open rounds.
    fn spaced_until(&self) -> Option<Instant> {
        let newest = self.open.values().map(|open| open.since).max()?;
        Some(newest + SPACING_MIN.max(self.round_time / SPACING_PARTS))
    }

    /// Returns the number of commands in the queue and in open rounds.
    fn commands(&self) -> usize {
        self.queue.len() + self.open.values().map(|open| open.commands.len()).sum::<usize>()
    }

    /// Handles the result of an append. Returns `false` if this node must stop leading.
    pub(crate) fn on_appended(&mut self, now: Instant, number: u64, appended: AppendOutcome) -> bool {
        let Some(open) = self.open.remove(&number) else { return true };
        // A seal that was not chosen is proposed again. A chosen seal ends this epoch and this queue.
        self.seal_open.take_if(|seal| *seal == number && !matches!(appended, AppendOutcome::Chosen(_)));
        match appended {
            // The no-op got a new round, so no failed round is left below it.
            AppendOutcome::Chosen(_) if open.closing => self.closed(now, self.failed_rounds),
            AppendOutcome::Chosen(_) => {
                self.round_time = now.saturating_duration_since(open.since);
                self.delay.on_batch_done(now, self.round_time, self.commands() + open.commands.len());
            }
            AppendOutcome::Railroaded | AppendOutcome::Converged => {
                self.closed(now, 1);
                self.queue_again(open.commands);
            }
            // This node keeps the entry as accepted, and closing the round chooses it. If this node no longer leads,
            // the next leader closes the round.
            AppendOutcome::NoQuorum | AppendOutcome::NotProposed if !self.leads => {}
            AppendOutcome::NoQuorum => self.on_round_failed(now),
            AppendOutcome::NotProposed => {
                self.on_round_failed(now);
                self.queue_again(open.commands);
            }
            AppendOutcome::Lost | AppendOutcome::InstanceEnded => return false,
        }
        true
    }

    fn queue_again(&mut self, commands: Vec<EncodedCommand>) {
        for command in commands.into_iter().rev() {
            self.queued.add(command.as_bytes().len());
            self.queue.push_front(command);
        }
    }

    fn on_round_failed(&mut self, now: Instant) {
        self.failed_rounds += 1;
        self.retry.get_or_insert(Retry { at: now, pause: RETRY });
        // A no-op in flight has got its round already, so its success proves nothing about this one.
        self.open.values_mut().for_each(|open| open.closing = false);
    }

    pub(crate) fn has_failed_round(&self) -> bool {
        self.failed_rounds > 0
    }

    fn closed(&mut self, now: Instant, rounds: usize) {
        self.failed_rounds = self.failed_rounds.saturating_sub(rounds);
        self.retry = (self.failed_rounds > 0).then_some(Retry { at: now, pause: RETRY });
    }

    /// Returns when to close the next failed round. `None` while no round is free: the member would otherwise loop
    /// without a pause.
    pub(crate) fn retry_at(&self) -> Option<Instant> {
        self.retry.filter(|_| self.open.len() < WINDOW).map(|retry| retry.at)
    }

    /// Returns when the queued commands stop waiting for more, if they can get a round then.
    pub(crate) fn delayed_until(&self) -> Option<Instant> {
        if self.queue.is_empty() || self.open.len() >= WINDOW || self.seal.is_some() || self.retry.is_some() {
            return None;
        }
        self.delay.until().or_else(|| self.spaced_until())
    }

    /// Returns the number of appends in flight.
    pub(crate) fn open(&self) -> usize {
        self.open.len()
    }

    /// Returns how long the oldest append has been in flight.
    pub(crate) fn oldest(&self, now: Instant) -> Duration {
        self.open.values().map(|open| now.saturating_duration_since(open.since)).max().unwrap_or_default()
    }

    /// Records that this node now leads. It has no open or failed rounds under its new ballot.
    pub(crate) fn lead(&mut self) {
        self.leads = true;
    }

    /// Records that this node no longer leads. Drops the queue, while open appends still return.
    pub(crate) fn step_down(&mut self) {
        self.leads = false;
        self.delay = BatchDelay::default();
        self.queue.clear();
        self.queued.set_used_bytes(0);
        self.failed_rounds = 0;
        self.retry = None;
        self.seal = None;
        self.seal_open = None;
    }

    /// Records that the Paxos instance has ended, and all its appends with it.
    pub(crate) fn reset(&mut self) {
        self.step_down();
        self.open.clear();
    }
}

#[cfg(test)]
mod tests;
