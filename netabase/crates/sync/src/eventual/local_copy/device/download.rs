//! Stores the pages of a scope on a device, and removes the rows whose tombstones the device has missed.

use super::Subscription;
use crate::error::Result;
use crate::eventual::local_copy::stored::writes_from;
use crate::eventual::local_copy::{Batch, RefusedRow, STEP_ROWS};
use crate::eventual::row::{Row, Vector, WritePosition};
use crate::eventual::scopes::{ScopeId, ScopeNames, ScopePage};

impl Batch<'_> {
    /// Stores a page that a member has read for the vector `above`. Does nothing if the scope was cleared since.
    pub(in crate::eventual) fn receive_scope(
        &mut self,
        scope: ScopeId,
        above: &Vector,
        page: ScopePage,
    ) -> Result<Result<(), RefusedRow>> {
        let is_wanted = |it: &Subscription| !it.is_clearing() && !it.is_leaving && self.vector.covers_all(above);
        let Some(mut subscription) = self.subscription(scope)?.filter(is_wanted) else { return Ok(Ok(())) };
        let Some(rows) = page.rows.unpack() else { return Ok(Err(RefusedRow::Invalid("a key is damaged".to_owned()))) };
        if !subscription.writers.is_empty() {
            page.dropped.iter().for_each(|(writer, sequence)| _ = subscription.missed.raise(writer, sequence));
        }
        subscription.writers.extend(page.covered.iter().map(|(writer, _)| writer));
        for row in &rows {
            if !self.vector.covers(row.timestamp.writer, row.sequence) && self.is_later(row)? {
                self.hand_over_if_hidden(&mut subscription, row)?;
            }
        }
        // First, since a combination with an unsent write adds a writer to it.
        self.store_subscription(subscription)?;
        for row in &rows {
            if let Err(refused) = self.merge(row)? {
                return Ok(Err(refused));
            }
        }
        self.adopt(&page.covered);
        Ok(Ok(()))
    }

    /// Returns whether a row will replace the current write to a record with merged fields.
    fn is_later(&self, row: &Row) -> Result<bool> {
        let stored = self.merged_fields(row.record).map(|_| self.current(row.record, &row.key)).transpose()?;
        Ok(stored.flatten().is_some_and(|stored| stored.rank() < row.rank()))
    }

    /// Removes the rows from this write on that a member has received, but does not name. Returns the write at which the next
    /// names must start. `None` if all rows are compared.
    pub(in crate::eventual) fn compare_names(
        &mut self,
        scope: ScopeId,
        from: WritePosition,
        names: &ScopeNames,
    ) -> Result<Option<WritePosition>> {
        let Some(mut subscription) = self.subscription(scope)? else { return Ok(None) };
        let (mut unnamed, mut next) = (Vec::new(), names.next);
        'writers: for writer in subscription.writers.range(from.0..) {
            for write in writes_from(&self.draft, from.max((*writer, 0)))? {
                let write = write?;
                let position = write.0;
                if names.next.is_some_and(|end| position >= end) {
                    break 'writers;
                }
                if unnamed.len() == STEP_ROWS {
                    next = Some(position);
                    break 'writers;
                }
                if names.vector.covers(position.0, position.1) && !names.contains(position) {
                    unnamed.push(write);
                }
            }
        }
        for (position, record, key) in unnamed {
            self.remove_write(position, record, &key)?;
        }
        if next.is_none() {
            subscription.missed = Vector::default();
        }
        self.store_subscription(subscription).map(|()| next)
    }
}
