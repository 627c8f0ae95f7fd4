//! Reads the first rows of a plan, as many as fit into one message.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::batch_size::batch_size;
use crate::error::{Error, Result};
use crate::schema::{After, Plan, RecordVtable};
use crate::storage::{MayRead, PAGE_BYTES, PAGE_ROWS, Pages, Row, RowsExt};

/// The first rows of a plan. Even an empty part need not be the last one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part<T> {
    pub(crate) rows: Vec<T>,
    /// The position after which more rows may follow.
    pub(crate) next: Option<After>,
}

impl<T> Part<T> {
    /// Returns the plan of the rows after this part. `None` if it is the last one.
    pub(crate) fn rest_of(&self, plan: Plan) -> Option<Plan> {
        let after = self.next.clone()?;
        let limit = plan.limit.map(|limit| limit.saturating_sub(self.rows.len()));
        Some(Plan { limit, after: Some(after), offset: 0, ..plan })
    }

    pub(super) fn map<U>(self, convert: impl FnMut(T) -> U) -> Part<U> {
        Part { rows: self.rows.into_iter().map(convert).collect(), next: self.next }
    }
}

/// The rows of a part, and the error that has ended it.
pub(super) struct FirstRows {
    rows: Vec<Row>,
    next: Result<Option<After>, Error>,
}

impl FirstRows {
    pub(super) fn whole(self) -> Result<Part<Row>> {
        Ok(Part { rows: self.rows, next: self.next? })
    }

    /// A stream returns the records before a damaged one. Its next part then begins with the error.
    pub(super) fn up_to_error(self) -> Result<Part<Row>> {
        let next = match (self.next, self.rows.last()) {
            (Err(_), Some(last)) => Some(last.place()),
            (next, _) => next?,
        };
        Ok(Part { rows: self.rows, next })
    }
}

pub(super) fn first_rows(
    source: &impl RowsExt,
    may_read: Option<MayRead<'_>>,
    plan: &Plan,
    vtable: &RecordVtable,
) -> FirstRows {
    let mut rows = Vec::new();
    let next = match may_read {
        None => read_page(source, plan, vtable, &mut rows),
        Some(may_read) => read_readable(source, may_read, plan, vtable, &mut rows),
    };
    FirstRows { rows, next }
}

/// May end at a row that the plan skips.
fn read_page(source: &impl RowsExt, plan: &Plan, vtable: &RecordVtable, rows: &mut Vec<Row>) -> Result<Option<After>> {
    let mut pages = Pages::of(plan.clone());
    let page = pages.read(source, vtable);

    rows.reserve(page.len());
    for row in page {
        rows.push(row?);
    }
    Ok(pages.next().cloned())
}

/// Ends only at a returned row, since the position of a skipped one could be that of a hidden record.
fn read_readable(
    source: &impl RowsExt,
    may_read: MayRead<'_>,
    plan: &Plan,
    vtable: &RecordVtable,
    rows: &mut Vec<Row>,
) -> Result<Option<After>> {
    let mut bytes = 0;
    for row in source.select(plan, vtable)?.readable(Some(may_read)).at_most(batch_size(PAGE_ROWS)) {
        let row = row?;
        bytes += row.key.len() + row.index_key.as_ref().map_or(0, Bytes::len) + row.value.len();
        rows.push(row);

        let is_full = rows.len() == batch_size(PAGE_ROWS) || bytes >= PAGE_BYTES;
        if is_full && Some(rows.len()) != plan.limit {
            return Ok(rows.last().map(Row::place));
        }
    }
    Ok(None)
}
