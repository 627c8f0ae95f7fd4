//! Fetches the pages of the scopes that differ from those of the member.

use std::time::Duration;

use libp2p::PeerId;

use super::contact::{Contacts, Turn};
use super::earlier_forms::lacks_form;
use super::member::{Member, MemberLink, invalid};
use super::message::{Answer, EarlierForms, REQUEST_SCOPES_MAX, Request, ScopePage, Wanted};
use super::progress::LongDownloads;
use super::{ScopeId, States};
use crate::error::{Error, Result};
use crate::eventual::EventualRecords;
use crate::eventual::local_copy::{Batch, stored_contribution};
use crate::eventual::patches::{RESTORED_BYTES_MAX, RowPatches};
use crate::eventual::row::Vector;
use crate::eventual::session::Pace;
use crate::storage::Rows;
use crate::tasks::time::Instant;

/// A request names twice as many scopes as the last answer had, and at least this many. The others would only cost bytes.
const WANTED_MIN: usize = 32;

pub(super) struct Downloads<'d> {
    records: &'d EventualRecords,
    pace: Pace,
    /// The scope that was served last, and how many the last answer had.
    last: Option<ScopeId>,
    answered: usize,
    /// `false` after a patch that this device could not apply.
    takes_patches: bool,
    long: LongDownloads,
}

/// A page, and the vector for which the member has read it.
struct Fetched {
    scope: ScopeId,
    above: Vector,
    page: ScopePage,
    forms: EarlierForms,
}

impl<'d> Downloads<'d> {
    pub(super) fn new(records: &'d EventualRecords) -> Self {
        Downloads {
            records,
            pace: Pace::new(),
            last: None,
            answered: 0,
            takes_patches: true,
            long: LongDownloads::default(),
        }
    }

    /// Fetches and stores a page of the next scopes.
    pub(super) async fn fetch<L: MemberLink>(
        &mut self,
        member: &Member<'_, L>,
        contacts: &mut Contacts,
    ) -> Result<Turn> {
        let wanted = contacts.after(self.last).filter(|(_, contact)| contact.must_fetch());
        let (ids, scopes): (Vec<ScopeId>, Vec<Wanted>) = wanted
            .take((2 * self.answered).clamp(WANTED_MIN, REQUEST_SCOPES_MAX))
            .map(|(id, contact)| (*id, contact.wanted()))
            .unzip();
        if ids.is_empty() {
            return Ok(Turn::Idle);
        }

        let takes_patches = std::mem::replace(&mut self.takes_patches, true);
        let request = Request::Fetch { scopes: scopes.clone(), bytes_max: self.next_bytes(), takes_patches };
        let asked_at = Instant::now();
        let answers = member.ask_many(request).await?;
        self.answered = answers.len();

        let mut turn = Turn::Asked;
        let mut fetched = Vec::new();
        for ((scope, Wanted { above, .. }), answer) in ids.into_iter().zip(scopes).zip(answers) {
            let Answer::Page { page, patches, forms, goal } = answer else {
                turn = contacts.on_other_answer(scope, &answer)?;
                continue;
            };
            // The next request begins with this scope.
            let Some(page) = restore(*page, &patches, &self.records.view()) else {
                self.takes_patches = false;
                break;
            };
            self.last = Some(scope);
            self.long.on_page(scope, &above, &page, &goal);
            fetched.push(Fetched { scope, above, page, forms });
        }
        self.store(contacts, asked_at, fetched).await.map(|()| turn)
    }

    /// Must be called when the contacts have the stored pages.
    pub(super) fn report_progress(&mut self, member: PeerId, contacts: &Contacts, states: &States) {
        states.report_progress(|progress| self.long.report(progress, member, contacts.are_fetched()));
    }

    async fn store(&self, contacts: &mut Contacts, asked_at: Instant, fetched: Vec<Fetched>) -> Result<()> {
        // If the pages cannot be stored, the work with this member ends, and so do its contacts.
        for Fetched { scope, page, forms, .. } in &fetched {
            let contact = contacts.get_mut(*scope).ok_or_else(invalid)?;
            contact.on_page(Instant::now(), asked_at, page);
            contact.lacks_forms |= page.rows.iter().any(|row| lacks_form(self.records.catalog(), row, forms));
        }

        let store_all = move |batch: &mut Batch<'_>| {
            let mut first_refused = None;
            for Fetched { scope, above, page, forms } in fetched {
                first_refused = first_refused.or(batch.receive_scope(scope, &above, page, &forms)?.err());
            }
            Ok(first_refused)
        };
        match self.records.change(store_all).await? {
            Some(refused) => {
                Err(Error::Network { reason: format!("a record of the member cannot be stored: {refused}").into() })
            }
            None => Ok(()),
        }
    }

    /// Compares the next rows of a scope whose tombstones this device has missed.
    pub(super) async fn compare_names<L: MemberLink>(
        &mut self,
        member: &Member<'_, L>,
        contacts: &mut Contacts,
    ) -> Result<Turn> {
        let now = Instant::now();
        let Some((&id, contact)) = contacts.iter_mut().find(|(_, contact)| contact.must_compare_names(now)) else {
            return Ok(Turn::Idle);
        };

        let from = contact.names_from;
        let request = Request::Names { scope: contact.subscription.scope.clone(), from, bytes_max: self.next_bytes() };
        match member.ask(&request, Duration::ZERO).await? {
            // This member may still have the removed records.
            Answer::Names(names) if !names.vector.covers_all(&contact.subscription.missed) => {
                contact.delay_names(Instant::now());
            }
            Answer::Names(names) => {
                let next = self.records.change(move |batch| batch.compare_names(id, from, &names)).await?;
                contact.names_from = next.unwrap_or_default();
            }
            other => return contacts.on_other_answer(id, &other),
        }
        Ok(Turn::Asked)
    }

    fn next_bytes(&mut self) -> u32 {
        let bytes = self.pace.next_bytes();
        self.pace.on_page(bytes);
        bytes as u32
    }
}

/// Returns a page with whole rows. `None` if this device lacks the base of a patch.
fn restore(mut page: ScopePage, patches: &RowPatches, stored: &dyn Rows) -> Option<ScopePage> {
    let mut replaced = Vec::new();
    for (index, patch) in patches {
        let row = page.rows.get_mut(*index as usize)?;
        if patch.restore(row, stored, RESTORED_BYTES_MAX).is_none() {
            // The user of this device may have typed on, so that its own row is no longer needed.
            let (author, sequence) = row.author();
            let (stored_sequence, _) = stored_contribution(stored, row.record, &row.key, author).ok()??;
            if stored_sequence <= sequence {
                return None;
            }
            replaced.push(row.position());
        }
    }
    page.rows.retain(|row| !replaced.contains(&row.position()));
    Some(page)
}
