//! Keeps the records of this node fresh for plain reads (`reads/freshness.rs`), and detects when that fails.

use std::sync::Arc;
use std::time::Duration;

use super::membership::other_holders;
use crate::collections::Recent;
use crate::consensus::context::EpochContext;
use crate::consensus::id::Round;
use crate::consensus::reads::Freshness;
use crate::machine::Roster;
use crate::tasks::time::{self, Instant};

/// How often a node asks for a read index without a reader.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Renewal {
    freshness: Arc<Freshness>,
    /// By the clock of the freshness. `None` while the last request has no answer.
    due: Option<Instant>,
    /// The roster with which this node has last led as the only voter.
    led_alone_with: Option<Arc<Roster>>,
    election_timeout: Duration,
    /// Those at the last renewals.
    earlier_timeouts: Recent<Duration, 8>,
    applied: Round,
    /// When this node was last fresh, has applied a round, or has reported an outage.
    worked_at: Instant,
    has_outage: bool,
}

impl Renewal {
    pub(super) fn new(now: Instant, freshness: Arc<Freshness>) -> Self {
        Renewal {
            freshness,
            due: Some(time::now_counting_suspends()),
            led_alone_with: None,
            election_timeout: Duration::ZERO,
            earlier_timeouts: Recent::default(),
            applied: 0,
            worked_at: now,
            has_outage: false,
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.due.is_none()
    }

    /// Returns the time if this node must ask for a read index now. [`on_answer`](Self::on_answer) must follow.
    pub(super) fn take_due(
        &mut self,
        context: &EpochContext,
        leads: bool,
        election_timeout: Duration,
    ) -> Option<Instant> {
        let now = time::now_counting_suspends();
        self.election_timeout = election_timeout;
        let is_only_voter = context.config.voters.len() == 1 && !context.may_be_sealed();
        // The only voter decides each write, so it also stays fresh while its disk keeps it from leading.
        if is_only_voter && (leads || self.led_alone_with.is_some()) {
            self.follow_roster(now, context);
            return None;
        }

        self.led_alone_with = None;
        if self.freshness.is_alone() {
            self.renew(now);
        }
        self.due.take_if(|due| *due <= now).map(|_| now)
    }

    fn follow_roster(&mut self, now: Instant, context: &EpochContext) {
        let roster = context.replica.roster();
        let is_known = self.led_alone_with.as_ref().is_some_and(|known| Arc::ptr_eq(known, &roster));
        let is_alone = if is_known { self.freshness.is_alone() } else { other_holders(context).is_empty() };
        self.led_alone_with = Some(roster);

        if is_alone {
            self.freshness.set_alone();
        } else {
            self.renew(now);
        }
    }

    /// Only links that stay slow raise the bound. The late answers of a paused node lengthen the election timeout for a moment, too.
    fn renew(&self, as_of: Instant) {
        let lasting = self.earlier_timeouts.min().unwrap_or(self.election_timeout).min(self.election_timeout);
        self.freshness.renew(as_of, lasting);
    }

    pub(super) fn on_answer(&mut self, asked_at: Instant, is_applied: bool) {
        self.due = Some(asked_at + INTERVAL);
        if is_applied {
            self.earlier_timeouts.push(self.election_timeout);
            self.on_confirmed(asked_at);
        }
    }

    /// Notes that this node has applied a read index for which somebody asked at this time.
    pub(super) fn on_confirmed(&mut self, asked_at: Instant) {
        if !self.freshness.is_alone() {
            self.renew(asked_at);
        }
        if self.has_outage && self.freshness.is_fresh() {
            self.end_outage();
        }
    }

    /// A node that lags but applies rounds has no outage: its watches advance.
    pub(super) fn detect_outage(&mut self, now: Instant, applied: Round, timeout: Duration) {
        let has_advanced = std::mem::replace(&mut self.applied, applied) != applied;
        if has_advanced || self.freshness.is_fresh() {
            self.worked_at = now;
            self.end_outage();
        } else if now >= self.worked_at + timeout {
            self.worked_at = now;
            self.has_outage = true;
            self.freshness.set_outage(true);
        }
    }

    fn end_outage(&mut self) {
        if std::mem::take(&mut self.has_outage) {
            self.freshness.set_outage(false);
        }
    }
}
