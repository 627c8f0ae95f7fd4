//! Removes the rows of a scope from a device, in steps. The first batch resets the vector, and a restart continues with the rest.

use bytes::Bytes;

use super::unsent::unsent_rows;
use super::{Subscription, subscriptions};
use crate::error::Result;
use crate::eventual::WriteRefusal;
use crate::eventual::layout;
use crate::eventual::local_copy::stored::{StoredWrite, contribution_at, writes_from};
use crate::eventual::local_copy::{Batch, STEP_BYTES, STEP_ROWS};
use crate::eventual::row::{Vector, WritePosition, WriterId};
use crate::schema::RecordId;

impl Batch<'_> {
    /// Marks all rows of a scope for removal. The caller must store the subscription.
    pub(super) fn begin_clearing(&mut self, subscription: &mut Subscription) {
        subscription.writers.iter().for_each(|writer| self.lower(*writer, 0));
        subscription.cleared_writers.append(&mut subscription.writers);
        subscription.cleared_secrets.append(&mut subscription.secrets);
        (subscription.missed, subscription.settled) = (Vector::default(), Vector::default());
        self.scopes.retire(subscription.id());
        *self.is_clearing |= subscription.is_clearing();
    }

    /// Makes the next step, if a scope is being cleared. Hands its unsent writes to the app before it removes other rows.
    pub(in crate::eventual) fn clear_step(&mut self) -> Result<()> {
        if !*self.is_clearing {
            return Ok(());
        }
        let Some(mut subscription) = subscriptions(&self.draft)?.into_iter().find(Subscription::is_clearing) else {
            *self.is_clearing = false;
            return Ok(());
        };
        let own = subscription.writers_of(&subscription.cleared_secrets);
        let mut writes = self.first_writes(own.iter().chain(&subscription.cleared_writers))?.into_iter();
        let (is_last, mut bytes) = (writes.len() < STEP_ROWS, 0);
        while bytes < STEP_BYTES
            && let Some((position, record, key)) = writes.next()
        {
            let unsent =
                if own.contains(&position.0) { unsent_rows(&self.draft, record, &key, &own)? } else { Vec::new() };
            if !unsent.is_empty() {
                bytes += self.hand_over(record, &key, WriteRefusal::Denied)?;
            }
            for position in unsent.iter().map(|row| row.position()).chain([position]) {
                bytes += self.remove_write(position, record, &key)?;
            }
        }
        if is_last && writes.len() == 0 {
            (subscription.cleared_writers, subscription.cleared_secrets) = Default::default();
        }
        self.store_subscription(subscription)
    }

    fn first_writes<'w>(&self, writers: impl Iterator<Item = &'w WriterId>) -> Result<Vec<StoredWrite>> {
        let mut writes = Vec::new();
        for writer in writers {
            for write in writes_from(&self.draft, (*writer, 0))?.take(STEP_ROWS - writes.len()) {
                writes.push(write?);
            }
        }
        Ok(writes)
    }

    /// Removes the write at this position without a tombstone. Returns the approximate size of the change.
    pub(super) fn remove_write(&mut self, position: WritePosition, record: RecordId, key: &Bytes) -> Result<usize> {
        if let Some(write) = self.current(record, key)?.filter(|write| write.position() == position) {
            return self.remove_row(record, key, &write);
        }
        match contribution_at(&self.draft, position, record, key)?.filter(|row| row.position() == position) {
            Some(row) => self.remove_contribution(&row),
            None => {
                self.set_row(layout::write_key(position.0, position.1), None);
                self.set_row(layout::checksum_key(position), None);
            }
        }
        Ok(0)
    }
}
