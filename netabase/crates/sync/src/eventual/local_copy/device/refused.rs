//! The refused writes of a device, which it keeps until the app dismisses them.

use std::ops::Bound;

use bytes::Bytes;

use super::Subscription;
use super::unsent::unsent_rows;
use crate::error::Result;
use crate::eventual::WriteRefusal;
use crate::eventual::layout;
use crate::eventual::local_copy::Batch;
use crate::eventual::local_copy::stored::{damaged, stored_value};
use crate::eventual::row::{Content, Row};
use crate::eventual::scopes::Refused;
use crate::schema::{RecordId, codec};
use crate::storage::Rows;

/// The ids of a batch begin at its round times this. So an id is not used again after its write was dismissed.
const IDS_PER_ROUND: u64 = 1 << 12;

/// Returns the refused writes with a greater id, oldest first.
pub(in crate::eventual) fn refused_after(rows: &dyn Rows, id: u64) -> Result<impl Iterator<Item = Result<Refused>>> {
    let (after, last) = (layout::refused_key(id), layout::refused_key(u64::MAX));
    let decode = |row: Result<(Bytes, Bytes)>| codec::decode(&row?.1).map_err(|_| damaged());
    Ok(rows.scan(Bound::Excluded(&after), Bound::Included(&last), false)?.map(decode))
}

impl Batch<'_> {
    /// Keeps a record as it is now for the app, before its unsent writes are undone. Returns the size of its value.
    pub(super) fn hand_over(&mut self, record: RecordId, key: &Bytes, reason: WriteRefusal) -> Result<usize> {
        self.join_changed()?;
        let (first, last) = (layout::refused_key(self.next_round() * IDS_PER_ROUND), layout::refused_key(u64::MAX));
        let last = self.draft.scan(Bound::Included(&first), Bound::Included(&last), true)?.next().transpose()?;
        let id = last.and_then(|(row_key, _)| layout::split_number_value(&row_key[1..]));
        let id = id.map_or(self.next_round() * IDS_PER_ROUND, |last| last + 1);
        let value = stored_value(&self.draft, record, key)?;
        let row = codec::encode(&Refused { id, record, key: key.clone(), value, reason }).map_err(|_| damaged())?;
        let bytes = row.len();
        self.set_row(layout::refused_key(id), Some(row.into()));
        Ok(bytes)
    }

    /// Hands the unsent contributions to a record to the app if this row, which is stored next, ends their generation. Afterwards
    /// they could not be shown. They stay unsent: the answer of a member restores the contributions that they have replaced.
    pub(super) fn hand_over_if_hidden(&mut self, subscription: &mut Subscription, row: &Row) -> Result<()> {
        let shown = self.current(row.record, &row.key)?.and_then(|write| write.generation);
        let Some(ended) = shown.filter(|it| row.author.is_none() && Some(*it) != row.content.generation()) else {
            return Ok(());
        };
        let mut unsent =
            unsent_rows(&self.draft, row.record, &row.key, &subscription.writers_of(&subscription.secrets))?;
        unsent.retain(|unsent| matches!(&unsent.content, Content::Contribution(it) if it.generation == ended));
        if unsent.iter().any(|unsent| !subscription.handed_over.contains(&unsent.position())) {
            subscription.handed_over.extend(unsent.iter().map(Row::position));
            self.hand_over(row.record, &row.key, WriteRefusal::Removed)?;
        }
        Ok(())
    }

    pub(in crate::eventual) fn dismiss_refused(&mut self, id: u64) {
        self.set_row(layout::refused_key(id), None);
    }
}
