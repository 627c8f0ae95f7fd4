//! Sends the unsent writes of a device, and again those that the members have lost.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ScopeId;
use super::contact::{Contact, Contacts, Turn, Undecided};
use super::member::{Member, MemberLink, invalid};
use super::message::{Answer, Answered, Request, Standing, Upload};
use crate::error::Result;
use crate::eventual::EventualRecords;
use crate::eventual::local_copy::{Batch, Subscription};
use crate::eventual::patches::{RecentContributions, RowPatches};
use crate::eventual::row::{Row, Vector};
use crate::eventual::session::Pace;
use crate::tasks::time::Instant;

pub(super) struct Uploads<'u> {
    records: &'u EventualRecords,
    /// Outlasts a change of the member.
    undecided: &'u mut BTreeMap<ScopeId, Undecided>,
    pace: Pace,
    /// The scope that was sent last.
    last: Option<ScopeId>,
    sent: RecentContributions,
}

impl<'u> Uploads<'u> {
    pub(super) fn new(records: &'u EventualRecords, undecided: &'u mut BTreeMap<ScopeId, Undecided>) -> Self {
        Uploads { records, undecided, pace: Pace::new(), last: None, sent: RecentContributions::default() }
    }

    /// Makes a step for each scope whose member has lacked writes of this device for a while.
    pub(super) async fn recover(&self, contacts: &mut Contacts) -> Result<Turn> {
        let mut turn = Turn::Idle;
        for (&scope, contact) in contacts.iter_mut() {
            let Some((theirs, gives_up)) = contact.due_recovery(Instant::now()) else { continue };
            let recovery = self.records.change(move |batch| batch.recover(scope, &theirs, gives_up)).await?;
            contact.on_recovery(Instant::now(), recovery);
            turn = Turn::Asked;
        }
        Ok(turn)
    }

    /// Ends the doubt about each scope whose member has all writes of this device. `contacts` must have the stored subscriptions.
    pub(super) async fn end_doubts(&self, contacts: &Contacts) -> Result<Turn> {
        let dispelled = contacts.iter().filter(|(_, contact)| contact.has_dispelled_doubt());
        let scopes: Vec<ScopeId> = dispelled.map(|(scope, _)| *scope).collect();
        if scopes.is_empty() {
            return Ok(Turn::Idle);
        }

        let end_all = |batch: &mut Batch<'_>| {
            scopes.into_iter().for_each(|scope| batch.end_doubt(scope));
            Ok(())
        };
        self.records.change(end_all).await.map(|()| Turn::Asked)
    }

    /// Sends the next uploads, and applies the decisions of the member.
    pub(super) async fn send<L: MemberLink>(
        &mut self,
        member: &mut Member<'_, L>,
        contacts: &mut Contacts,
    ) -> Result<Turn> {
        let uploads = self.next_uploads(member, contacts)?;
        if uploads.is_empty() {
            return Ok(Turn::Idle);
        }

        self.pace.on_page(uploads.iter().map(bytes_of).sum());
        let shortened = uploads.iter().map(|upload| self.shorten(upload, member.takes_differences())).collect();
        let answers = member.ask_many(Request::UploadMany(shortened)).await?;

        let now = Instant::now();
        let mut turn = Turn::Asked;
        let mut settled = Vec::new();
        for (upload, Answered { answer, forms, .. }) in uploads.into_iter().zip(answers) {
            let scope = ScopeId::of(&upload.scope);
            let contact = contacts.get_mut(scope).ok_or_else(invalid)?;
            match answer {
                Answer::Decided(decided) => {
                    // The member may have had no time left for the last uploads. Those come first in the next request.
                    self.last = if decided.decisions.is_empty() { self.last } else { Some(scope) };
                    member.set_clock(decided.now_ms);
                    self.undecided.entry(scope).or_default().note(now, &upload, &decided);
                    contact.standing = Some(Standing::of(&decided.vector));
                    settled.push((upload, decided, forms));
                }
                Answer::Later { reason, wait_ms } => {
                    contact.delay_upload(now + Duration::from_millis(wait_ms.into()), Some(reason));
                }
                Answer::UnknownBase => self.sent = RecentContributions::default(),
                other => turn = contacts.on_other_answer(scope, &other)?,
            }
        }

        let settle_all = |batch: &mut Batch<'_>| {
            settled.into_iter().try_for_each(|(upload, decided, forms)| batch.settle(&upload, decided, &forms))
        };
        self.records.change(settle_all).await.map(|()| turn)
    }

    fn next_uploads<L: MemberLink>(&mut self, member: &Member<'_, L>, contacts: &mut Contacts) -> Result<Vec<Upload>> {
        let now = Instant::now();
        let view = self.records.durable_view();
        let ready = contacts.after(self.last).filter(|(_, contact)| contact.may_upload(now));
        let ready: Vec<ScopeId> = ready.map(|(id, _)| *id).collect();

        // A later version than that of this app is from a write that the members have lost. They judge it themselves.
        let catalog = self.records.catalog();
        let must_wait = |record, version| {
            let is_own = catalog.record(record).is_some_and(|vtable| version <= vtable.version);
            is_own && Some(version) > member.accepted_version(record)
        };

        let mut uploads = Vec::new();
        let mut bytes_left = self.pace.next_bytes();
        for scope in ready {
            if bytes_left == 0 || uploads.len() == member.scopes_max() {
                break;
            }

            let undecided = self.undecided.entry(scope).or_default();
            match Subscription::upload(&view, scope, undecided.records(), bytes_left, member.time_max(), must_wait)? {
                Some(mut upload) => {
                    if undecided.insists(now) || contacts.get_mut(scope).is_some_and(|contact| contact.gives_up(now)) {
                        upload.above = Vector::default();
                    }
                    bytes_left = bytes_left.saturating_sub(bytes_of(&upload));
                    uploads.push(upload);
                }
                None if undecided.end_pass() => {
                    contacts.get_mut(scope).ok_or_else(invalid)?.delay_upload(now + Contact::RETRY_DELAY, None);
                }
                None => {}
            }
        }
        Ok(uploads)
    }

    fn shorten(&mut self, upload: &Upload, takes_patches: bool) -> (Upload, RowPatches) {
        let mut upload = upload.clone();
        let patches = self.sent.shorten_all(upload.records.iter_mut().flatten(), |_| takes_patches);
        (upload, patches)
    }
}

fn bytes_of(upload: &Upload) -> usize {
    upload.records.iter().flatten().map(Row::bytes).sum()
}
