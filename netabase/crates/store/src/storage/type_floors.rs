//! Hides the changes that a record type had under a dropped definition. Their rows are shared with other types, and so stay
//! until they are pruned.
//!
//! ```text
//! [1], and for each such type [RecordId BE4][its oldest visible round BE8]
//! ```
//! The row is part of the change table, so that a snapshot has both.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::engine::StoreError;
use super::view::Rows;
use super::{WriteSet, layout};
use crate::Error;
use crate::schema::RecordId;

const VERSION: u8 = 1;

#[derive(Debug, Default)]
pub(crate) struct TypeFloors(BTreeMap<RecordId, u64>);

impl TypeFloors {
    pub(crate) fn load(view: &(impl Rows + ?Sized)) -> Result<TypeFloors, Error> {
        let Some(row) = view.get(&layout::type_floors_key())? else { return Ok(TypeFloors::default()) };
        let damaged = || StoreError::Damaged("change table: the floors of types are invalid".to_owned()).into_error();
        TypeFloors::decode(&row).ok_or_else(damaged)
    }

    /// Returns the oldest round in which the changes of this type are visible.
    pub(super) fn of(&self, record: RecordId) -> u64 {
        self.0.get(&record).copied().unwrap_or_default()
    }

    /// Hides the changes of this type before `round`.
    pub(crate) fn raise(&mut self, record: RecordId, round: u64, rows: &mut WriteSet) {
        self.0.insert(record, round);
        rows.put(layout::type_floors_key(), self.encode());
    }

    fn decode(row: &[u8]) -> Option<TypeFloors> {
        let mut rest = row.strip_prefix(&[VERSION])?;
        let mut floors = BTreeMap::new();
        while !rest.is_empty() {
            floors.insert(RecordId(rest.try_get_u32().ok()?), rest.try_get_u64().ok()?);
        }
        Some(TypeFloors(floors))
    }

    fn encode(&self) -> Bytes {
        let mut row = BytesMut::new();
        row.put_u8(VERSION);
        for (record, round) in &self.0 {
            row.put_u32(record.0);
            row.put_u64(*round);
        }
        row.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of this row.
    #[test]
    fn stored_floors_stay_valid() {
        let row = [1, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 9];
        let floors = TypeFloors::decode(&row).unwrap();

        assert_eq!([floors.of(RecordId(7)), floors.of(RecordId(8))], [9, 0]);
        assert_eq!(floors.encode(), row[..]);
        assert!(TypeFloors::decode(&row[..12]).is_none());
    }
}
