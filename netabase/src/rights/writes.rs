//! Applies the rights of a user to writes.

use super::access::Access;
use super::removal_order::{Checked, RemovalOrder};
use crate::command::{Outcome, OwnerId, Refusal, RequestId, Write, WriteRequest};
use crate::error::Result;
use crate::eventual::{Author, Basis, EventualRecords, TextOutcome, TextSave};
use crate::machine::{OpenTransaction, WriteRules, last_number};
use crate::schema::{RecordId, RecordVtable};
use crate::storage::{Rows, as_number};

/// The greatest key that a user may choose if the type generates its numbers. As many again fit into an `i64`.
const CHOSEN_NUMBER_MAX: u64 = 1 << 62;
/// How far a generated number may be ahead of the last one that this member has applied.
const NUMBERS_AHEAD_MAX: u64 = 1 << 20;

impl Access {
    /// Makes a write to an eventually consistent record, if the rules allow it in the commit. A rule may refuse it because this
    /// member lacks agreed writes. So it is asked again if `catch_up` returns `true`.
    pub(crate) async fn write_eventual(
        &self,
        records: &EventualRecords,
        older_version: Option<u8>,
        request: Option<WriteRequest>,
        basis: Basis,
        write: Write,
        catch_up: impl Future<Output = bool>,
    ) -> Result<Outcome> {
        let request = request.map(|request| self.user().map_or(request, |user| of_user(request, user)));
        let author = Author { rights: self.rights(), older_version, undo_log: None };
        let commit = || records.write(author.clone(), request, basis.clone(), write.clone());
        let outcome = commit().await?;

        let may_be_outdated = outcome.as_ref().is_err_and(|refusal| self.depends_on_agreed(refusal));
        if may_be_outdated && catch_up.await { commit().await } else { Ok(outcome) }
    }

    /// Does the same for the edits of an editor.
    pub(crate) async fn save_text(
        &self,
        records: &EventualRecords,
        request: Option<WriteRequest>,
        save: TextSave,
        catch_up: impl Future<Output = bool>,
    ) -> Result<TextOutcome> {
        let request = request.map(|request| self.user().map_or(request, |user| of_user(request, user)));
        let commit = || records.save_text(self.rights(), request, save.clone());
        let saved = commit().await?;

        let may_be_outdated = saved.as_ref().is_err_and(|refusal| self.depends_on_agreed(refusal));
        if may_be_outdated && catch_up.await { commit().await } else { Ok(saved) }
    }

    fn depends_on_agreed(&self, refusal: &Refusal) -> bool {
        matches!(*refusal, Refusal::NotAllowed { record } if self.write_rule_reads(record) || self.scoped_type(record).is_some())
    }

    /// Returns the type of a record that a write concerns, and that the client may not change in this way. The transaction notes
    /// the records that the login and the rules have seen.
    pub(crate) fn forbidden(
        &self,
        seen: &mut OpenTransaction,
        write_rules: &WriteRules,
        vtable: &RecordVtable,
        write: &Write,
    ) -> Result<Option<RecordId>> {
        if self.is_unlimited() {
            return Ok(None);
        }

        // Marks are the way out of repeated conflicts, and their check has used a current login.
        if !matches!(write, Write::RemoveMarked { .. }) {
            self.bind(seen);
        }

        let record = write.record();
        self.check_settled(seen.rows(), record)?;
        if let Some(key) = write.value().and_then(|_| write_rules.key(write)) {
            let before = seen.get(record, vtable, &key)?;
            let is_allowed = self.ask_write_rule(Some(seen), None, record, before.as_deref(), write.value());
            return Ok(
                (!is_allowed || (vtable.generated && uses_up_numbers(seen.rows(), record, &key)?)).then_some(record)
            );
        }

        // `RemoveMarked` has no key. A member has asked the rules before it gave out the ticket.
        let roots =
            write.removed_keys().map(|key| Ok((seen.get(record, vtable, &key)?, key))).collect::<Result<Vec<_>>>()?;
        let others = seen.affected(write_rules, write)?;
        for other in &others {
            self.check_settled(seen.rows(), other.record)?;
        }
        let mut order = RemovalOrder::new(self, Checked::InCommand(seen));
        if !roots.iter().all(|(before, key)| order.add(record, key, before.as_deref())) {
            return Ok(Some(record));
        }
        match others.iter().find(|other| !order.add_affected(other)) {
            Some(other) => Ok(Some(other.record)),
            None => order.forbidden(),
        }
    }
}

/// The next generated number is above all keys, so a key near the end would leave none for other users.
fn uses_up_numbers(rows: &dyn Rows, record: RecordId, key: &[u8]) -> Result<bool> {
    let Some(number) = as_number(key).filter(|number| *number > CHOSEN_NUMBER_MAX) else { return Ok(false) };
    Ok(number > last_number(rows, record)?.saturating_add(NUMBERS_AHEAD_MAX))
}

/// Keeps the last bytes of the id, since a copy drops the old ones among numbered ids.
fn of_user(request: WriteRequest, user: OwnerId) -> WriteRequest {
    let (series, counter) = request.id.0.split_at(12);
    let mut id = OwnerId::of("eventual request", &[&user.0, series].concat()).0;
    id[series.len()..].copy_from_slice(counter);
    WriteRequest { id: RequestId(id), ..request }
}
