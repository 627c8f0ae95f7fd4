//! Encodes the rows of a page, each without what it shares with the previous one. Otherwise a small record would take much more
//! than its size.
//!
//! Each row has the length of the shared beginning of its key, the rest of the key, and the differences of its numbers. Small
//! numbers take one byte.

use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer, Serializer};

use crate::eventual::row::{Content, Row, Timestamp};
use crate::schema::RecordId;

pub(super) fn serialize<S: Serializer>(rows: &[Row], serializer: S) -> Result<S::Ok, S::Error> {
    let first = first();
    let pack = |index: usize| {
        let row = &rows[index];
        let previous = rows[..index].last().unwrap_or(&first);
        let shared = previous.key.iter().zip(&row.key).take_while(|(one, other)| one == other).count();
        let shared = u8::try_from(shared).unwrap_or(u8::MAX);
        (shared, Row { key: row.key.slice(usize::from(shared)..), ..relative(row, previous) })
    };
    serializer.collect_seq((0..rows.len()).map(pack))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Row>, D::Error> {
    let mut previous = first();
    let unpack = |(shared, row): (u8, Row)| {
        let shared = previous.key.get(..usize::from(shared)).ok_or_else(|| D::Error::custom("a key is damaged"))?;
        let key = [shared, &row.key].concat().into();
        previous = Row { key, ..relative(&row, &previous) };
        Ok(previous.clone())
    };
    Vec::<(u8, Row)>::deserialize(deserializer)?.into_iter().map(unpack).collect()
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
