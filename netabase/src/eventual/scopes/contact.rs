//! What a device has learned about one scope from its current member, and what it must do next.

use std::time::Duration;

use super::ScopeState;
use super::message::Standing;
use crate::eventual::row::{Vector, WritePosition};
use crate::tasks::time::Instant;

/// The pause before a request is repeated that this member could not decide or answer yet.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long a device waits for a member to get the writes on which its own ones build. They may be lost with a disk.
const PATIENCE: Duration = Duration::from_secs(10 * 60);

#[derive(Debug, Default)]
pub(super) struct Contact {
    /// `None` until the member has answered.
    pub(super) standing: Option<Standing>,
    /// The standings of the member and of this device after the last page. They differ if this device has more writes.
    fetched: Option<[Standing; 2]>,
    /// The write at which the next names start.
    pub(super) names_from: WritePosition,
    names_at: Option<Instant>,
    /// When the next upload may be sent, and why not earlier.
    upload_at: Option<(Instant, Option<String>)>,
    undecided_since: Option<Instant>,
}

impl Contact {
    pub(super) fn is_allowed(&self) -> bool {
        matches!(self.standing, Some(Standing::Allowed(_)))
    }

    /// Returns whether the member may have writes that a device with this vector lacks.
    pub(super) fn must_fetch(&self, own: &Vector) -> bool {
        let standings = self.standing.clone().map(|theirs| [theirs, Standing::of(own)]);
        standings.as_ref().is_some_and(|[theirs, own]| theirs != own) && standings != self.fetched
    }

    pub(super) fn on_last_page(&mut self, theirs: &Vector, own: &Vector) {
        self.standing = Some(Standing::of(theirs));
        self.fetched = Some([theirs, own].map(Standing::of));
    }

    pub(super) fn may_upload(&self, now: Instant) -> bool {
        self.upload_at.as_ref().is_none_or(|(at, _)| *at <= now)
    }

    /// Returns whether the member must decide about an upload, even if it lacks writes.
    pub(super) fn insists(&self, now: Instant) -> bool {
        self.undecided_since.is_some_and(|since| now - since >= PATIENCE)
    }

    pub(super) fn delay_upload(&mut self, until: Instant, reason: String) {
        self.upload_at = Some((until, Some(reason)));
    }

    pub(super) fn on_decided(&mut self, now: Instant, theirs: &Vector, has_decided_any: bool) {
        self.standing = Some(Standing::of(theirs));
        self.undecided_since = (!has_decided_any).then(|| self.undecided_since.unwrap_or(now));
        self.upload_at = (!has_decided_any).then(|| (now + RETRY_DELAY, None));
    }

    pub(super) fn may_ask_names(&self, now: Instant) -> bool {
        self.names_at.is_none_or(|at| at <= now)
    }

    pub(super) fn delay_names(&mut self, now: Instant) {
        self.names_at = Some(now + RETRY_DELAY);
    }

    /// Returns when a pause ends that had not ended at this time.
    pub(super) fn due_after(&self, now: Instant) -> Option<Instant> {
        self.upload_at.iter().map(|(at, _)| *at).chain(self.names_at).filter(|at| *at > now).min()
    }

    /// `None` if the member has not answered, or denies the scope.
    pub(super) fn state(&self, now: Instant, is_complete: bool) -> Option<ScopeState> {
        Some(match (self.standing.as_ref()?, &self.upload_at) {
            (Standing::Denied, _) => return None,
            (Standing::Blocked(reason), _) => ScopeState::Blocked { reason: reason.clone() },
            (_, Some((at, Some(reason)))) if *at > now => ScopeState::Blocked { reason: reason.clone() },
            _ if is_complete => ScopeState::Synced,
            _ => ScopeState::Syncing,
        })
    }
}
