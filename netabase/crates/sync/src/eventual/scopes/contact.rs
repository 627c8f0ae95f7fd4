//! What a device has learned about its scopes from its current member, and what it must do next.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::device::Report;
use super::member::invalid;
use super::message::{Answer, Decided, Known, ScopePage, Standing, Upload, Wanted};
use super::{ScopeId, ScopeState};
use crate::clock;
use crate::error::Result;
use crate::eventual::local_copy::{Recovery, Subscription, doubted_since_ms, subscriptions};
use crate::eventual::row::{Vector, WritePosition};
use crate::schema::RecordId;
use crate::storage::Rows;
use crate::tasks::time::Instant;

/// How long a device waits for a member to get the writes of others that it lacks. They may be lost with a disk.
const PATIENCE: Duration = Duration::from_secs(5 * 60);
/// How long it waits before it uploads its own ones again. Most often, the member has got them from another one by then.
const RECOVERY_DELAY: Duration = Duration::from_secs(5);
/// The patience outlasts a restart. But each new member gets at least this time.
const PATIENCE_WITH_MEMBER: Duration = Duration::from_secs(10);
const MEMBER_LACKS_WRITES: &str = "the member lacks writes that this device has: wait. The device uploads its own ones again, and \
                                   hands those of others to the app after 5 minutes";
const MEMBER_CANNOT_CONVERT: &str = "a newer program has written records that neither this app nor its member can read: update \
                                     the nodes. The other records still sync";
pub(super) const WAITS_FOR_UPGRADE: &str = "a write needs a version of its record type that the cluster does not accept yet: update the \
                                 nodes, and finish their upgrade. The other records still sync";
pub(super) const STAYS_UNDECIDED: &str = "the member cannot decide a write yet: if it has a new field, update the nodes, and \
                                          finish their upgrade. Otherwise wait. The other records still sync";

/// What a step of a device has done.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    Idle,
    /// There may be more to do at once.
    Asked,
    /// The rights have changed.
    Unavailable,
}

#[derive(Debug, Default)]
pub(super) struct Contacts(BTreeMap<ScopeId, Contact>);

impl Contacts {
    /// Follows the subscriptions and the vectors in the copy.
    pub(super) fn load(&mut self, rows: &dyn Rows) -> Result<()> {
        let mut earlier = std::mem::take(&mut self.0);
        for subscription in subscriptions(rows)? {
            let id = subscription.id();
            let vector = subscription.vector(rows)?;
            let doubted_since_ms = doubted_since_ms(rows, id)?;
            self.0.insert(
                id,
                Contact { subscription, vector, doubted_since_ms, ..earlier.remove(&id).unwrap_or_default() },
            );
        }
        Ok(())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&ScopeId, &Contact)> {
        self.0.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&ScopeId, &mut Contact)> {
        self.0.iter_mut()
    }

    /// Returns all scopes, beginning after this one.
    pub(super) fn after(&self, last: Option<ScopeId>) -> impl Iterator<Item = (&ScopeId, &Contact)> {
        let later = self.iter().filter(move |(id, _)| Some(**id) > last);
        later.chain(self.iter().filter(move |(id, _)| Some(**id) <= last))
    }

    /// Returns whether the member has answered for each scope, and has no further page.
    pub(super) fn are_fetched(&self) -> bool {
        self.0.values().all(|contact| contact.standing.is_some() && !contact.must_fetch())
    }

    pub(super) fn get_mut(&mut self, scope: ScopeId) -> Option<&mut Contact> {
        self.0.get_mut(&scope)
    }

    /// Handles an answer that is not the one for the request.
    pub(super) fn on_other_answer(&mut self, scope: ScopeId, answer: &Answer) -> Result<Turn> {
        let contact = self.get_mut(scope).filter(|_| matches!(answer, Answer::Unavailable));
        contact.ok_or_else(invalid)?.standing = None;
        Ok(Turn::Unavailable)
    }

    /// Returns when a pause ends that had not ended at this time.
    pub(super) fn due_after(&self, now: Instant) -> Option<Instant> {
        self.0.values().flat_map(Contact::pauses).filter(|at| *at > now).min()
    }

    /// `compared_at` is when the last comparison with an answer began.
    pub(super) fn reports(&self, now: Instant, compared_at: Option<Instant>) -> BTreeMap<ScopeId, Report> {
        let report = |contact: &Contact| {
            let complete_at = contact.complete_at(compared_at);
            Some(Report {
                state: contact.state(now)?,
                vector: contact.vector.clone(),
                complete_at,
                may_differ: contact.may_differ(),
            })
        };
        self.iter().filter_map(|(id, contact)| Some((*id, report(contact)?))).collect()
    }
}

#[derive(Debug, Default)]
pub(super) struct Contact {
    pub(super) subscription: Subscription,
    /// The vector of the scope on this device.
    vector: Vector,
    /// `None` until the member has answered.
    pub(super) standing: Option<Standing>,
    /// The standings of the member and of this device after the last page. They differ if this device has more writes.
    fetched: Option<[Standing; 2]>,
    last_page: Option<LastPage>,
    /// The write at which the next names start.
    pub(super) names_from: WritePosition,
    names_at: Option<Instant>,
    /// When the next upload may be sent, and why not earlier.
    upload_at: Option<(Instant, Option<String>)>,
    behind: Option<Behind>,
    doubted_since_ms: Option<u64>,
    /// Whether the member has sent a write that this app cannot read, without its earlier form.
    pub(super) lacks_forms: bool,
    /// Why one of the unsent writes cannot go.
    pub(super) upload_obstacle: Option<&'static str>,
}

/// The end of the last complete download.
#[derive(Debug)]
struct LastPage {
    asked_at: Instant,
    covered: Vector,
}

/// The last page has shown that the member lacks writes that this device has.
#[derive(Debug)]
struct Behind {
    theirs: Vector,
    since: Instant,
    recovery_at: Instant,
}

impl Contact {
    /// The pause before a request is repeated that this member could not decide or answer yet.
    pub(super) const RETRY_DELAY: Duration = Duration::from_millis(500);

    /// Returns what this device assumes: the last answer of the member, or else that it has the same writes.
    pub(super) fn known(&self) -> Known {
        let Subscription { ref scope, is_denied, .. } = self.subscription;
        let assumed = || if is_denied { Standing::Denied } else { Standing::of(&self.vector) };
        Known { scope: scope.clone(), is_denied, standing: self.standing.clone().unwrap_or_else(assumed) }
    }

    pub(super) fn wanted(&self) -> Wanted {
        Wanted { scope: self.subscription.scope.clone(), above: self.vector.clone() }
    }

    fn is_active(&self) -> bool {
        let is_stored = !self.subscription.is_clearing() && !self.subscription.is_denied;
        is_stored && matches!(self.standing, Some(Standing::Allowed(_)))
    }

    /// Returns whether the member may have other writes than this device.
    fn may_differ(&self) -> bool {
        let Some(theirs) = &self.standing else { return false };
        let own = Standing::of(&self.vector);
        let is_equal = *theirs == own && self.vector.covers_all(&self.subscription.settled) && self.behind.is_none();
        !is_equal && self.fetched.as_ref().is_none_or(|fetched| fetched.each_ref() != [theirs, &own])
    }

    pub(super) fn must_fetch(&self) -> bool {
        self.is_active() && !self.subscription.is_leaving && self.may_differ()
    }

    /// Must be called before a page for `wanted` is stored.
    pub(super) fn on_page(&mut self, now: Instant, asked_at: Instant, page: &ScopePage) {
        if page.dropped != Vector::default() {
            self.names_from = WritePosition::default();
        }
        if !page.is_last {
            return;
        }

        let theirs = &page.covered;
        let mut own = self.vector.clone();
        own.raise_all(theirs);
        self.standing = Some(Standing::of(theirs));
        self.fetched = Some([theirs, &own].map(Standing::of));
        self.last_page = Some(LastPage { asked_at, covered: theirs.clone() });

        let earlier = self.behind.take();
        if !theirs.covers_all(&self.subscription.with_settled(own)) {
            let (since, recovery_at) = earlier.map_or((now, now + RECOVERY_DELAY), |it| (it.since, it.recovery_at));
            self.behind = Some(Behind { theirs: theirs.clone(), since, recovery_at });
        }
    }

    /// Returns the vector of a member that has been behind for a while, and whether the patience of this device has ended.
    pub(super) fn due_recovery(&self, now: Instant) -> Option<(Vector, bool)> {
        let behind = self.current_behind().filter(|behind| self.is_active() && behind.recovery_at <= now)?;
        Some((behind.theirs.clone(), self.gives_up(now)))
    }

    /// Returns whether this device has waited long enough for the writes that the member lacks.
    #[expect(
        clippy::disallowed_methods,
        reason = "the wait for lost writes lasts across starts; a wrong clock leaves at least the wait for one member"
    )]
    pub(super) fn gives_up(&self, now: Instant) -> bool {
        let doubted = Duration::from_millis(self.doubted_since_ms.map_or(0, |since| clock::now_ms().abs_diff(since)));
        let waited = self.behind.as_ref().map_or(Duration::ZERO, |behind| now - behind.since);
        waited >= PATIENCE_WITH_MEMBER && waited.max(doubted) >= PATIENCE
    }

    /// Returns whether the member has just shown that it has all writes of a doubted scope.
    pub(super) fn has_dispelled_doubt(&self) -> bool {
        self.doubted_since_ms.is_some() && self.is_active() && !self.may_differ() && self.behind.is_none()
    }

    /// After an upload, the vector of the last page is out of date: the member would seem to lack that upload, too.
    fn current_behind(&self) -> Option<&Behind> {
        self.behind.as_ref().filter(|behind| self.standing == Some(Standing::of(&behind.theirs)))
    }

    pub(super) fn on_recovery(&mut self, now: Instant, recovery: Recovery) {
        match (recovery, &mut self.behind) {
            (Recovery::Waits, Some(behind)) => behind.recovery_at = now + RECOVERY_DELAY,
            (Recovery::Done, behind) => (*behind, self.fetched) = (None, None),
            _ => {}
        }
    }

    pub(super) fn may_upload(&self, now: Instant) -> bool {
        self.is_active() && self.upload_at.as_ref().is_none_or(|(at, _)| *at <= now)
    }

    pub(super) fn delay_upload(&mut self, until: Instant, reason: Option<String>) {
        self.upload_at = Some((until, reason));
    }

    pub(super) fn must_compare_names(&self, now: Instant) -> bool {
        let has_missed = self.subscription.missed != Vector::default() && !self.subscription.is_leaving;
        has_missed && self.is_active() && !self.may_differ() && self.names_at.is_none_or(|at| at <= now)
    }

    pub(super) fn delay_names(&mut self, now: Instant) {
        self.names_at = Some(now + Contact::RETRY_DELAY);
    }

    fn pauses(&self) -> impl Iterator<Item = Instant> {
        let recovery_at = self.behind.as_ref().map(|behind| behind.recovery_at);
        self.upload_at.iter().map(|(at, _)| *at).chain(self.names_at).chain(recovery_at)
    }

    /// Returns a time up to which this device has all records of the member, even if that has later ones.
    fn complete_at(&self, compared_at: Option<Instant>) -> Option<Instant> {
        let has_missed = self.subscription.missed != Vector::default();
        if !self.is_active() || has_missed || self.behind.is_some() || self.lacks_forms {
            return None;
        }

        let stored = self.last_page.as_ref().filter(|page| self.vector.covers_all(&page.covered));
        let fetched_at = stored.map(|page| page.asked_at);
        if self.may_differ() { fetched_at } else { fetched_at.max(compared_at) }
    }

    /// `None` if the member has not answered, or denies the scope.
    fn state(&self, now: Instant) -> Option<ScopeState> {
        let is_complete = !self.may_differ() && self.subscription.missed == Vector::default();
        Some(match (self.standing.as_ref()?, &self.upload_at) {
            (Standing::Denied, _) => return None,
            (Standing::Blocked(reason), _) => ScopeState::Blocked { reason: reason.clone() },
            (_, Some((at, Some(reason)))) if *at > now => ScopeState::Blocked { reason: reason.clone() },
            _ if self.current_behind().is_some() => ScopeState::Blocked { reason: MEMBER_LACKS_WRITES.to_owned() },
            _ if self.lacks_forms => ScopeState::Blocked { reason: MEMBER_CANNOT_CONVERT.to_owned() },
            _ if self.upload_obstacle.is_some() => ScopeState::Blocked { reason: self.upload_obstacle?.to_owned() },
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

    /// Returns whether the member has had time to get the writes on which these records may build.
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        self.since.is_some_and(|since| now - since >= PATIENCE_WITH_MEMBER)
    }

    /// Returns whether the member must decide, even if it lacks writes.
    pub(super) fn insists(&self, now: Instant) -> bool {
        self.since.is_some_and(|since| now - since >= PATIENCE)
    }
}
