//! Decides when one call waits for others, and when it asks them to wait.

use std::time::Duration;

use super::claims::Claims;
use super::group::{Basis, Group, OPEN_TIME};
use super::late_snapshot::{FirstRun, Opening};
use super::losses::Losses;
use super::queue::{Line, Place};
use super::run::Sequel;
use crate::cluster::Submitter;
use crate::command::{RecordKey, TurnRequest};
use crate::schema::RecordId;

/// How long a closure waits at its first read while its queue stands still. It may hold a mutex or a pooled connection, which the
/// transaction ahead needs for another run.
const PARKED_STANDSTILL_MAX: Duration = Duration::from_millis(250);

/// What a call may do with the groups of its queue.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Grouping {
    Joins,
    /// Its run would be too late for an open group.
    Opens,
    /// On a client, a group has only the value of one record. Otherwise the call waits like one without groups.
    OnOneRecord,
    Never,
}

pub(super) struct Contender<'c> {
    submitter: &'c Submitter,
    line: Line,
    place: Option<Place>,
    grouping: Grouping,
    opening: Option<(Opening, RecordKey)>,
    /// What the first runs of later calls with this opening should do.
    first_run: FirstRun,
    /// Of the last run that has written. Before that, the record for which it waits.
    claims: Claims,
    losses: Losses,
}

impl<'c> Contender<'c> {
    pub(super) fn new(submitter: &'c Submitter, line: Line, grouping: Grouping, updated: Option<&RecordKey>) -> Self {
        let place = updated.map(|key| line.enter(std::slice::from_ref(key), &[]));
        let claims = Claims { changed: Vec::from_iter(updated.cloned()), read: Vec::new() };
        let first_run = FirstRun::Waits;
        Contender { submitter, line, place, grouping, opening: None, first_run, claims, losses: Losses::default() }
    }

    pub(super) fn line(&self) -> Line {
        self.line.clone()
    }

    /// Returns a future that resolves when its closure should no longer wait there.
    pub(super) fn enter_queue_of(&mut self, busy: RecordKey) -> impl Future<Output = ()> + use<> {
        self.claims.changed = vec![busy];
        self.place.insert(self.line.enter(&[], &self.claims.changed)).stands_still_for(PARKED_STANDSTILL_MAX)
    }

    pub(super) fn is_queued(&self) -> bool {
        self.place.is_some()
    }

    pub(super) fn leave_queue(&mut self) {
        self.place = None;
    }

    pub(super) fn set_opening(&mut self, opening: Option<(Opening, RecordKey)>) {
        self.opening = opening;
    }

    pub(super) fn prefer_exploring(&mut self) {
        self.first_run = FirstRun::Explores;
    }

    fn has_explored(&self) -> bool {
        let first_run = self.opening.as_ref().and_then(|(opening, key)| self.line.first_run_of(*opening, key));
        first_run == Some(FirstRun::Explores)
    }

    pub(super) fn leave_groups(&mut self) {
        self.grouping = Grouping::Never;
    }

    pub(super) fn on_missed_group(&mut self) {
        self.grouping = match self.grouping {
            Grouping::Joins | Grouping::Opens => Grouping::Opens,
            Grouping::OnOneRecord | Grouping::Never => Grouping::Never,
        };
    }

    /// Waits for its turn in the queue. A holder gets a future that keeps this turn, since the cluster lets its whole queue pass.
    pub(super) async fn take_turn(&mut self) -> Option<impl Future<Output = ()> + use<>> {
        let place = self.place.as_mut()?;
        place.take_turn().await;
        self.losses.is_holding().then(|| place.keep_turn())
    }

    /// Returns the open group of the queue. Otherwise waits for the last one, and for the queues that have lost earlier.
    pub(super) async fn wait_to_run(&mut self) -> Option<(Basis, Sequel)> {
        let place = self.place.as_mut()?;
        place.take_turn().await;
        if let Some(group) = place.newest_group() {
            if matches!(self.grouping, Grouping::Joins | Grouping::OnOneRecord)
                && let Some(basis) = group.basis()
            {
                return Some(basis);
            }
            group.close();
            group.outcome().await;
        }
        self.submitter.wait_for_turn(Some(place.queue_number()), &self.claims.changed).await;

        let may_share = self.grouping != Grouping::Joins && !self.claims.read.is_empty() && !self.losses.is_holding();
        if !(may_share && place.share_turn(&self.claims.changed)) {
            place.wait_for_shared_turn().await;
        }
        None
    }

    pub(super) fn on_run(&mut self, time: Duration) {
        self.losses.on_run(time);
        if matches!(self.grouping, Grouping::Joins | Grouping::Opens) {
            self.grouping = if time < OPEN_TIME { Grouping::Joins } else { Grouping::Opens };
        }
    }

    /// Whether a group that it opens would get further runs.
    pub(super) fn has_followers(&self) -> bool {
        // After a conflict, a group lines up again. The faster runs ahead would then use the turn that a slow one has asked for.
        let may_open = match self.grouping {
            Grouping::Joins => true,
            Grouping::Opens => !self.losses.has_lost(),
            Grouping::OnOneRecord => !self.losses.is_holding(),
            Grouping::Never => false,
        };
        may_open && self.place.as_ref().is_some_and(Place::has_waiters)
    }

    /// Adds the claims of a run that writes. Returns whether it must run again, since others are ahead in their queue.
    pub(super) fn must_queue(&mut self, claims: Claims, follows_group: bool) -> bool {
        // A run that has got its record from a client's group has no reads of its own.
        if !(follows_group && self.grouping == Grouping::OnOneRecord) {
            self.claims = claims;
        }
        let changed = &self.claims.changed;
        // Without groups, the readers of a busy record would take a round each. So they first try their luck at the same time.
        let has_reason = self.grouping == Grouping::Joins || self.losses.has_lost() || self.has_explored();
        let read = if has_reason { &self.claims.read[..] } else { &[] };

        let mut has_entered = self.place.is_none();
        let place = self.place.get_or_insert_with(|| self.line.enter(changed, read));
        if !has_entered {
            has_entered = !follows_group && !self.losses.is_holding() && place.move_to_rivals(changed, read);
            place.claim(changed, &self.claims.read);
        }
        // A run that waits at its first read has no claims yet, so it cannot share a turn.
        if let Some((opening, first_read)) = &self.opening {
            if self.grouping == Grouping::Joins || changed.contains(first_read) {
                place.add_opening(*opening);
            }
            if self.first_run == FirstRun::Explores {
                place.let_explore(*opening);
            }
        }
        has_entered && (!place.try_take_turn() || self.submitter.turns.has_losers(changed))
    }

    pub(super) fn pass_on(&mut self, group: &Group) {
        if let Some(place) = &mut self.place {
            place.pass_on(group);
        }
    }

    /// Returns `None` until its queue has had a conflict.
    pub(super) fn turn_request(&self, renewable: Option<RecordId>) -> Option<TurnRequest> {
        let place = self.place.as_ref().filter(|place| self.losses.has_lost() || place.queue_has_lost())?;
        let hold_ms = self.losses.next_hold().as_millis().try_into().unwrap_or(u16::MAX);
        Some(TurnRequest { queue: place.queue_number(), hold_ms, renewable })
    }

    pub(super) fn on_conflict(&mut self, commit_time: Duration) {
        self.losses.on_conflict(commit_time);
        if let Some(place) = &mut self.place {
            if !self.losses.is_holding() {
                place.move_to_rivals(&self.claims.changed, &self.claims.read);
            }
            place.on_conflict(&self.claims.read);
        }
    }
}
