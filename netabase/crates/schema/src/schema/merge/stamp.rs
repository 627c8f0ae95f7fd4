//! A *stamp* names the contributions that a read has shown. A put sends it back, so its copy need not compare contents to find
//! the record that was edited.
//!
//! ```text
//! stored value ─▶ read ─▶ Provenance ─▶ put ─▶ the copy undoes the removal of these contributions, if there was one
//!                             ▲                    │
//!                             └── the mark of the contribution that the put has made
//! ```
//! Invariants:
//! - A stamp is the last part in the list of the merged fields. Copies do not exchange it, and no content hash covers it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

use super::parts::{decode, encode, joined, plain, split};
use crate::schema::codec;

/// Each merged field begins with a number, and no number in bincode begins with this byte.
const FIRST_BYTE: u8 = 0xff;
/// One mark identifies a record. Further ones find the recent changes that a device has lost.
const MARKS_MAX: usize = 16;
/// The bit of a [`StampChange`] that a mark leaves free.
const REPLACES: u32 = 1 << 31;

/// One version of one contribution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mark {
    /// The hash of the generation and the author.
    source: [u8; 4],
    sequence: u32,
}

impl Mark {
    pub fn new(generation: u64, author: u64, sequence: u64) -> Self {
        let hash = SipHasher13::new().hash([generation, author].map(u64::to_be_bytes).as_flattened());
        Mark { source: (hash as u32).to_be_bytes(), sequence: sequence.min(u64::from(REPLACES - 1)) as u32 }
    }

    /// Identifies a record that has no contribution yet.
    pub fn of_empty_record(generation: u64) -> Self {
        Mark::new(generation, 0, 0)
    }

    /// Returns whether both have the same generation and author.
    pub fn has_source_of(self, other: Mark) -> bool {
        self.source == other.source
    }

    /// Returns whether this is the same contribution, or a later version of it.
    pub fn covers(self, other: Mark) -> bool {
        self.source == other.source && self.sequence >= other.sequence
    }

    fn is_contribution(&self) -> bool {
        self.sequence > 0
    }
}

/// The default one states nothing, and is left out of a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The one that was added last is at the end.
    marks: Vec<Mark>,
    source: StampSource,
}

/// From which record the merged fields come. A stored value always has the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StampSource {
    /// The record with the marks, in this database or in another one.
    #[default]
    Marks,
    /// The [`record_hash`] of another key.
    OtherKey(u64),
    /// A read whose values have no stamp, as in JSON.
    Unstamped(UnstampedRead),
    /// The record with the marks, which another copy of this database may have. The write must not store it a second time.
    ThisDatabase,
    /// A record that had these plain fields.
    Plain(Bytes),
    /// The record with the marks, which another member has stored. The write stores a copy only if all nodes have lost it.
    OtherMember,
}

/// What a writer can state about such a read. It serves only for checks, and undoes no removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnstampedRead {
    /// Those that the handle has kept for this read. Without any, it may be that of any record that the key has had.
    marks: Vec<Mark>,
    /// Whether the writer lacks the stored plain fields, which decide who may read.
    pub lacks_plain: bool,
    pub if_missing: IfMissing,
}

/// What a write does at a node that has never had the record which was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IfMissing {
    /// It stores a copy only if all nodes have lost the record.
    Wait,
    Copy,
    /// The write only asks whether that is so. It is refused in any case: with `UnknownRead`, or else with `AlreadyExists`.
    Report,
}

impl UnstampedRead {
    pub fn kept_stamp(&self) -> Stamp {
        Stamp { marks: self.marks.iter().copied().take(MARKS_MAX).collect(), source: StampSource::Marks }
    }
}

impl Stamp {
    /// Returns the stamp in the value of a record with merged fields.
    pub fn of(value: &[u8]) -> Stamp {
        let last = split(value).and_then(|(_, list)| codec::decode_slices(list).ok()?.pop());
        let stamp = last.and_then(|part| decode::<Stamp>(part.strip_prefix(&[FIRST_BYTE])?).ok());
        stamp.filter(|stamp| stamp.marks.len() <= MARKS_MAX).unwrap_or_default()
    }

    pub fn of_copy(copied_from: Option<u64>) -> Stamp {
        Stamp { marks: Vec::new(), source: copied_from.map_or(StampSource::Marks, StampSource::OtherKey) }
    }

    /// For the save of a read whose values have no stamp. The handle may have `kept` it.
    pub fn of_unstamped(kept: Option<&Stamp>, lacks_plain: bool, if_missing: IfMissing) -> Stamp {
        let marks = kept.map(|kept| kept.marks.clone()).unwrap_or_default();
        Stamp::default().with_source(StampSource::Unstamped(UnstampedRead { marks, lacks_plain, if_missing }))
    }

    /// Returns the stamp with which a write continues if no node has its read. `None` if that changes nothing.
    pub fn after_loss(mut self) -> Option<Stamp> {
        match &mut self.source {
            StampSource::OtherMember => self.source = StampSource::Marks,
            StampSource::Unstamped(read) if read.if_missing == IfMissing::Wait => read.if_missing = IfMissing::Copy,
            _ => return None,
        }
        Some(self)
    }

    /// Returns whether the write must store nothing.
    pub fn only_asks(&self) -> bool {
        matches!(&self.source, StampSource::Unstamped(read) if read.if_missing == IfMissing::Report)
    }

    /// For a write that knows only the plain fields of its read, which are those of this value.
    pub fn of_plain(value: &Bytes) -> Stamp {
        Stamp::default().with_source(plain(value).map_or(StampSource::Marks, StampSource::Plain))
    }

    #[must_use]
    pub fn with_source(self, source: StampSource) -> Stamp {
        Stamp { source, ..self }
    }

    pub fn source(&self) -> &StampSource {
        &self.source
    }

    /// Returns a value with this stamp in the place of its own. A damaged value stays as it is.
    pub fn attach(&self, value: &Bytes) -> Bytes {
        self.try_attach(value).unwrap_or_else(|| value.clone())
    }

    fn try_attach(&self, value: &Bytes) -> Option<Bytes> {
        let (plain, list) = split(value)?;
        let mut parts = Vec::from_iter(codec::decode_slices(list).ok()?.into_iter().map(|part| value.slice_ref(part)));
        remove_stamp(&mut parts);

        if *self != Stamp::default() {
            // The order in which the contributions have arrived must not change the stored value.
            let mut sorted = self.clone();
            sorted.marks.sort_unstable();
            parts.push(encode(&(FIRST_BYTE, sorted)).ok()?);
        }
        joined(plain, &parts).ok().map(Bytes::from)
    }

    pub fn copied_from(&self) -> Option<u64> {
        match self.source {
            StampSource::OtherKey(hash) => Some(hash),
            _ => None,
        }
    }

    pub fn last(&self) -> Option<Mark> {
        self.marks.last().copied()
    }

    pub fn contributions(&self) -> impl Iterator<Item = Mark> {
        self.marks.iter().copied().filter(Mark::is_contribution)
    }

    /// Returns whether this stamp has a mark with the same generation and author.
    pub fn names(&self, mark: Mark) -> bool {
        self.marks.iter().any(|own| own.has_source_of(mark))
    }

    /// Returns whether this stamp has all marks of the other one, or later versions of them.
    pub fn covers(&self, other: &Stamp) -> bool {
        other.marks.iter().all(|mark| self.marks.iter().any(|own| own.covers(*mark)))
    }

    pub fn add(&mut self, mark: Mark) {
        self.marks.retain(|own| own.is_contribution() && own.source != mark.source);
        if self.marks.len() == MARKS_MAX {
            self.marks.remove(0);
        }
        self.marks.push(mark);
    }

    pub fn remove(&mut self, mark: Mark) {
        self.marks.retain(|own| own.source != mark.source);
    }

    /// Returns the stamp of a record after a write whose outcome has this [`StampChange`].
    #[must_use]
    pub fn after_write(&self, change: Option<u64>) -> Stamp {
        let mut stamp = Stamp { marks: self.marks.clone(), source: StampSource::Marks };
        if let Some(StampChange { mark, replaces }) = change.map(StampChange::from) {
            if replaces {
                stamp.marks.clear();
            }
            stamp.add(mark);
        }
        stamp
    }
}

/// What the writer must change in the stamp of a record that it keeps. The outcome of the write has it as a number.
#[derive(Clone, Copy, Debug)]
pub struct StampChange {
    pub mark: Mark,
    /// Whether the stored record lacks the earlier marks, as after a copy.
    pub replaces: bool,
}

impl From<StampChange> for u64 {
    fn from(StampChange { mark, replaces }: StampChange) -> u64 {
        let low = if replaces { mark.sequence | REPLACES } else { mark.sequence };
        (u64::from(u32::from_be_bytes(mark.source)) << 32) | u64::from(low)
    }
}

impl From<u64> for StampChange {
    fn from(number: u64) -> Self {
        let low = number as u32;
        let mark = Mark { source: ((number >> 32) as u32).to_be_bytes(), sequence: low & !REPLACES };
        StampChange { mark, replaces: low & REPLACES != 0 }
    }
}

/// Returns the value of a record with merged fields without its stamp.
pub fn without_stamp(value: &Bytes) -> Bytes {
    Stamp::default().attach(value)
}

pub(super) fn remove_stamp(parts: &mut Vec<Bytes>) {
    parts.pop_if(|part| part.starts_with(&[FIRST_BYTE]));
}

/// Identifies a key of a record type, on all platforms.
pub fn record_hash(record_type: &str, key: &[u8]) -> u64 {
    SipHasher13::new().hash(&[record_type.as_bytes(), &[0], key].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of this format.
    #[test]
    fn stored_stamps_stay_valid() {
        let bare = Bytes::from_static(&[9, 1, 2, 4, 0, 0, 0, 0, 4]);
        let stamped = Bytes::from_static(&[9, 2, 2, 4, 0, 8, 0xff, 1, 22, 103, 202, 142, 3, 0, 0, 0, 0, 13]);
        let mut stamp = Stamp::default();
        stamp.add(Mark::new(1, 2, 3));

        assert_eq!(Stamp::of(&stamped), stamp);
        assert_eq!(stamp.attach(&bare), stamped);
        assert_eq!(without_stamp(&stamped), bare);
    }
}
