//! What a device has learned about one scope from its current member, and what it must do next.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::ScopeState;
use super::message::{Decided, Standing, Upload};
use crate::eventual::row::{Vector, WritePosition};
use crate::schema::RecordId;
use crate::tasks::time::Instant;

/// How long a device waits for a member to get the writes on which its own ones build. They may be lost with a disk.
const PATIENCE: Duration = Duration::from_secs(5 * 60);
const MEMBER_LACKS_WRITES: &str = "the member lacks writes that this device has: wait until it has caught up. If they were lost with \
                                   a disk, write these records again, or unsubscribe and subscribe to drop them";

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
    /// Whether the last page showed that the member lacks writes of this device.
    is_member_behind: bool,
}

impl Contact {
    /// The pause before a request is repeated that this member could not decide or answer yet.
    pub(super) const RETRY_DELAY: Duration = Duration::from_millis(500);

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
        self.is_member_behind = !theirs.covers_all(own);
    }

    pub(super) fn may_upload(&self, now: Instant) -> bool {
        self.upload_at.as_ref().is_none_or(|(at, _)| *at <= now)
    }

    pub(super) fn delay_upload(&mut self, until: Instant, reason: Option<String>) {
        self.upload_at = Some((until, reason));
    }

    pub(super) fn may_ask_names(&self, now: Instant) -> bool {
        self.names_at.is_none_or(|at| at <= now)
    }

    pub(super) fn delay_names(&mut self, now: Instant) {
        self.names_at = Some(now + Contact::RETRY_DELAY);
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
            (standing, _)
                if self.is_member_behind && self.fetched.as_ref().is_some_and(|[theirs, _]| theirs == standing) =>
            {
                ScopeState::Blocked { reason: MEMBER_LACKS_WRITES.to_owned() }
            }
            _ if is_complete => ScopeState::Synced,
            _ => ScopeState::Syncing,
        })
    }
}

/// The unsent records of a scope about which members could not decide. The uploads of one pass skip them.
#[derive(Debug, Default)]
pub(super) struct Undecided {
    records: BTreeSet<(RecordId, Bytes)>,
    /// Since when each pass has had some.
    since: Option<Instant>,
}

impl Undecided {
    pub(super) fn records(&self) -> &BTreeSet<(RecordId, Bytes)> {
        &self.records
    }

    pub(super) fn note(&mut self, now: Instant, upload: &Upload, decided: &Decided) {
        for (rows, _) in upload.records.iter().zip(&decided.decisions).filter(|(_, decision)| decision.is_none()) {
            self.records.extend(rows.first().map(|row| (row.record, row.key.clone())));
            self.since.get_or_insert(now);
        }
    }

    /// Must be called when there is nothing else to upload. Returns whether another pass is needed.
    pub(super) fn end_pass(&mut self) -> bool {
        self.since = self.since.filter(|_| !self.records.is_empty());
        !std::mem::take(&mut self.records).is_empty()
    }

    /// Returns whether the member must decide, even if it lacks writes.
    pub(super) fn insists(&self, now: Instant) -> bool {
        self.since.is_some_and(|since| now - since >= PATIENCE)
    }
}
