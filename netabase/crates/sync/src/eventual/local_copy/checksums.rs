//! The checksum of each write, which a node compares before it sends that write in a page.
//!
//! The checksum of the store cannot do that: it shows damage only after all rows were read. Writes that 0.1.2 or an earlier release
//! has stored have no checksum, and are sent as they are.

use std::hash::Hasher;

use bytes::Bytes;
use siphasher::sip::SipHasher13;

use crate::eventual::row::{Content, Generation, Row};

/// The first byte of a checksum row.
const OF_RECORD: u8 = 1;
const OF_CONTRIBUTION: u8 = 2;

/// Returns the value of the checksum row of a write.
pub(super) fn checksum_of(row: &Row) -> Bytes {
    let (tag, generation, value) = match &row.content {
        Content::Removal => (0, Generation::default(), &[][..]),
        Content::Record(value) => (1, Generation::default(), &value[..]),
        Content::PlainFields { generation, value } => (2, *generation, &value[..]),
        Content::Contribution(contribution) => (3, contribution.generation, &contribution.changes[..]),
    };
    // A contribution is stored without a time, and a record without an author.
    let (kind, origin) = match row.content {
        Content::Contribution(_) => (OF_CONTRIBUTION, row.author().1),
        _ => (OF_RECORD, row.timestamp.time.0),
    };

    let mut hasher = SipHasher13::new();
    for number in [tag, origin, generation.time.0, generation.writer.0, row.record.0.into(), row.key.len() as u64] {
        hasher.write(&number.to_be_bytes());
    }
    hasher.write(&row.key);
    hasher.write(value);
    [&[kind][..], &hasher.finish().to_be_bytes()].concat().into()
}

/// Returns whether a write has changed since it got this checksum row.
pub(super) fn has_changed(row: &Row, stored: &Bytes) -> bool {
    let computed = checksum_of(row);
    // A faulty peer can give one number to a record and a contribution. That is no damage of this disk.
    computed.first() == stored.first() && computed != stored
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eventual::row::{Contribution, HybridTime, Timestamp, WriterId};
    use crate::schema::RecordId;

    /// The fixture of these rows: with another hash, every stored write would count as damaged.
    #[test]
    fn stored_checksums_stay_valid() {
        let timestamp = Timestamp { time: HybridTime(1), writer: WriterId(2) };
        let generation = Timestamp { time: HybridTime(3), writer: WriterId(4) };
        for (content, kind, hash) in [
            (Content::Removal, 1, 0x7c5c_2cc2_4b53_7744_u64),
            (Content::Record("value".into()), 1, 0x8fd8_cc89_ed2f_23cc),
            (Content::PlainFields { generation, value: "value".into() }, 1, 0xf56e_1824_6045_6403),
            (Content::Contribution(Contribution { generation, changes: "value".into() }), 2, 0x053a_aec0_bf76_65ee),
        ] {
            let row = Row::new(RecordId(7), "key".into(), timestamp, 5, content);
            assert_eq!(checksum_of(&row), [&[kind][..], &hash.to_be_bytes()].concat());
        }
    }
}
