//! The request of a device that waits at the member until one of its scopes changes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::LocalBoxFuture;

use super::contact::Contacts;
use super::lists::List;
use super::member::{Member, MemberLink, invalid};
use super::message::{Answer, Known, ListChanges, Request, Standing};
use crate::error::Result;
use crate::eventual::EventualRecords;
use crate::tasks::time::Instant;

/// How long a comparison waits at the member: as long as nothing has changed, within these limits.
const WAIT_MIN: Duration = Duration::from_secs(10);
const WAIT_MAX: Duration = Duration::from_secs(25);

pub(super) struct Comparisons<'c> {
    records: &'c EventualRecords,
    /// The scopes of the last request. `None` if the member does not have them.
    sent: Option<List>,
    waiting: Option<LocalBoxFuture<'c, Result<Answer>>>,
    changed_at: Instant,
    is_hurried: bool,
    /// When the last comparison began, and the last one with an answer.
    began: Option<Instant>,
    pub(super) answered: Option<Instant>,
}

impl<'c> Comparisons<'c> {
    pub(super) fn new(records: &'c EventualRecords) -> Self {
        Comparisons {
            records,
            sent: None,
            waiting: None,
            changed_at: Instant::now(),
            is_hurried: false,
            began: None,
            answered: None,
        }
    }

    /// Begins a comparison, unless one with the same scopes is waiting.
    pub(super) fn renew<'l: 'c, L: MemberLink>(&mut self, member: &Member<'l, L>, contacts: &Contacts) {
        let has_same_scopes = |sent: &List| sent.keys().eq(contacts.iter().map(|(id, _)| id));
        if self.waiting.is_some() && self.sent.as_ref().is_some_and(has_same_scopes) {
            return;
        }

        let list: List = contacts.iter().map(|(id, contact)| (*id, contact.known())).collect();
        if list.is_empty() {
            return self.cancel();
        }
        if self.sent.as_ref() != Some(&list) {
            self.changed_at = Instant::now();
        }
        let has_answers = contacts.iter().all(|(_, contact)| contact.standing.is_some());
        let wait = if has_answers && !self.is_hurried {
            self.changed_at.elapsed().clamp(WAIT_MIN, WAIT_MAX)
        } else {
            Duration::ZERO
        };
        let wait_ms = wait.as_millis() as u32;

        let request = Request::Compare { changes: ListChanges::between(self.sent.as_ref(), &list), wait_ms };
        self.waiting = Some(member.ask(&request, wait));
        self.sent = Some(list);
        self.began = Some(Instant::now());
    }

    pub(super) fn hurry(&mut self) {
        self.is_hurried = true;
        self.cancel();
    }

    pub(super) fn cancel(&mut self) {
        self.waiting = None;
    }

    /// Sends the request, and waits for its answer. Dropping the future does not cancel the request.
    pub(super) async fn answer(&mut self) -> Result<Answer> {
        let Some(waiting) = &mut self.waiting else { return std::future::pending().await };
        let answer = waiting.await;
        self.waiting = None;
        answer
    }

    pub(super) async fn on_answer<L: MemberLink>(
        &mut self,
        member: &mut Member<'_, L>,
        contacts: &mut Contacts,
        answer: Answer,
    ) -> Result<()> {
        let mut changed = match answer {
            Answer::Compared { changed, now_ms } => {
                member.set_clock(now_ms);
                (self.answered, self.is_hurried) = (self.began, false);
                BTreeMap::from_iter(changed)
            }
            Answer::UnknownBase => {
                self.sent = None;
                return Ok(());
            }
            _ => return Err(invalid()),
        };

        for (position, (&scope, Known { is_denied, standing, .. })) in (0..).zip(self.sent.iter().flatten()) {
            let changed = changed.remove(&position);
            let denies = match changed.as_ref().unwrap_or(standing) {
                Standing::Denied => true,
                Standing::Allowed(_) => false,
                Standing::Blocked(_) => *is_denied,
            };
            if denies != *is_denied {
                self.records.change(move |batch| batch.set_denied(scope, denies)).await?;
            }

            // A page or an upload may have brought a later standing than the one in the request.
            if let Some(contact) = contacts.get_mut(scope) {
                contact.standing = changed.or(contact.standing.take()).or_else(|| Some(standing.clone()));
            }
        }
        Ok(())
    }
}
