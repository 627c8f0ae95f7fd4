//! Lets a push carry the difference between a contribution and the previous one of its writer. Otherwise each keystroke would
//! send everything that its writer has typed.
//!
//! Invariants:
//! - Only the message is shorter. The receiver restores the rows before it stores anything.
//! - A receiver that lacks a previous contribution drops the push, and fetches.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::layout;
use super::message::Request;
use super::row::{Content, Row};
use crate::storage::{Base, Patch, Rows};

/// The maximum size of the contributions that are kept. Above it, all are dropped.
const KEPT_BYTES_MAX: usize = 16 << 20;
/// A smaller contribution is sent whole.
const PATCHED_BYTES_MIN: usize = 64;
/// The maximum size of the restored contributions of a push: a full message, and then the largest contribution.
const RESTORED_BYTES_MAX: usize = 5 << 20;

/// The last contributions that were sent, or the last ones that were received, by the keys of their rows, each with its sequence.
/// A receiver needs them because the previous push may not be stored yet.
#[derive(Debug, Default)]
pub(super) struct Pushed {
    contributions: BTreeMap<Bytes, (u64, Bytes)>,
    bytes: usize,
}

impl Pushed {
    /// Returns the push of these rows with patches. `None` if no patch makes it shorter.
    pub(super) fn shorten(&mut self, rows: &[Row]) -> Option<Request> {
        let shorten = |row: &Row| {
            let (previous, mut row) = (self.keep(row), row.clone());
            let (Some((sequence, previous)), Content::Contribution(contribution)) = (previous, &mut row.content) else {
                return (row, None);
            };
            let Some(patch) = Base::new(previous).patch_to(&contribution.changes, contribution.changes.len() / 2)
            else {
                return (row, None);
            };
            contribution.changes = Bytes::new();
            (row, Some((sequence, patch)))
        };
        let rows: Vec<_> = rows.iter().map(shorten).collect();
        rows.iter().any(|(_, patch)| patch.is_some()).then_some(Request::PushPatches { rows })
    }

    /// Turns a push with patches into one with whole rows. Returns it unchanged if that fails, and so every other request.
    pub(super) fn restore(&mut self, request: Request, stored: &dyn Rows) -> Request {
        match &request {
            Request::Push { rows } => rows.iter().for_each(|row| drop(self.keep(row))),
            Request::PushPatches { rows } => {
                return self.restore_rows(rows, stored).map_or(request, |rows| Request::Push { rows });
            }
            _ => {}
        }
        request
    }

    fn restore_rows(&mut self, rows: &[(Row, Option<(u64, Patch)>)], stored: &dyn Rows) -> Option<Vec<Row>> {
        let (mut restored, mut bytes_left) = (Vec::new(), RESTORED_BYTES_MAX);
        for (row, patch) in rows {
            let (row_key, mut row) = (row_key(row), row.clone());
            if let Some((sequence, patch)) = patch {
                let Content::Contribution(contribution) = &mut row.content else { return None };
                let kept = self.contributions.get(&row_key).filter(|(kept, _)| kept == sequence);
                // After a read error, the fetch fails and reports it.
                let previous = kept.map(|(_, changes)| changes.clone()).or_else(|| {
                    let (_, found, previous) = layout::split_contribution_row(&row_key, &stored.get(&row_key).ok()??)?;
                    (found == *sequence).then_some(previous.changes)
                })?;
                contribution.changes = patch.apply(&previous, bytes_left)?;
                bytes_left -= contribution.changes.len();
            }
            self.keep(&row);
            restored.push(row);
        }
        Some(restored)
    }

    /// Keeps the contribution in a row, and returns the previous one. A relayed one is sent whole: a device may have given
    /// two members different contributions with one sequence.
    fn keep(&mut self, row: &Row) -> Option<(u64, Bytes)> {
        let (Content::Contribution(contribution), None) = (&row.content, row.author) else { return None };
        let row_key = row_key(row);
        let previous = self.contributions.remove(&row_key);
        self.bytes -= previous.as_ref().map_or(0, |(_, previous)| row_key.len() + previous.len());
        if contribution.changes.len() >= PATCHED_BYTES_MIN {
            let bytes = row_key.len() + contribution.changes.len();
            if self.bytes + bytes > KEPT_BYTES_MAX {
                *self = Pushed::default();
            }
            self.bytes += bytes;
            self.contributions.insert(row_key, (row.sequence, contribution.changes.clone()));
        }
        previous
    }
}

fn row_key(row: &Row) -> Bytes {
    layout::contribution_key(row.record, &row.key, row.timestamp.writer)
}
