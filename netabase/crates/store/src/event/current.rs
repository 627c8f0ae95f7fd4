//! Reads the records as of one round, page by page, without holding a view between pages.
//!
//! In a later view, a record is unchanged if its last write is not after the base round. If it was written later, the
//! change table has the old value: it is in the first change that replaces a value from the base round or before. So
//! each page consists of the unchanged rows of the newest view, merged with the restored old values.
//!
//! Invariants:
//! - Only records after the last page are restored.
//! - The restored records are bounded in size, and the change table reaches back to the base round. If a reader is too
//!   slow for that, it gets an error, and then the remaining records as of a later round.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::filter::Filter;
use super::{Event, PAGE_BYTES};
use crate::batch_size::batch_size;
use crate::error::{Error, Result};
use crate::schema::{After, Plan};
use crate::storage::history_start;
use crate::storage::{Change, ChangePosition, Changes, Lifetimes, Rows as _, RowsExt, View};

/// The maximum size of the restored records.
const UNDONE_BYTES_MAX: usize = 8 << 20;
/// How many rows are read for a page.
const PAGE_ROWS: usize = 1_024;

/// The position of a record in the order of the plan: its index key (empty without an index) and its key.
type At = (Vec<u8>, Bytes);

pub(super) struct Current {
    plan: Plan,
    filter: Filter,
    base: u64,
    /// The position in the change table up to which changes after the base round are undone.
    undone_to: ChangePosition,
    /// The old values of records that were written after the base round, and the rounds of those values.
    undone: BTreeMap<At, (u64, Bytes)>,
    undone_bytes: usize,
    last: Option<At>,
}

/// A page of records.
pub(super) struct Rows {
    pub(super) events: Vec<Event>,
    /// Whether this is the last page.
    pub(super) over: bool,
}

impl Current {
    /// Reads the records as of the round `base` that follow `last`.
    pub(super) fn new(plan: Plan, filter: Filter, base: u64, last: Option<At>) -> Current {
        let undone_to = ChangePosition::after_round(base);
        Current { plan, filter, base, undone_to, undone: BTreeMap::new(), undone_bytes: 0, last }
    }

    /// Returns the base round.
    pub(super) fn round(&self) -> u64 {
        self.base
    }

    /// Returns the position of the last record that was read.
    pub(super) fn last(&self) -> Option<&At> {
        self.last.as_ref()
    }

    pub(super) fn read(&mut self, view: &View) -> Result<Rows> {
        let lacks_changes = view.applied() > self.base && history_start(view, self.plan.record)? > self.base + 1;
        if lacks_changes || !self.undo(view)? {
            let missed = view.applied().saturating_sub(self.base);
            let last = self.last.take();
            *self = Current::new(self.plan.clone(), self.filter.clone(), view.applied(), last);
            return Err(Error::Lagged { missed });
        }
        let after = self.last.as_ref().map(|(index_key, key)| match self.plan.index {
            None => After::Key(key.to_vec()),
            Some(_) => After::Row { index_key: index_key.clone(), key: key.to_vec() },
        });
        let plan = Plan { after, ..self.plan.clone() };
        let (mut page, mut looked_at, mut bytes) = (Vec::new(), 0, 0);
        let mut over = true;
        let mut rows = view
            .select(&plan, &self.filter.selector.vtable)?
            .with_doomed()
            .at_most(batch_size(PAGE_ROWS))
            .limited_to_page();
        for row in rows.by_ref() {
            let row = row?;
            let at = (row.index_key.map_or_else(Vec::new, |key| key.to_vec()), row.key);
            self.last = Some(at.clone());
            if row.round <= self.base {
                bytes += row.value.len();
                page.push((at, (row.round, row.value)));
            }
            looked_at += 1;
            if looked_at >= batch_size(PAGE_ROWS) || bytes >= PAGE_BYTES {
                over = false;
                break;
            }
        }
        if let Some(cut) = rows.cut() {
            over = false;
            self.last = Some(match cut.clone() {
                After::Key(key) => (Vec::new(), key.into()),
                After::Row { index_key, key } => (index_key, key.into()),
            });
        }
        page.extend(self.take_undone(over));
        page.sort_unstable_by(|(a, _), (b, _)| if self.plan.reverse { b.cmp(a) } else { a.cmp(b) });
        let events = page.into_iter().map(|((_, key), (round, value))| self.event(key, round, value)).collect();
        Ok(Rows { events, over })
    }

    /// Undoes the changes since the last page. Returns `false` if there are too many.
    fn undo(&mut self, view: &View) -> Result<bool> {
        let lifetimes = Lifetimes::of(view, self.filter.record, &self.filter.selector.vtable)?;
        while self.undone_to.round <= view.applied() {
            let Changes::Page { changes, next } = view.changes(self.undone_to, PAGE_BYTES)? else { return Ok(false) };
            for (_, change) in changes.into_iter().filter(|(_, change)| change.record == self.filter.record) {
                let Some((round, value)) = change.before.filter(|(round, _)| *round <= self.base) else { continue };
                let Some(index_key) = self.filter.position(&change.key, &value) else { continue };
                let at = (index_key, Bytes::copy_from_slice(&change.key));
                if let Some(now_ms) = view.read_at_ms()
                    && lifetimes.has_expired(view, &change.key, &value, now_ms)?
                {
                    continue;
                }
                if self.last.as_ref().is_none_or(|last| if self.plan.reverse { at < *last } else { at > *last }) {
                    self.undone_bytes += at.0.len() + at.1.len() + value.len();
                    self.undone.insert(at, (round, Bytes::copy_from_slice(&value)));
                }
            }
            self.undone_to = next;
            if self.undone_bytes > UNDONE_BYTES_MAX {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the restored records up to the last row that was read, or all.
    fn take_undone(&mut self, all: bool) -> BTreeMap<At, (u64, Bytes)> {
        let mut taken = std::mem::take(&mut self.undone);
        if !all && let Some(last) = &self.last {
            self.undone = taken.split_off(last);
            if self.plan.reverse {
                std::mem::swap(&mut taken, &mut self.undone);
            }
        }
        let bytes = |(at, (_, value)): (&At, &(u64, Bytes))| at.0.len() + at.1.len() + value.len();
        self.undone_bytes = self.undone.iter().map(bytes).sum();
        taken
    }

    fn event(&self, key: Bytes, round: u64, value: Bytes) -> Event {
        let change = Change { record: self.filter.record, key, before: None, after: Some(value) };
        Event { place: ChangePosition::of_current(self.base), round, change: Arc::new(change), has_left: false }
    }
}
