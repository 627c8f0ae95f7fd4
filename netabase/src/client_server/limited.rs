//! Applies the rights of a client to queries and to writes.

use std::cell::RefCell;

use bytes::Bytes;

use super::access::Access;
use crate::batch_size::batch_size;
use crate::command::{Outcome, Refusal, Write};
use crate::error::{Error, Result};
use crate::eventual::{EventualRecords, UserRights};
use crate::machine::{OpenTransaction, WriteRules};
use crate::schema::{After, Plan, RecordId, RecordVtable};
use crate::storage::{PAGE_BYTES, PAGE_ROWS, Row, Rows, RowsExt, View, not_in_index};

impl Access {
    /// Refuses a plan whose success or error would tell something about a record that the client may not read.
    pub(crate) fn check_plan(&self, rows: &dyn Rows, plan: &Plan, vtable: &RecordVtable) -> Result<()> {
        if let Some(index) = plan.index.filter(|_| !self.is_unlimited())
            && let Err(Error::ConversionStuck { record, records, .. }) =
                rows.check_index_complete(plan.record, index, vtable)
        {
            // The reason has the keys of records that this client may not be allowed to read.
            let reason = "ask an operator to correct the records that `status()` names on a node".to_owned();
            return Err(Error::ConversionStuck { record, records, reason });
        }
        // Otherwise the success of the query would show that this record has a key between the bounds.
        if let (Some(After::Key(key)), Some(index)) = (&plan.after, plan.index.and_then(|id| vtable.index(id)))
            && index.many.is_some()
            && !rows.stored(plan.record, key)?.is_some_and(|(_, value)| self.may_read(plan.record, &value))
        {
            return Err(not_in_index(vtable));
        }
        Ok(())
    }

    /// Makes a write to an eventually consistent record, if the rules allow it in the commit. A rule may refuse it because this
    /// member lacks agreed writes. So it is asked again if `catch_up` returns `true`.
    pub(crate) async fn write_eventual(
        &self,
        records: &EventualRecords,
        replaced: Option<Bytes>,
        write: Write,
        catch_up: impl Future<Output = bool>,
    ) -> Result<Option<Outcome>> {
        let commit = || records.write_as(self.rights(), None, replaced.clone(), write.clone());
        let outcome = commit().await?;

        let reads_agreed = |record| self.write_rule_reads(record) || self.scoped_type(record).is_some();
        let may_be_outdated = matches!(outcome, Some(Err(Refusal::NotAllowed { record })) if reads_agreed(record));
        if may_be_outdated && catch_up.await { commit().await } else { Ok(outcome) }
    }

    /// Returns the type of a record that a write concerns, and that the client may not change in this way. The transaction notes
    /// the records that the rules have seen.
    pub(crate) fn forbidden(
        &self,
        seen: &mut OpenTransaction,
        write_rules: &WriteRules,
        (vtable, key): (&RecordVtable, &[u8]),
        write: &Write,
    ) -> Result<Option<RecordId>> {
        let before = seen.get(write.record(), vtable, key)?;
        if !self.ask_write_rule(Some(seen), write.record(), before.as_deref(), write.value()) {
            return Ok(Some(write.record()));
        }

        let deferred = RefCell::new(Vec::new());
        let defer = |record, value: &[u8]| deferred.borrow_mut().push((record, value.to_vec()));
        let forbidden = self.forbidden_in_cascade(seen, write_rules, write, defer)?;
        let is_refused =
            |(record, value): &(RecordId, Vec<u8>)| !self.ask_write_rule(Some(seen), *record, Some(value), None);
        Ok(forbidden.or_else(|| deferred.take().into_iter().find(is_refused).map(|(record, _)| record)))
    }

    /// Returns the type of a record that a removal concerns, and that the client may not read or remove. If the write rule
    /// of a removed record reads agreed records, this does not ask it, and passes the record to `defer`.
    pub(super) fn forbidden_in_cascade(
        &self,
        transaction: &mut OpenTransaction,
        write_rules: &WriteRules,
        write: &Write,
        defer: impl Fn(RecordId, &[u8]),
    ) -> Result<Option<RecordId>> {
        if self.is_unlimited() {
            return Ok(None);
        }
        let may_remove = |record, value: &[u8]| {
            if self.write_rule_reads(record) {
                defer(record, value);
                return true;
            }
            self.ask_write_rule(None, record, Some(value), None)
        };
        transaction.forbidden_in_cascade(write_rules, write, |record, value, is_removed| {
            self.may_read(record, value) && (!is_removed || may_remove(record, value))
        })
    }
}

/// Returns the first selected records that the client may read, and whether there may be more.
pub(crate) fn readable_rows(
    view: &View,
    plan: &Plan,
    vtable: &RecordVtable,
    access: &Access,
) -> Result<(Vec<Row>, bool)> {
    let (limit, all) = (plan.limit.unwrap_or(usize::MAX), Plan { limit: None, ..plan.clone() });
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for row in view.select(&all, vtable)? {
        if rows.len() == limit {
            break;
        }
        let row = row?;
        if access.may_read(plan.record, &row.value) {
            bytes += row.key.len() + row.index_key.as_ref().map_or(0, Bytes::len) + row.value.len();
            rows.push(row);
            if rows.len() < limit && (rows.len() == batch_size(PAGE_ROWS) || bytes >= PAGE_BYTES) {
                return Ok((rows, true));
            }
        }
    }
    Ok((rows, false))
}

/// Counts the selected records that the client may read.
pub(crate) fn readable_count(view: &View, plan: &Plan, vtable: &RecordVtable, access: &Access) -> Result<u64> {
    if access.is_unlimited() {
        return view.count(plan, vtable);
    }
    let (limit, all) = (plan.limit.unwrap_or(usize::MAX), Plan { limit: None, ..plan.clone() });
    let mut count = 0;
    for row in view.select(&all, vtable)? {
        if count == limit {
            break;
        }
        count += usize::from(access.may_read(plan.record, &row?.value));
    }
    Ok(count as u64)
}

/// Returns whether the client may remove all eventually consistent records that it gets from a plan.
pub(super) fn is_removable(view: &View, plan: &Plan, vtable: &RecordVtable, access: &Access) -> Result<bool> {
    if access.is_unlimited() {
        return Ok(true);
    }
    let all = Plan { limit: None, ..plan.clone() };
    let is_hidden = |row: &Result<Row>| row.as_ref().is_ok_and(|row| !access.may_read(plan.record, &row.value));
    for row in view.select(&all, vtable)?.filter(|row| !is_hidden(row)).take(plan.limit.unwrap_or(usize::MAX)) {
        let Row { key, value, .. } = row?;
        if !access.may_write_key(plan.record, &key) || !access.may_change(plan.record, Some(&value), None) {
            return Ok(false);
        }
    }
    Ok(true)
}
