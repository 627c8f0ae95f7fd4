//! Writers, timestamps and vectors: what orders the writes of all nodes.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::field_times::FieldTimes;
use crate::entropy;
use crate::schema::RecordId;

/// One start of a node. A restart is a new writer, so a node that runs on an old copy of its directory never gives two
/// writes the same number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WriterId(pub u64);

impl WriterId {
    pub fn new() -> Self {
        WriterId(u64::from_be_bytes(entropy::bytes()))
    }

    /// Returns a new writer with a greater id, which leaves room for millions of further ones.
    pub(super) fn just_greater(self) -> Option<Self> {
        self.0.checked_add(1 + (WriterId::new().0 >> 24)).map(WriterId)
    }

    /// Returns a new writer with a greater id. If hardly any are left, it returns any one, since two nodes must not choose the same.
    pub(super) fn any_greater(self) -> Self {
        let (greater, any) = (u64::MAX - self.0, WriterId::new());
        if greater >> 40 == 0 { any } else { WriterId(u64::MAX - any.0 % greater) }
    }
}

/// The number of a write: its writer and its sequence.
pub(super) type WritePosition = (WriterId, u64);

/// Orders the writes that can replace each other: the greatest one wins. See [`Row::rank`].
pub(super) type Rank = (HybridTime, WritePosition, Option<WritePosition>);

fn rank(timestamp: Timestamp, sequence: u64, author: Option<WritePosition>) -> Rank {
    let position = (timestamp.writer, sequence);
    (timestamp.time, author.unwrap_or(position), author.map(|_| position))
}

/// When a record was written. Of two writes to a key, the one with the greater timestamp wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Timestamp {
    /// The clock of the writer, but later than the write that this one replaced.
    pub time: HybridTime,
    pub writer: WriterId,
}

/// Milliseconds since 1970 in the upper 48 bits, and a counter in the lower 16 bits (Kulkarni, Demirbas, Madappa, Avva
/// and Leone, "Logical Physical Clocks", 2014).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HybridTime(pub u64);

const COUNTER_BITS: u32 = 16;

impl HybridTime {
    /// The greatest time that a clock gives, in the year 6429. The upper half of the range is left for later writes.
    pub(super) const CLOCK_MAX: HybridTime = HybridTime(1 << 63);
    /// No write can replace one with this time.
    pub(super) const MAX: HybridTime = HybridTime(u64::MAX);

    pub fn of_clock(now_ms: u64) -> Self {
        HybridTime(now_ms.min(HybridTime::CLOCK_MAX.0 >> COUNTER_BITS) << COUNTER_BITS)
    }

    pub(super) fn milliseconds(self) -> u64 {
        self.0 >> COUNTER_BITS
    }

    /// Returns the time of the next write: that of the clock, but later than `self`.
    pub(super) fn next(self, now_ms: u64) -> Self {
        HybridTime(self.0.saturating_add(1)).max(HybridTime::of_clock(now_ms))
    }
}

/// Tells a record with merged fields from the others that its key has had.
///
/// Its time is an *epoch*: 0, and a greater one for a record that was created after a removal. Only the greatest epoch of a key is shown.
/// Its writer is random, or the hash of a copied value. So a removal can name the creations that it has seen.
///
/// 0.1.x has used the timestamp of the last removal, and up to 0.1.3 also that of a put.
pub type Generation = Timestamp;

/// A write, as nodes exchange it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "SentRow", into = "SentRow")]
pub struct Row {
    pub record: RecordId,
    pub key: Bytes,
    /// A contribution has only the writer, since no other writer can replace it.
    pub timestamp: Timestamp,
    /// The number of the write among those of its writer, from 1.
    pub sequence: u64,
    pub content: Content,
    /// `None` if the write has set all fields, and states nothing else. Audits do not get them.
    pub field_times: Option<FieldTimes>,
    /// Only for a contribution that a node has *relayed* as a write of its own: the write that made it. Its writer is
    /// that of a device, or a further author of this node (`local_copy/merged/authors.rs`).
    pub author: Option<WritePosition>,
}

/// The content of a write. A write to a record with merged fields becomes two: one for its plain fields, if they were
/// changed, and a contribution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// The record was removed.
    Removal,
    /// The stored value of a record without merged fields.
    Record(Bytes),
    /// The value of the plain fields of a record with merged fields.
    PlainFields { generation: Generation, value: Bytes },
    /// Everything that the writer has changed in the merged fields of the record.
    Contribution(Contribution),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contribution {
    pub generation: Generation,
    pub changes: Bytes,
}

impl Content {
    /// Returns the value that the writer stored. A contribution changes the record, but does not replace its value.
    pub fn value(&self) -> Option<&Bytes> {
        match self {
            Content::Record(value) | Content::PlainFields { value, .. } => Some(value),
            Content::Removal | Content::Contribution(_) => None,
        }
    }

    pub(super) fn contribution(&self) -> Option<&Contribution> {
        if let Content::Contribution(contribution) = self { Some(contribution) } else { None }
    }

    /// Returns the generation of plain fields.
    pub(super) fn generation(&self) -> Option<Generation> {
        match self {
            Content::PlainFields { generation, .. } => Some(*generation),
            _ => None,
        }
    }
}

impl Row {
    /// Returns a write without field times.
    pub fn new(record: RecordId, key: Bytes, timestamp: Timestamp, sequence: u64, content: Content) -> Self {
        Row { record, key, timestamp, sequence, content, field_times: None, author: None }
    }

    pub(super) fn position(&self) -> WritePosition {
        (self.timestamp.writer, self.sequence)
    }

    /// Returns the write that made this row. A record has one contribution of each such writer.
    pub(super) fn author(&self) -> WritePosition {
        self.author.unwrap_or(self.position())
    }

    /// The later time wins. Contributions have no time: the greater sequence of the author wins, and then a relayed one.
    pub(super) fn rank(&self) -> Rank {
        rank(self.timestamp, self.sequence, self.author)
    }

    /// Returns this write of a device as the write of the member that has accepted it.
    pub(super) fn accepted_as(&self, (writer, sequence): WritePosition) -> Row {
        let author = matches!(self.content, Content::Contribution(_)).then(|| self.position());
        Row { timestamp: Timestamp { writer, ..self.timestamp }, sequence, author, ..self.clone() }
    }

    /// The approximate size in a message.
    pub(super) fn bytes(&self) -> usize {
        const HEAD_BYTES: usize = 40;
        let content_bytes = match &self.content {
            Content::Removal => 0,
            Content::Record(value) | Content::PlainFields { value, .. } => value.len(),
            Content::Contribution(contribution) => contribution.changes.len(),
        };
        HEAD_BYTES + self.key.len() + content_bytes + self.field_times.as_ref().map_or(0, FieldTimes::bytes)
    }
}

/// A row in a message. Field times and an author cost bytes only if it has them.
#[derive(Serialize, Deserialize)]
struct SentRow(RecordId, Bytes, Timestamp, u64, SentContent);

#[derive(Serialize, Deserialize)]
enum SentContent {
    Removal,
    Record(Bytes),
    PlainFields(Generation, Bytes),
    Contribution(Contribution),
    WithFieldTimes(Content, FieldTimes),
    Relayed(Contribution, WritePosition),
}

impl From<Row> for SentRow {
    fn from(Row { record, key, timestamp, sequence, content, field_times, author }: Row) -> Self {
        let content = match (content, field_times) {
            (content, Some(times)) => SentContent::WithFieldTimes(content, times),
            (Content::Removal, None) => SentContent::Removal,
            (Content::Record(value), None) => SentContent::Record(value),
            (Content::PlainFields { generation, value }, None) => SentContent::PlainFields(generation, value),
            (Content::Contribution(contribution), None) => match author {
                Some(author) => SentContent::Relayed(contribution, author),
                None => SentContent::Contribution(contribution),
            },
        };
        SentRow(record, key, timestamp, sequence, content)
    }
}

impl From<SentRow> for Row {
    fn from(SentRow(record, key, timestamp, sequence, content): SentRow) -> Self {
        let author = if let SentContent::Relayed(_, author) = content { Some(author) } else { None };
        let (content, field_times) = match content {
            SentContent::WithFieldTimes(content, times) => (content, Some(times)),
            SentContent::Removal => (Content::Removal, None),
            SentContent::Record(value) => (Content::Record(value), None),
            SentContent::PlainFields(generation, value) => (Content::PlainFields { generation, value }, None),
            SentContent::Contribution(contribution) | SentContent::Relayed(contribution, _) => {
                (Content::Contribution(contribution), None)
            }
        };
        Row { record, key, timestamp, sequence, content, field_times, author }
    }
}

/// The current write to a key.
#[derive(Clone, Debug)]
pub(super) struct CurrentWrite {
    pub(super) timestamp: Timestamp,
    pub(super) sequence: u64,
    /// Only for a stored record with merged fields.
    pub(super) generation: Option<Generation>,
    /// The value as its writer stored it. `None` if the record has the same value, and for a removal.
    pub(super) original: Option<Bytes>,
    /// See [`Row::author`].
    pub(super) author: Option<WritePosition>,
    /// Its encoded field times, which are empty if it has set all fields. `None` if they may be in a row of their own, as in 0.1.x.
    pub(super) encoded_times: Option<Bytes>,
}

impl CurrentWrite {
    pub(super) fn position(&self) -> WritePosition {
        (self.timestamp.writer, self.sequence)
    }

    pub(super) fn rank(&self) -> Rank {
        rank(self.timestamp, self.sequence, self.author)
    }

    /// Returns the times of its plain fields, if `stored` are those that it has carried.
    pub(super) fn times(&self, stored: Option<FieldTimes>) -> FieldTimes {
        stored.unwrap_or(FieldTimes::all(self.timestamp.time))
    }
}

/// Which tombstones a node has dropped. A tombstone is the write that removed a record.
///
/// A node whose vector covers `writes` has received all of them. Another node may still have removed records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DroppedTombstones {
    /// The greatest sequence of each writer. The vector of the node covers it.
    pub(super) writes: Vector,
    /// The greatest time. A later write cannot be one that a dropped tombstone has removed.
    pub(super) until: HybridTime,
}

/// The hash of a [`Vector`], by which two nodes find out that they have the same writes.
pub(super) type VectorHash = [u8; 32];

/// Per writer, up to which sequence a node has every write, or a later one to the same key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vector(BTreeMap<WriterId, u64>);

impl Vector {
    pub(super) fn get(&self, writer: WriterId) -> u64 {
        self.0.get(&writer).copied().unwrap_or(0)
    }

    pub(super) fn covers(&self, writer: WriterId, sequence: u64) -> bool {
        sequence <= self.get(writer)
    }

    /// Returns whether this vector covers everything that the other one covers.
    pub(super) fn covers_all(&self, other: &Vector) -> bool {
        other.iter().all(|(writer, sequence)| self.covers(writer, sequence))
    }

    /// Raises the sequence of a writer. Returns whether it was lower.
    pub(super) fn raise(&mut self, writer: WriterId, sequence: u64) -> bool {
        let raised = !self.covers(writer, sequence);
        if raised {
            self.0.insert(writer, sequence);
        }
        raised
    }

    /// Lets this vector cover everything that the other one covers.
    pub(super) fn raise_all(&mut self, other: &Vector) {
        other.iter().for_each(|(writer, sequence)| _ = self.raise(writer, sequence));
    }

    /// Sets the sequence of a writer, also to a lower one.
    pub(super) fn set(&mut self, writer: WriterId, sequence: u64) {
        self.0.remove(&writer);
        self.raise(writer, sequence);
    }

    /// Returns how many writes the vector covers.
    pub fn count(&self) -> u64 {
        self.0.values().copied().fold(0, u64::saturating_add)
    }

    /// Returns how many writes both vectors cover.
    pub(super) fn count_common(&self, other: &Vector) -> u64 {
        self.iter().map(|(writer, sequence)| sequence.min(other.get(writer))).fold(0, u64::saturating_add)
    }

    /// Returns what both vectors cover.
    pub(super) fn within(&self, other: &Vector) -> Vector {
        let mut common = Vector::default();
        self.iter().for_each(|(writer, sequence)| _ = common.raise(writer, sequence.min(other.get(writer))));
        common
    }

    /// Returns this vector without the writers of another one.
    pub(super) fn without(&self, other: &Vector) -> Vector {
        Vector(self.iter().filter(|(writer, _)| !other.0.contains_key(writer)).collect())
    }

    /// Returns the writers that have another sequence in `next`, and 0 for those that it lacks.
    pub(super) fn changes_to(&self, next: &Vector) -> Vector {
        let changed = next.iter().filter(|(writer, sequence)| self.get(*writer) != *sequence);
        Vector(changed.chain(self.without(next).iter().map(|(writer, _)| (writer, 0))).collect())
    }

    pub(super) fn with_changes(&self, changes: &Vector) -> Vector {
        let mut next = self.clone();
        changes.iter().for_each(|(writer, sequence)| next.set(writer, sequence));
        next
    }

    pub(super) fn hash(&self) -> VectorHash {
        let mut hasher = blake3::Hasher::new_derive_key("netabase vector hash v1");
        for (writer, sequence) in self.iter() {
            hasher.update(&writer.0.to_be_bytes());
            hasher.update(&sequence.to_be_bytes());
        }
        *hasher.finalize().as_bytes()
    }

    pub fn iter(&self) -> impl Iterator<Item = (WriterId, u64)> + '_ {
        self.0.iter().map(|(&writer, &sequence)| (writer, sequence))
    }
}
