//! Applies the rights of a client to queries and to writes.

use std::cell::RefCell;

use bytes::Bytes;

use super::access::Access;
use super::watch_rights::WatchRights;
use crate::batch_size::batch_size;
use crate::command::{Outcome, Refusal, RequestId, Write};
use crate::error::{Error, Result};
use crate::eventual::{Author, EventualRecords, UserRights};
use crate::machine::{Affected, Effect, OpenTransaction, WriteRules};
use crate::schema::{After, Plan, RecordId, RecordVtable};
use crate::storage::{Explained, MixedIndex, PAGE_BYTES, PAGE_ROWS, Row, Rows, RowsExt, Select, View, not_in_index};

/// Whether a check asks the write rules that read agreed records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadingRules {
    Ask,
    Skip,
}

impl Access {
    /// Refuses a plan whose success or error would tell something about a record that the client may not read.
    pub(crate) fn check_plan(&self, rows: &dyn Rows, plan: &Plan, vtable: &RecordVtable) -> Result<()> {
        if !self.is_unlimited()
            && let Err(Error::ConversionStuck { record, records, .. }) = MixedIndex::of(rows, plan, vtable)
        {
            // The reason has the keys of records that this client may not be allowed to read.
            let reason = "ask an operator to correct the records that `status()` names on a node".to_owned();
            return Err(Error::ConversionStuck { record, records, reason });
        }
        // Otherwise the success of the query would show that this record has a key between the bounds.
        if let (Some(After::Key(key)), Some(id)) = (&plan.after, plan.sorted_by())
            && (plan.order.is_some()
                || vtable.versions().filter_map(|version| version.index(id)).any(|index| index.many.is_some()))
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
        older_version: Option<u8>,
        request: Option<RequestId>,
        replaced: Option<Bytes>,
        write: Write,
        catch_up: impl Future<Output = bool>,
    ) -> Result<Option<Outcome>> {
        let author = Author { rights: self.rights(), older_version };
        let commit = || records.write_as(author.clone(), request, replaced.clone(), write.clone());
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
        vtable: &RecordVtable,
        write: &Write,
    ) -> Result<Option<RecordId>> {
        if self.is_unlimited() {
            return Ok(None);
        }
        // `RemoveMarked` has no key. A member has asked the rules before it gave out the ticket.
        let stored_key = write.value().and_then(|_| write_rules.key(write));
        for key in write.removed_keys().chain(stored_key) {
            let before = seen.get(write.record(), vtable, &key)?;
            if !self.ask_write_rule(Some(seen), write.record(), before.as_deref(), write.value()) {
                return Ok(Some(write.record()));
            }
        }
        self.forbidden_in_cascade(seen, write_rules, write, ReadingRules::Ask)
    }

    /// Returns the type of another record that a removal concerns, and that the client may not read or change in this way.
    pub(super) fn forbidden_in_cascade(
        &self,
        seen: &mut OpenTransaction,
        write_rules: &WriteRules,
        write: &Write,
        reading_rules: ReadingRules,
    ) -> Result<Option<RecordId>> {
        if self.is_unlimited() {
            return Ok(None);
        }
        let all = seen.affected(write_rules, write)?;
        for affected in &all {
            let is_allowed = if reading_rules == ReadingRules::Skip && self.write_rule_reads(affected.record) {
                self.may_read(affected.record, &affected.value)
            } else {
                self.allows_effect(Some(seen), affected)
            };
            if !is_allowed {
                seen.count_refused(all.len());
                return Ok(Some(affected.record));
            }
        }
        Ok(None)
    }

    pub(super) fn allows_effect(&self, seen: Option<&mut OpenTransaction>, affected: &Affected) -> bool {
        let Affected { record, value, effect } = affected;
        self.may_read(*record, value)
            && match effect {
                Effect::Revealed => true,
                Effect::Removed => self.ask_write_rule(seen, *record, Some(value), None),
                Effect::Cleared(after) => self.ask_write_rule(seen, *record, Some(value), Some(after)),
            }
    }
}

/// Passes on the selected records that the client may read. Only those count for the offset and the limit of the plan.
pub(super) fn with_readable<T>(
    view: &View,
    plan: &Plan,
    vtable: &RecordVtable,
    access: &Access,
    read: impl FnOnce(Select<'_, View>) -> Result<T>,
) -> Result<T> {
    let may_read = |record, _: &[u8], value: &[u8]| access.may_read(record, value);
    read(view.select(plan, vtable)?.readable((!access.is_unlimited()).then_some(&may_read)))
}

pub(super) fn explain(view: &View, plan: &Plan, vtable: &RecordVtable, access: &Access) -> Result<Explained> {
    with_readable(view, plan, vtable, access, |records| records.explain(plan))
}

/// Returns the first selected records that the client may read, and whether there may be more.
pub(crate) fn readable_rows(
    view: &View,
    plan: &Plan,
    vtable: &RecordVtable,
    access: &Access,
) -> Result<(Vec<Row>, bool)> {
    readable_rows_for_watches(view, plan, vtable, access, &[])
}

/// Like [`readable_rows`], and reports the rights in each scope to these watches of the client.
pub(super) fn readable_rows_for_watches(
    view: &View,
    plan: &Plan,
    vtable: &RecordVtable,
    access: &Access,
    watches: &[WatchRights],
) -> Result<(Vec<Row>, bool)> {
    let reported = RefCell::new(None);
    let may_read = |record, key: &[u8], value: &[u8]| {
        let is_readable = access.may_read(record, value);
        if !watches.is_empty()
            && let Some(scope) = vtable.scope_of(key)
        {
            let current = Some((scope.to_vec(), is_readable));
            if reported.replace(current.clone()) != current {
                watches.iter().for_each(|watch| watch.note_read(scope, is_readable));
            }
        }
        is_readable
    };

    let mut rows = Vec::new();
    let mut bytes = 0;
    for row in view.select(plan, vtable)?.readable(Some(&may_read)).at_most(batch_size(PAGE_ROWS)) {
        let row = row?;
        bytes += row.key.len() + row.index_key.as_ref().map_or(0, Bytes::len) + row.value.len();
        rows.push(row);
        if Some(rows.len()) != plan.limit && (rows.len() == batch_size(PAGE_ROWS) || bytes >= PAGE_BYTES) {
            return Ok((rows, true));
        }
    }
    Ok((rows, false))
}

/// Counts the selected records that the client may read.
pub(crate) fn readable_count(view: &View, plan: &Plan, vtable: &RecordVtable, access: &Access) -> Result<u64> {
    if access.is_unlimited() {
        return view.count(plan, vtable);
    }
    with_readable(view, plan, vtable, access, |records| records.map(|row| row.map(|_| 1)).sum())
}

/// Returns whether the client may remove all eventually consistent records that it gets from a plan.
pub(super) fn is_removable(view: &View, plan: &Plan, vtable: &RecordVtable, access: &Access) -> Result<bool> {
    if access.is_unlimited() {
        return Ok(true);
    }
    with_readable(view, plan, vtable, access, |records| {
        for row in records {
            let Row { key, value, .. } = row?;
            if !access.may_write_key(plan.record, &key) || !access.may_change(plan.record, Some(&value), None) {
                return Ok(false);
            }
        }
        Ok(true)
    })
}
