//! Lets the transactions of one handle queue up if they contend for the same records.
//!
//! ```text
//! claims ─▶ the oldest queue that has one of them ─▶ turn: run on the open group, and join it ─▶ the last waiter sends the group
//! ```
//! A queue prevents conflicts, but it is in the memory of its handle, and has only closures. Against other handles and plain writes,
//! it gets its turn from `cluster/turns.rs`, which can act only after a conflict.
//!
//! Invariants:
//! - A turn only delays transactions. No outcome depends on it: `group` and the log check each run.
//! - A transaction is in one queue at a time, so no two wait for each other.
//! - Transactions that only read the same record share a group or a turn, so they do not take a round each.

mod turn;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use self::turn::{SharedTurn, Turn, Turnstile};
use super::group::Group;
use super::late_snapshot::{FirstRun, Opening};
use crate::client::nesting::is_nested;
use crate::collections::HashMap;
use crate::command::RecordKey;
use crate::sync::lock;

/// A changed record is busy until this many runs in a row have only read it. Otherwise one change would queue its readers forever.
const READS_UNTIL_CALM: u8 = 16;

/// A transaction inside another one has other queues, because it must not wait for the end of that one.
pub(crate) struct Queues {
    outer: Line,
    nested: Line,
}

/// The queues of one level of nesting.
#[derive(Clone)]
pub(super) struct Line(Arc<Mutex<Registry>>);

struct Registry {
    claims: HashMap<RecordKey, Claim>,
    next_number: u64,
}

struct Claim {
    queue: Arc<Queue>,
    holders: usize,
    reads_until_calm: u8,
}

struct Queue {
    number: u64,
    turnstile: Turnstile,
    newest_group: Mutex<Option<Group>>,
    /// Of the closures that have written in this queue.
    openings: Mutex<Vec<(Opening, FirstRun)>>,
    has_lost: AtomicBool,
}

/// A transaction in its queue.
pub(super) struct Place {
    line: Line,
    claims: BTreeSet<RecordKey>,
    queue: Arc<Queue>,
    turn: Option<Turn>,
    shared_turn: Option<SharedTurn>,
}

impl Queues {
    pub(super) fn of_caller(&self) -> Line {
        if is_nested() { self.nested.clone() } else { self.outer.clone() }
    }
}

impl Default for Queues {
    fn default() -> Queues {
        let line = |next_number| Line(Arc::new(Mutex::new(Registry { claims: HashMap::default(), next_number })));
        // The cluster tells all queues of a session apart by their numbers.
        Queues { outer: line(0), nested: line(1 << 63) }
    }
}

impl std::fmt::Debug for Queues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queues").finish_non_exhaustive()
    }
}

impl Line {
    /// Returns a place in the oldest queue that changes any of these records, or has one of the changed ones. Otherwise in a new one.
    pub(super) fn enter(&self, changed: &[RecordKey], read: &[RecordKey]) -> Place {
        let mut registry = lock(&self.0);
        let queue = registry.oldest_queue(changed, read).unwrap_or_else(|| registry.new_queue());
        let mut place = Place { line: self.clone(), claims: BTreeSet::new(), queue, turn: None, shared_turn: None };
        place.register(&mut registry, changed, read);
        place
    }

    /// Returns `None` unless a run that begins like this, with this record, would have to run again in a queue.
    pub(super) fn first_run_of(&self, opening: Opening, key: &RecordKey) -> Option<FirstRun> {
        let registry = lock(&self.0);
        let openings = lock(&registry.busy(key)?.queue.openings);
        openings.iter().find(|(known, _)| *known == opening).map(|(_, first_run)| *first_run)
    }
}

impl Registry {
    fn busy(&self, key: &RecordKey) -> Option<&Claim> {
        self.claims.get(key).filter(|claim| claim.reads_until_calm > 0)
    }

    fn oldest_queue(&self, changed: &[RecordKey], read: &[RecordKey]) -> Option<Arc<Queue>> {
        let of_changed = changed.iter().filter_map(|key| self.claims.get(key));
        let of_read = read.iter().filter_map(|key| self.busy(key));
        of_changed.chain(of_read).map(|claim| &claim.queue).min_by_key(|queue| queue.number).cloned()
    }

    fn new_queue(&mut self) -> Arc<Queue> {
        self.next_number += 1;
        Arc::new(Queue {
            number: self.next_number,
            turnstile: Turnstile::new(),
            newest_group: Mutex::default(),
            openings: Mutex::default(),
            has_lost: AtomicBool::new(false),
        })
    }
}

impl Place {
    pub(super) fn queue_number(&self) -> u64 {
        self.queue.number
    }

    /// Moves to an older queue that contends for these claims. So transfers among a few accounts soon share one queue. Returns whether
    /// there is one.
    pub(super) fn move_to_rivals(&mut self, changed: &[RecordKey], read: &[RecordKey]) -> bool {
        let oldest = lock(&self.line.0).oldest_queue(changed, read);
        let Some(older) = oldest.filter(|queue| queue.number < self.queue.number) else { return false };
        self.queue = older;
        self.shared_turn = None;
        self.turn = None;
        true
    }

    /// Adds the claims of another run.
    pub(super) fn claim(&mut self, changed: &[RecordKey], read: &[RecordKey]) {
        let line = self.line.clone();
        let mut registry = lock(&line.0);
        self.register(&mut registry, changed, read);
        for key in read {
            if let Some(claim) = registry.claims.get_mut(key) {
                claim.reads_until_calm = claim.reads_until_calm.saturating_sub(1);
            }
        }
    }

    /// Lets the writers of all that a lost run has read queue up behind this place.
    pub(super) fn on_conflict(&mut self, read: &[RecordKey]) {
        self.queue.has_lost.store(true, Ordering::Relaxed);
        let line = self.line.clone();
        let mut registry = lock(&line.0);
        for key in read {
            self.hold(&mut registry, key);
        }
    }

    /// Whether the cluster may hold other writes for this queue.
    pub(super) fn queue_has_lost(&self) -> bool {
        self.queue.has_lost.load(Ordering::Relaxed)
    }

    fn register(&mut self, registry: &mut Registry, changed: &[RecordKey], read: &[RecordKey]) {
        for key in changed {
            self.hold(registry, key).reads_until_calm = READS_UNTIL_CALM;
        }
        for key in read {
            if registry.busy(key).is_some() {
                self.hold(registry, key);
            }
        }
    }

    fn hold<'r>(&mut self, registry: &'r mut Registry, key: &RecordKey) -> &'r mut Claim {
        let unclaimed = || Claim { queue: Arc::clone(&self.queue), holders: 0, reads_until_calm: 0 };
        let claim = registry.claims.entry(key.clone()).or_insert_with(unclaimed);
        if self.queue.number < claim.queue.number {
            claim.queue = Arc::clone(&self.queue);
        }
        claim.holders += usize::from(self.claims.insert(key.clone()));
        claim
    }

    pub(super) fn add_opening(&self, opening: Opening) {
        let mut openings = lock(&self.queue.openings);
        if openings.iter().all(|(known, _)| *known != opening) {
            openings.push((opening, FirstRun::Waits));
        }
    }

    /// Has no effect on an opening that was not added.
    pub(super) fn let_explore(&self, opening: Opening) {
        if let Some((_, first_run)) = lock(&self.queue.openings).iter_mut().find(|(known, _)| *known == opening) {
            *first_run = FirstRun::Explores;
        }
    }

    /// Takes the turn if no other transaction has it, or is about to commit.
    pub(super) fn try_take_turn(&mut self) -> bool {
        if self.turn.is_none() {
            self.turn = self.queue.turnstile.try_take();
        }
        self.turn.is_some() && !self.queue.turnstile.has_readers() && self.newest_group().is_none()
    }

    pub(super) async fn take_turn(&mut self) {
        self.shared_turn = None;
        if self.turn.as_ref().is_none_or(Turn::was_overtaken) {
            self.turn = Some(self.queue.turnstile.take().await);
        }
    }

    /// Lets further readers run at the same time. Returns `false` instead if another transaction has one of the changed claims.
    pub(super) fn share_turn(&mut self, changed: &[RecordKey]) -> bool {
        let registry = lock(&self.line.0);
        if changed.iter().any(|key| registry.claims.get(key).is_some_and(|claim| claim.holders > 1)) {
            return false;
        }
        self.shared_turn = self.queue.turnstile.share();
        self.turn = None;
        true
    }

    pub(super) async fn wait_for_shared_turn(&self) {
        self.queue.turnstile.wait_for_readers().await;
    }

    pub(super) fn stands_still_for(&self, time: Duration) -> impl Future<Output = ()> + use<> {
        let queue = Arc::clone(&self.queue);
        async move { queue.turnstile.stands_still_for(time).await }
    }

    /// Returns a future that never ends. While it is polled, no waiter overtakes this turn.
    pub(super) fn keep_turn(&self) -> impl Future<Output = ()> + use<> {
        let queue = Arc::clone(&self.queue);
        async move { queue.turnstile.keep_moving().await }
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.turn.is_some() && self.queue.turnstile.has_waiters()
    }

    /// Returns the last group of this queue, unless it has ended.
    pub(super) fn newest_group(&self) -> Option<Group> {
        lock(&self.queue.newest_group).clone().filter(|group| !group.has_ended())
    }

    /// Lets the next waiter continue this group.
    pub(super) fn pass_on(&mut self, group: &Group) {
        if !self.has_waiters() {
            group.close();
        }
        *lock(&self.queue.newest_group) = Some(group.clone());
        self.turn = None;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let claims = &mut lock(&self.line.0).claims;
        for key in &self.claims {
            match claims.get_mut(key) {
                Some(claim) if claim.holders > 1 => claim.holders -= 1,
                _ => _ = claims.remove(key),
            }
        }
    }
}
