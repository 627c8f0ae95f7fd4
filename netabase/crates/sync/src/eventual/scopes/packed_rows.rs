//! The rows of a page, each without what it shares with the previous one. Otherwise a small record would take much more than
//! its size.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::eventual::row::{Content, Row, Timestamp};
use crate::schema::RecordId;

/// Each row has the length of the shared beginning of its key, the rest of the key, and the differences of its numbers. Small
/// numbers take one byte.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::eventual) struct PackedRows(Vec<(u8, Row)>);

impl PackedRows {
    pub(in crate::eventual) fn of(rows: Vec<Row>) -> Self {
        let mut previous = first();
        let pack = |row: Row| {
            let shared = previous.key.iter().zip(&row.key).take_while(|(one, other)| one == other).count();
            let shared = u8::try_from(shared).unwrap_or(u8::MAX);
            let packed = Row { key: row.key.slice(usize::from(shared)..), ..relative(&row, &previous) };
            previous = row;
            (shared, packed)
        };
        PackedRows(rows.into_iter().map(pack).collect())
    }

    /// Returns `None` if a key is damaged.
    pub(in crate::eventual) fn unpack(self) -> Option<Vec<Row>> {
        let mut previous = first();
        let unpack = |(shared, row): (u8, Row)| {
            let key = [previous.key.get(..usize::from(shared))?, &row.key].concat().into();
            previous = Row { key, ..relative(&row, &previous) };
            Some(previous.clone())
        };
        self.0.into_iter().map(unpack).collect()
    }
}

fn first() -> Row {
    Row::new(RecordId(0), Bytes::new(), Timestamp::default(), 0, Content::Removal)
}

/// Keeps only the bits of each number that differ from those in `previous`. A second call restores them.
fn relative(row: &Row, previous: &Row) -> Row {
    let mut row = row.clone();
    row.record.0 ^= previous.record.0;
    row.timestamp.time.0 ^= previous.timestamp.time.0;
    row.timestamp.writer.0 ^= previous.timestamp.writer.0;
    row.sequence ^= previous.sequence;
    row
}
