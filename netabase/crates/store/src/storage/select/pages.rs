//! Reads a plan page by page, each page from its own view. Used by the streams of the handle.
//!
//! Invariants:
//! - A page continues exactly after the last row that the page before looked at. It uses the position of that row, not
//!   its record, which may have moved or been removed.
//! - Nothing follows an error.
//! - A page without rows need not be the last one.

use std::collections::VecDeque;

use super::{Row, RowsExt};
use crate::Error;
use crate::batch_size::batch_size;
use crate::schema::{After, Plan, RecordVtable};

/// The maximum size of a page. A page always holds at least one record.
pub const PAGE_ROWS: usize = 256;
pub const PAGE_BYTES: usize = 1 << 20;
/// A page ends after it skipped this many rows, even if it has no rows.
pub(crate) const PAGE_SKIPPED_MAX: usize = 4_096;

/// See [`Pages::for_snapshot`].
const FEW_PAGES: usize = 4;

/// The rest of a plan that is read in pages.
#[derive(Debug)]
pub struct Pages {
    /// Continues after the last row that was read.
    plan: Plan,
    /// How many more rows the plan may return.
    left: usize,
    ended: bool,
}

impl Pages {
    /// Gives a plan whose pages need not show later writes its [`reading`](Plan::reading), if it may have to be sorted.
    pub fn for_reading(plan: Plan) -> Plan {
        let may_sort = plan.order.is_some() || !plan.conditions.is_empty();
        let has_pages = plan.limit.is_none_or(|limit| limit > batch_size(PAGE_ROWS));
        Plan { reading: (may_sort && has_pages).then(|| u64::from_be_bytes(crate::entropy::bytes())), ..plan }
    }

    /// The same for pages from one view, in which no record moves. A few pages of `then_by` rather sort only their ties.
    pub fn for_snapshot(plan: Plan) -> Plan {
        let is_short = plan.limit.is_some_and(|limit| limit <= FEW_PAGES * batch_size(PAGE_ROWS));
        if is_short && !plan.then_by.is_empty() { plan } else { Pages::for_reading(plan) }
    }

    pub fn of(plan: Plan) -> Pages {
        let left = plan.limit.unwrap_or(usize::MAX);
        Pages { plan, left, ended: left == 0 }
    }

    /// Whether there are no more pages.
    pub fn is_finished(&self) -> bool {
        self.ended
    }

    /// The position after which the next page starts; `None` if there are no more pages.
    pub fn next(&self) -> Option<&After> {
        self.plan.after.as_ref().filter(|_| !self.ended)
    }

    /// Returns the next page. If an error ended it, the error follows its rows.
    pub fn read<S: RowsExt>(&mut self, source: &S, vtable: &RecordVtable) -> VecDeque<Result<Row, Error>> {
        let mut page = VecDeque::new();
        if let Err(error) = self.read_into(&mut page, source, vtable) {
            self.ended = true;
            page.push_back(Err(error));
        }
        page
    }

    fn read_into<S: RowsExt>(
        &mut self,
        page: &mut VecDeque<Result<Row, Error>>,
        source: &S,
        vtable: &RecordVtable,
    ) -> Result<(), Error> {
        let rows_max = self.left.min(batch_size(PAGE_ROWS));
        self.plan.limit = self.plan.limit.map(|_| self.left);
        let mut bytes = 0;
        let mut rows = source.select(&self.plan, vtable)?.at_most(rows_max).limited_to_page();
        for row in rows.by_ref() {
            let row = row?;
            bytes += row.value.len();
            page.push_back(Ok(row));
            if bytes >= PAGE_BYTES {
                break;
            }
        }
        self.left -= page.len();
        let cut = rows.cut().cloned();
        self.ended = self.left == 0 || (cut.is_none() && page.len() < rows_max && bytes < PAGE_BYTES);
        let last = page.back().and_then(|row| row.as_ref().ok());
        if let Some(after) = cut.or_else(|| last.map(Row::place)) {
            self.plan.continue_after(Some(after));
        }
        Ok(())
    }
}
