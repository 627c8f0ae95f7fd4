//! Entries of the log: an id, and a body that is encoded once.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::clock;

/// The unique id of a proposed entry: 8 bytes of Unix nanoseconds (big-endian), then 16 bytes of a blake3 hash over the
/// proposer's nonce, its counter and the body. The hash alone makes it unique; the time is for people who read logs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct EntryId([u8; 24]);

impl EntryId {
    pub fn as_bytes(&self) -> &[u8; 24] {
        &self.0
    }

    pub fn from_bytes(bytes: [u8; 24]) -> Self {
        EntryId(bytes)
    }
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0[8..14].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// An entry of the log. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub id: EntryId,
    /// A batch, as encoded by `BatchBuilder`.
    pub body: Bytes,
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Entry({:?}, {} bytes)", self.id, self.body.len())
    }
}

/// Generates the entry ids of one proposer.
#[derive(Debug)]
pub struct EntryIds {
    nonce: [u8; 16],
    count: u64,
}

impl EntryIds {
    /// `nonce` must be random at each start of the process. It makes the ids differ from those of other proposers and
    /// earlier starts, even if the clock is wrong.
    pub fn new(nonce: [u8; 16]) -> Self {
        EntryIds { nonce, count: 0 }
    }

    /// Returns a new unique id.
    #[expect(
        clippy::disallowed_methods,
        reason = "an id contains its creation time as information for people; its random part makes it unique"
    )]
    pub fn next(&mut self, body: &[u8]) -> EntryId {
        self.next_at(clock::now(), body)
    }

    fn next_at(&mut self, now: SystemTime, body: &[u8]) -> EntryId {
        // A clock before 1970 or after 2554 only gives the id a wrong time.
        let nanos = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos());
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.nonce).update(&self.count.to_be_bytes()).update(body);
        self.count += 1;
        let mut id = [0; 24];
        id[..8].copy_from_slice(&u64::try_from(nanos).unwrap_or(u64::MAX).to_be_bytes());
        hasher.finalize_xof().fill(&mut id[8..]);
        EntryId(id)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::time::Duration;

    use super::*;

    #[test]
    fn ids_differ_across_bodies_starts_and_clocks_set_back() {
        let mut seen = HashSet::new();
        for start in 0..50_u8 {
            let mut ids = EntryIds::new([start; 16]);
            for nanos in [7, 7, 3, 0, 7] {
                for body in [&b"a"[..], b"a", b"b", b""] {
                    assert!(seen.insert(ids.next_at(UNIX_EPOCH + Duration::from_nanos(nanos), body)));
                }
            }
        }
        assert_eq!(seen.len(), 1_000);
    }

    #[test]
    fn an_id_begins_with_its_time() {
        let mut ids = EntryIds::new([0; 16]);
        let id = ids.next_at(UNIX_EPOCH + Duration::from_nanos(258), b"");
        assert_eq!(id.as_bytes()[..8], [0, 0, 0, 0, 0, 0, 1, 2]);
        let before_1970 = ids.next_at(UNIX_EPOCH - Duration::from_secs(1), b"");
        assert_eq!(before_1970.as_bytes()[..8], [0; 8]);
        assert_eq!(EntryId::from_bytes(*id.as_bytes()), id);
        assert_eq!(id.to_string().len(), 48);
    }
}
