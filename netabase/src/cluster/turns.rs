//! Lets a transaction that has lost a conflict go first, in the whole cluster.
//!
//! ```text
//! first conflict ─▶ a loser: the queues of other nodes wait before they run a closure with the lost claims
//! next conflicts ─▶ a holder: each node delays all writes to what it has read, until its next commit
//! ```
//! Otherwise the leader wins every race, because it applies each round first, and a plain put always wins. Every node also applies
//! the transactions that had a conflict, so all know the same losers in the same order.
//!
//! `handle/transaction/queue.rs` orders the calls of one handle. It prevents their conflicts in memory, and commits them in groups.
//! This file orders those queues and plain writes. They share nothing but the log, so it can act only after a conflict.
//!
//! Invariants:
//! - This only delays writes, and no outcome depends on it.
//! - A loser waits only for those that have lost earlier, so no two wait for each other.
//! - Nothing waits for a turn that has begun after its own wait. So losers do not starve the others either.
//! - A turn that is not used ends by itself.

mod budgets;
mod hold;

use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;

use self::budgets::Budgets;
use self::hold::{Hold, Target};
use crate::command::{Action, Read, RecordKey, SessionId, Transaction};
use crate::machine::Attempt;
use crate::schema::Catalog;
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// The length of a turn, unless its loser asks for more.
pub(crate) const TURN_TIME: Duration = Duration::from_millis(250);
/// More than twice the time for which a closure can read.
pub(crate) const TURN_TIME_MAX: Duration = Duration::from_secs(12);
/// How long a queue waits before a run, in addition to the turn of one loser.
const WAIT_MAX: Duration = Duration::from_secs(1);
const LOSERS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Turns {
    losers: Mutex<Losers>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Losers {
    /// In the order of their first conflicts.
    all: Vec<Loser>,
    budgets: Budgets,
}

#[derive(Debug)]
struct Loser {
    session: SessionId,
    queue: Option<u64>,
    claims: Vec<RecordKey>,
    conflicts: u32,
    since: Instant,
    lost_at: Instant,
    hold: Option<Hold>,
    /// The end of its turn. It keeps its position for [`TURN_TIME_MAX`] after that.
    deadline: Instant,
}

/// Who sends a write.
#[derive(Clone, Copy)]
pub(crate) enum Writer {
    /// This handle, with its session if that is open.
    Local(Option<SessionId>),
    /// A client of this node. It waits for its own holders itself, before it numbers a command. If it waited here, its session would
    /// stop after 1,024 further commands, and with it the commit of the holder.
    #[cfg(feature = "paxos")]
    Client(SessionId),
}

impl Turns {
    /// Updates the losers after a round was applied.
    pub(crate) fn on_attempts(&self, attempts: &[Attempt]) {
        let mut losers = lock(&self.losers);
        if losers.all.is_empty() && !attempts.iter().any(|attempt| attempt.had_conflict) {
            return;
        }

        let now = time::now();
        losers.all.retain(|loser| loser.deadline + TURN_TIME_MAX > now);
        let mut has_changed = false;
        for attempt in attempts {
            match losers.position_of(attempt.session, &attempt.transaction) {
                position if attempt.had_conflict => losers.on_conflict(now, position, attempt),
                Some(position) => losers.on_commit(now, position),
                None => continue,
            }
            has_changed = true;
        }
        if has_changed {
            self.changed.notify_waiters();
        }
    }

    /// Ends all waits.
    pub(super) fn clear(&self) {
        lock(&self.losers).all.clear();
        self.changed.notify_waiters();
    }

    pub(crate) fn has_losers(&self, claims: &[RecordKey]) -> bool {
        lock(&self.losers).all.iter().any(|loser| loser.has_any(claims) && loser.deadline > time::now())
    }

    pub(crate) fn has_holders(&self) -> bool {
        lock(&self.losers).all.iter().any(|loser| loser.hold.is_some() && loser.deadline > time::now())
    }

    /// Waits for the losers of these claims that are ahead of this queue.
    pub(super) async fn wait_to_run(&self, session: Option<SessionId>, queue: Option<u64>, claims: &[RecordKey]) {
        let began = time::now();
        self.wait(|losers, now| {
            let own = session.and_then(|session| losers.position(session, queue, |loser| loser.has_any(claims)));
            let first = losers.ahead_of(own, now).find(|loser| loser.since <= began && loser.has_any(claims))?;
            Some(first.deadline.min(began + WAIT_MAX + first.turn_time()))
        })
        .await;
    }

    /// Waits for the holders whose reads this action would change.
    pub(crate) async fn wait_to_write(&self, writer: Writer, action: &Action, catalog: &Catalog) {
        let began = time::now();
        let (session, is_client) = match writer {
            Writer::Local(session) => (session, false),
            #[cfg(feature = "paxos")]
            Writer::Client(session) => (Some(session), true),
        };
        let was_awaited = |loser: &Loser| is_client && Some(loser.session) == session && loser.has_asked_for_hold();

        let targets = Vec::from_iter(action.writes().iter().filter_map(|write| Target::of(write, catalog)));
        let is_in_the_way = |hold: &Hold| hold.since <= began && targets.iter().any(|target| hold.covers(target));
        self.wait(|losers, now| {
            let own = match (session, action) {
                (Some(session), Action::Transact(transaction)) => losers.position_of(session, transaction),
                _ => None,
            };
            let first = losers
                .ahead_of(own, now)
                .find(|loser| !was_awaited(loser) && loser.hold.as_ref().is_some_and(is_in_the_way))?;
            Some(first.deadline)
        })
        .await;
    }

    async fn wait(&self, deadline: impl Fn(&Losers, Instant) -> Option<Instant>) {
        loop {
            let changed = self.changed.notified();
            let now = time::now();
            let Some(deadline) = deadline(&lock(&self.losers), now).filter(|deadline| now < *deadline) else { return };
            let _ = time::timeout_at(deadline, changed).await;
        }
    }
}

impl Losers {
    fn position_of(&self, session: SessionId, transaction: &Transaction) -> Option<usize> {
        let claims = || transaction.reads.iter().flat_map(Read::claims);
        let queue = transaction.turn.map(|turn| turn.queue);
        self.position(session, queue, |loser| claims().any(|claim| loser.claims.contains(&claim)))
    }

    /// A first commit names no queue, so a loser is recognised by its claims until it holds others.
    fn position(&self, session: SessionId, queue: Option<u64>, shares_claim: impl Fn(&Loser) -> bool) -> Option<usize> {
        let has_queue = |loser: &Loser| loser.session == session && queue.is_some() && loser.queue == queue;
        let has_claim = |loser: &Loser| loser.session == session && !loser.has_asked_for_hold() && shares_claim(loser);
        self.all.iter().position(has_queue).or_else(|| self.all.iter().position(has_claim))
    }

    fn ahead_of(&self, position: Option<usize>, now: Instant) -> impl Iterator<Item = &Loser> {
        self.all.iter().take(position.unwrap_or(usize::MAX)).filter(move |loser| loser.deadline > now)
    }

    fn on_conflict(&mut self, now: Instant, position: Option<usize>, attempt: &Attempt) {
        let Attempt { session, transaction, lost, .. } = attempt;
        let end = self.all.len();
        if position.is_none() {
            if end == LOSERS_MAX || (lost.is_empty() && transaction.turn.is_none()) {
                return;
            }
            self.all.push(Loser::new(now, *session));
        }

        let loser = &mut self.all[position.unwrap_or(end)];
        loser.end_turn(now, &mut self.budgets);
        loser.conflicts = loser.conflicts.saturating_add(1);
        loser.queue = transaction.turn.map(|turn| turn.queue);
        // The keys of an attempt share the memory of its whole log entry.
        loser.claims = lost.iter().map(|(record, key)| (*record, Bytes::copy_from_slice(key))).collect();

        let held_since = loser.hold.as_ref().map_or(now, |hold| hold.since);
        let time = match transaction.turn {
            Some(turn) => Duration::from_millis(turn.hold_ms.into()),
            // It has not asked for a turn. A hold may be of no use to it, so it gets few.
            None if loser.conflicts > 2 && loser.conflicts.is_power_of_two() => TURN_TIME + 2 * (now - loser.lost_at),
            None => Duration::ZERO,
        };
        loser.lost_at = now;
        loser.hold = (!time.is_zero()).then(|| Hold::new(transaction, held_since, time, loser.conflicts));
        loser.begin_turn(now, &mut self.budgets);
    }

    /// Those who may have waited for the winner get their whole time again.
    fn on_commit(&mut self, now: Instant, position: usize) {
        let mut winner = self.all.remove(position);
        winner.end_turn(now, &mut self.budgets);

        for loser in &mut self.all[position..] {
            if loser.deadline > now && (winner.hold.is_some() || loser.has_any(&winner.claims)) {
                loser.end_turn(now, &mut self.budgets);
                loser.begin_turn(now, &mut self.budgets);
            }
        }
    }
}

impl Loser {
    fn new(now: Instant, session: SessionId) -> Loser {
        Loser {
            session,
            queue: None,
            claims: Vec::new(),
            conflicts: 0,
            since: now,
            lost_at: now,
            hold: None,
            deadline: now,
        }
    }

    fn has_any(&self, claims: &[RecordKey]) -> bool {
        self.claims.iter().any(|claim| claims.contains(claim))
    }

    fn has_asked_for_hold(&self) -> bool {
        self.queue.is_some() && self.hold.is_some()
    }

    fn turn_time(&self) -> Duration {
        self.hold.as_ref().map_or(TURN_TIME, |hold| hold.time.min(TURN_TIME_MAX))
    }

    fn begin_turn(&mut self, now: Instant, budgets: &mut Budgets) {
        if let Some(user) = self.session.user()
            && self.hold.is_some()
            && !budgets.take(now, user, self.turn_time())
        {
            self.hold = None;
        }
        self.deadline = now + self.turn_time();
    }

    fn end_turn(&mut self, now: Instant, budgets: &mut Budgets) {
        if let Some(user) = self.session.user()
            && self.hold.is_some()
        {
            budgets.give_back(user, self.deadline.saturating_duration_since(now));
        }
        self.deadline = now;
    }
}
