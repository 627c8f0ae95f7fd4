//! Sends the unsent writes of a device, and again those that the members have lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::ScopeId;
use super::contact::{Contact, Contacts, STAYS_UNDECIDED, Turn, Undecided, WAITS_FOR_UPGRADE};
use super::goal::Goals;
use super::member::{Member, MemberLink, invalid};
use super::message::{Answer, Decided, Decision, REQUEST_SCOPES_MAX, Request, Slot, Standing, Upload};
use crate::error::Result;
use crate::eventual::EventualRecords;
use crate::eventual::local_copy::{Batch, Subscription};
use crate::eventual::patches::{RecentContributions, RowPatches};
use crate::eventual::row::{Row, Vector};
use crate::eventual::session::Pace;
use crate::schema::RecordId;
use crate::tasks::time::Instant;

pub(super) struct Uploads<'u> {
    records: &'u EventualRecords,
    goals: &'u Goals,
    /// Outlasts a change of the member.
    undecided: &'u mut BTreeMap<ScopeId, Undecided>,
    pace: Pace,
    /// The scope that was sent last.
    last: Option<ScopeId>,
    sent: RecentContributions,
}

/// The uploads of one request.
#[derive(Default)]
struct Prepared {
    uploads: Vec<Upload>,
    /// The round of the copy in which they were read.
    round: u64,
    /// The records of which they have all unsent rows.
    whole: BTreeSet<(RecordId, Bytes)>,
    /// Whether a scope has another obstacle than before.
    has_new_state: bool,
}

impl<'u> Uploads<'u> {
    pub(super) fn new(
        records: &'u EventualRecords,
        goals: &'u Goals,
        undecided: &'u mut BTreeMap<ScopeId, Undecided>,
    ) -> Self {
        let sent = RecentContributions::new(1, records.memory());
        Uploads { records, goals, undecided, pace: Pace::new(), last: None, sent }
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
        let Prepared { uploads, round, whole, has_new_state } = self.next_uploads(member, contacts)?;
        if uploads.is_empty() {
            return Ok(if has_new_state { Turn::Asked } else { Turn::Idle });
        }

        self.pace.on_page(uploads.iter().map(bytes_of).sum());
        let shortened = uploads.iter().map(|upload| self.shorten(upload)).collect();
        let answers = member.ask_many(Request::Upload(shortened)).await?;

        let now = Instant::now();
        let mut turn = Turn::Asked;
        let mut settled = Vec::new();
        let mut accepted = BTreeSet::new();
        for (upload, answer) in uploads.into_iter().zip(answers) {
            let scope = ScopeId::of(&upload.scope);
            let contact = contacts.get_mut(scope).ok_or_else(invalid)?;
            match answer {
                Answer::Decided(decided, forms) => {
                    // The member may have had no time left for the last uploads. Those come first in the next request.
                    self.last = if decided.decisions.is_empty() { self.last } else { Some(scope) };
                    member.set_clock(decided.now_ms);
                    self.undecided.entry(scope).or_default().note(now, &upload, &decided);
                    contact.standing = Some(Standing::of(&decided.vector));
                    accepted.extend(accepted_records(&upload, &decided).filter(|key| whole.contains(key)));
                    settled.push((upload, decided, forms));
                }
                Answer::Later { reason, wait_ms } => {
                    contact.delay_upload(now + Duration::from_millis(wait_ms.into()), Some(reason));
                }
                Answer::UnknownBase => self.sent.clear(),
                other => turn = contacts.on_other_answer(scope, &other)?,
            }
        }

        let settle_all = |batch: &mut Batch<'_>| {
            settled.into_iter().try_for_each(|(upload, decided, forms)| batch.settle(&upload, decided, &forms))
        };
        self.records.change(settle_all).await?;
        self.goals.on_accepted(round, &accepted);
        Ok(turn)
    }

    fn next_uploads<L: MemberLink>(&mut self, member: &Member<'_, L>, contacts: &mut Contacts) -> Result<Prepared> {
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

        let mut prepared = Prepared { round: view.applied(), ..Prepared::default() };
        let mut bytes_left = self.pace.next_bytes();
        for scope in ready {
            if bytes_left == 0 || prepared.uploads.len() == REQUEST_SCOPES_MAX {
                break;
            }

            let undecided = self.undecided.entry(scope).or_default();
            let next =
                Subscription::upload(&view, scope, undecided.records(), bytes_left, member.time_max(), must_wait)?;
            let contact = contacts.get_mut(scope).ok_or_else(invalid)?;
            match next.upload {
                Some(mut upload) => {
                    if undecided.insists(now) || contact.gives_up(now) {
                        upload.above = Vector::default();
                    }
                    bytes_left = bytes_left.saturating_sub(bytes_of(&upload));
                    prepared.uploads.push(upload);
                    prepared.whole.extend(next.whole);
                }
                None if undecided.end_pass() => {
                    contact.delay_upload(now + Contact::RETRY_DELAY, None);
                }
                None => {}
            }

            let overdue = undecided.is_overdue(now).then_some(STAYS_UNDECIDED);
            let obstacle = if next.has_waiting { Some(WAITS_FOR_UPGRADE) } else { overdue };
            prepared.has_new_state |= contact.upload_obstacle != obstacle;
            contact.upload_obstacle = obstacle;
        }
        Ok(prepared)
    }

    fn shorten(&mut self, upload: &Upload) -> (Upload, RowPatches) {
        let mut upload = upload.clone();
        let patches = self.sent.shorten_all(upload.records.iter_mut().flatten(), |_| true);
        (upload, patches)
    }
}

/// Returns the records of which the member has neither refused nor discarded a row.
fn accepted_records(upload: &Upload, decided: &Decided) -> impl Iterator<Item = (RecordId, Bytes)> {
    upload.records.iter().zip(&decided.decisions).filter_map(|(rows, decision)| {
        let Decision { refusal, slots, .. } = decision.as_ref()?;
        let row = rows.first()?;
        let is_stored = slots.len() == rows.len() && !slots.iter().any(|slot| matches!(slot, Slot::Empty));
        (refusal.is_none() && is_stored).then(|| (row.record, row.key.clone()))
    })
}

fn bytes_of(upload: &Upload) -> usize {
    upload.records.iter().flatten().map(Row::bytes).sum()
}
