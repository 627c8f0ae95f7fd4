//! Turns pushes into pushes with patches, and back. A receiver that lacks an earlier contribution drops the push, and fetches.

use super::message::Request;
use super::patches::{RESTORED_BYTES_MAX, RecentContributions, RowPatch};
use super::row::Row;
use crate::memory::Memory;
use crate::storage::Rows;

/// The last contributions that were pushed, or the last ones that were received. A receiver needs them because the previous push
/// may not be stored yet.
#[derive(Debug)]
pub(super) struct Pushed(RecentContributions);

impl Pushed {
    pub(super) fn new(memory: &Memory) -> Self {
        Pushed(RecentContributions::new(1, memory))
    }

    /// Returns the push of these rows with patches. `None` if no patch makes it shorter.
    pub(super) fn shorten(&mut self, rows: &[Row]) -> Option<Request> {
        let shorten = |row: &Row| {
            let mut row = row.clone();
            let patch = self.0.shorten(&mut row, |_| true);
            (row, patch)
        };
        let rows: Vec<_> = rows.iter().map(shorten).collect();
        rows.iter().any(|(_, patch)| patch.is_some()).then_some(Request::PushPatches { rows })
    }

    /// Turns a push with patches into one with whole rows. Returns it unchanged if that fails, and so every other request.
    pub(super) fn restore(&mut self, request: Request, stored: &dyn Rows) -> Request {
        match &request {
            Request::Push { rows } => rows.iter().for_each(|row| self.0.keep(row)),
            Request::PushPatches { rows } => {
                return self.restore_rows(rows, stored).map_or(request, |rows| Request::Push { rows });
            }
            _ => {}
        }
        request
    }

    fn restore_rows(&mut self, rows: &[(Row, Option<RowPatch>)], stored: &dyn Rows) -> Option<Vec<Row>> {
        let mut restored = Vec::new();
        let mut bytes_left = RESTORED_BYTES_MAX;
        for (row, patch) in rows {
            let mut row = row.clone();
            if let Some(patch) = patch {
                // After a read error, the fetch fails and reports it.
                bytes_left -= self.0.restore(&mut row, patch, stored, bytes_left)?;
            }
            self.0.keep(&row);
            restored.push(row);
        }
        Some(restored)
    }
}
