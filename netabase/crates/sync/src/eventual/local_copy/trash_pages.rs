//! Lists the records in the trash that a query selects.

use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::draft::CopyDraft;
use super::merged::{Cause, Trashed};
use super::parts::Parts;
use super::removal::position_for;
use super::rights::User;
use super::stored::{STEP_ROWS, damaged};
use crate::error::Result;
use crate::eventual::{RecordFacts, layout};
use crate::schema::{Plan, RecordId, RecordVtable, Selector};
use crate::storage::layout::successor;

/// The size of the records that one page reads. The last one may exceed it. Writes wait meanwhile.
const PAGE_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashQuery {
    pub plan: Plan,
    /// The `next` of the last page.
    pub after: Option<Bytes>,
    /// The version of the record type in the program of the reader.
    pub version: u8,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TrashPage {
    /// In the order of their keys.
    pub records: Vec<TrashedRecord>,
    /// The last key that this page has read, if there may be more.
    pub next: Option<Bytes>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct TrashedRecord {
    pub key: Bytes,
    /// As it was written.
    pub value: Bytes,
    pub facts: RecordFacts,
    /// By the clock of the remover.
    pub removed_ms: u64,
}

impl TrashPage {
    /// Converts the values, and leaves out the records that have no such form.
    #[must_use]
    pub fn converted(self, convert: impl Fn(&Bytes) -> Option<Bytes>) -> TrashPage {
        let converted = |record: TrashedRecord| Some(TrashedRecord { value: convert(&record.value)?, ..record });
        TrashPage { records: self.records.into_iter().filter_map(converted).collect(), ..self }
    }
}

/// After the inner error, the batch can continue.
pub(super) fn trash_page(
    parts: &mut Parts<'_>,
    user: &User,
    query: &TrashQuery,
    vtable: &RecordVtable,
) -> Result<Result<TrashPage>> {
    parts.merges.join_changed(&mut parts.draft, parts.writes)?;
    Ok(read_page(&parts.draft, user, query, vtable))
}

fn read_page(draft: &CopyDraft<'_>, user: &User, query: &TrashQuery, vtable: &RecordVtable) -> Result<TrashPage> {
    let plan = &query.plan;
    let selector = Selector::new(plan, vtable)?;
    let (lower, upper) = row_bounds(query);

    let mut page = TrashPage::default();
    let mut bytes = 0;
    let rows = draft.rows().scan(lower.as_ref().map(|it| &it[..]), upper.as_ref().map(|it| &it[..]), false)?;
    for (count, row) in (1..).zip(rows) {
        let (record, key) = layout::split_timestamp_key(&row?.0).ok_or_else(damaged)?;
        // Not even the cursor may have the key of a hidden record.
        if !user.is_trusted() && !is_readable(draft, user, record, &key)? {
            continue;
        }

        // A moved record is under its new key.
        if let Some(trashed) = Trashed::load(draft, record, &key)?.filter(|trashed| trashed.cause == Cause::Removal)
            && let Some(converted) = vtable.in_version(&trashed.value, vtable.version)
        {
            bytes += trashed.value.len();
            if position_for(user, plan, &selector, &key, (&converted, &trashed.value))?.is_some() {
                let facts = RecordFacts::of(draft.rows(), trashed.write, query.version)?;
                let removed_ms = trashed.removed_at.milliseconds();
                page.records.push(TrashedRecord { key: key.clone(), value: trashed.value, facts, removed_ms });
            }
        }

        if bytes >= PAGE_BYTES_MAX || count >= STEP_ROWS {
            return Ok(TrashPage { next: Some(key), ..page });
        }
    }
    Ok(page)
}

/// Only the key decides who reads such a record, so this needs no merged fields.
fn is_readable(draft: &CopyDraft<'_>, user: &User, record: RecordId, key: &[u8]) -> Result<bool> {
    let plain = draft.current(record, key)?.and_then(|write| write.original);
    let value = plain.and_then(|plain| draft.program().with_merged_fields(record, &plain));
    Ok(value.is_some_and(|value| user.may_read(record, &value)))
}

/// Returns the bounds of the trash rows that the query can select.
fn row_bounds(TrashQuery { plan, after, .. }: &TrashQuery) -> (Bound<Bytes>, Bound<Bytes>) {
    let row_key = |key: &[u8]| layout::trash_key(plan.record, key);
    let (lower, upper) = match plan.index {
        None => (plan.lower.as_ref(), plan.upper.as_ref()),
        Some(_) => (Bound::Unbounded, Bound::Unbounded),
    };

    let lower = match (after, lower) {
        (Some(after), _) => Bound::Excluded(row_key(after)),
        (None, Bound::Unbounded) => Bound::Included(row_key(&[])),
        (None, bound) => bound.map(|key| row_key(key)),
    };
    let upper = match upper {
        Bound::Unbounded => successor(&row_key(&[])),
        bound => bound.map(|key| row_key(key)),
    };
    (lower, upper)
}
