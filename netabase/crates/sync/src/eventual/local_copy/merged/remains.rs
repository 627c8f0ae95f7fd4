//! The *remains* of a removed record are its last plain fields and their times. `returns.rs` uses them if the record returns.
//!
//! Invariants:
//! - Copies do not exchange remains, and may drop them at any time. Whatever a copy takes from them becomes a write of its own.
//! - Only a member has their keys and values on its disk, since `forget_history` reaches no other copy.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::eventual::field_times::FieldTimes;
use crate::eventual::layout;
use crate::eventual::local_copy::device::subscription::is_unsent;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::program::Program;
use crate::eventual::local_copy::replication::read_content;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::{damaged, stored_times, stored_value};
use crate::eventual::local_copy::versions::program_of;
use crate::eventual::row::{CurrentWrite, Generation, HybridTime, Row, Timestamp};
use crate::schema::{RecordId, codec};
use crate::storage::Rows;

/// The size of all remains. Those of the earliest removals are dropped first.
const KEPT_BYTES_MAX: usize = 8 << 20;
/// What each entry takes in memory, next to its encoding.
const ENTRY_BYTES: usize = 128;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Remains {
    record: RecordId,
    key: Bytes,
    removed_at: HybridTime,
    pub(crate) generation: Option<Generation>,
    /// The plain fields as they were written. Empty if only the times are left.
    pub(crate) written: Bytes,
    /// What an old app has shown in their place.
    pub(crate) form: Option<Bytes>,
    pub(crate) times: FieldTimes,
    /// Whether the key is known to have had another record before.
    pub(crate) is_key_reused: bool,
    /// Whether they are a write of this device that no member has stored or refused.
    pub(crate) is_unsent: bool,
}

impl Remains {
    pub(crate) fn has_values(&self) -> bool {
        !self.written.is_empty()
    }

    /// A write with these times may have outdated values. So they are just early enough to lose against the last ones.
    fn without_values(&self) -> Remains {
        // Without a generation, the time of its creation identifies the record.
        let rest = self.times.rest().0.saturating_sub(self.generation.is_some().into());
        Remains {
            key: Bytes::new(),
            written: Bytes::new(),
            form: self.form.as_ref().map(|_| Bytes::new()),
            times: self.times.just_before(HybridTime(rest)),
            is_unsent: false,
            ..*self
        }
    }

    /// Returns whether this write belongs to the removed record, and not to a new one under its key.
    pub(crate) fn are_continued_by(&self, program: &Program, row: &Row) -> bool {
        // An edit names its program, and a creation does not.
        if program.is_written_whole(row.record) {
            return program_of(row).is_some();
        }
        let has_same_creation = row.field_times.as_ref().is_some_and(|times| times.rest() == self.times.rest());
        row.content.generation() == self.generation && (self.generation.is_some() || has_same_creation)
    }

    pub(crate) fn as_write(&self) -> CurrentWrite {
        CurrentWrite {
            timestamp: Timestamp { time: self.times.last(), ..Timestamp::default() },
            sequence: 0,
            generation: self.generation,
            original: Some(self.written.clone()),
            author: None,
        }
    }
}

#[derive(Default)]
pub(crate) struct KeptRemains {
    /// By the `record_hash` of their keys.
    entries: BTreeMap<u64, Entry>,
    by_age: BTreeSet<(HybridTime, u64)>,
    bytes: usize,
}

struct Entry {
    removed_at: HybridTime,
    encoded: Bytes,
}

impl KeptRemains {
    pub(crate) fn load(rows: &dyn Rows) -> Result<Self> {
        let mut kept = KeptRemains::default();
        for row in rows.scan_prefix(&layout::remains_prefix())? {
            let (row_key, encoded) = row?;
            let Some(hash) = layout::split_number_value(&row_key[1..]) else { continue };
            // A damaged row is dropped first.
            let removed_at = codec::decode::<Remains>(&encoded).map(|it| it.removed_at).unwrap_or_default();
            kept.insert(hash, Entry { removed_at, encoded });
        }
        Ok(kept)
    }

    /// Returns `None` unless the key has a tombstone.
    pub(crate) fn get(&self, draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<Option<Remains>> {
        let Some(remains) = self.last_of(draft, record, key) else { return Ok(None) };
        let Some(write) = draft.current(record, key)?.filter(|write| write.generation.is_none()) else {
            return Ok(None);
        };
        Ok(read_content(draft.rows(), record, key, &write)?.value().is_none().then_some(remains))
    }

    /// Must be called before a tombstone replaces a write.
    pub(crate) fn on_removal(
        &mut self,
        draft: &mut CopyDraft<'_>,
        role: CopyRole,
        tombstone: &Row,
        replaced: &CurrentWrite,
    ) -> Result<()> {
        let Row { record, ref key, .. } = *tombstone;
        let program = draft.program();
        let Some(vtable) = program.catalog().record(record) else { return Ok(()) };
        // Such remains only complete the writes of old apps, which a device does not get.
        let is_written_whole = program.is_written_whole(record);
        if is_written_whole && (vtable.before.is_none() || role == CopyRole::Device) {
            return Ok(());
        }
        let Some(written) = read_content(draft.rows(), record, key, replaced)?.value().cloned() else { return Ok(()) };

        // A removal must also work on a damaged record.
        let times = stored_times(draft.rows(), replaced.position()).ok().flatten();
        let times = times.unwrap_or(FieldTimes::all(replaced.timestamp.time));
        let shown = if program.is_too_new(record, replaced) { stored_value(draft.rows(), record, key)? } else { None };
        let is_key_reused = match replaced.generation {
            Some(generation) => generation != Generation::default(),
            // An old app also keeps the newer fields of a stored record, whichever it has read.
            None if is_written_whole => false,
            None => {
                self.last_of(draft, record, key).is_some_and(|it| it.is_key_reused || it.times.rest() != times.rest())
            }
        };

        let remains = Remains {
            record,
            key: key.clone(),
            removed_at: tombstone.timestamp.time,
            generation: replaced.generation,
            written,
            form: shown.map(|shown| shown.slice_ref(vtable.plain(&shown))),
            times,
            is_key_reused,
            is_unsent: role == CopyRole::Device && is_unsent(draft, record, key, replaced)?,
        };
        self.keep(draft, role, &remains)
    }

    /// Only the app may repeat a write that its device has handed back.
    pub(crate) fn on_refusal(&mut self, draft: &mut CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<()> {
        let Some(remains) = self.last_of(draft, record, key).filter(|it| it.is_unsent) else { return Ok(()) };
        self.keep(draft, CopyRole::Device, &Remains { is_unsent: false, ..remains })
    }

    /// Drops the remains of the removals up to this time, and those above the limit.
    pub(crate) fn drop_until(&mut self, draft: &mut CopyDraft<'_>, time: HybridTime) {
        while let Some(&(removed_at, hash)) = self.by_age.first()
            && (removed_at <= time || self.bytes > KEPT_BYTES_MAX)
        {
            self.remove(draft, hash);
        }
    }

    fn last_of(&self, draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Option<Remains> {
        if self.entries.is_empty() {
            return None;
        }
        let entry = self.entries.get(&draft.program().record_hash(record, key)?)?;
        let remains = codec::decode::<Remains>(&entry.encoded).ok()?;
        (remains.record == record && (remains.key == key || !remains.has_values())).then_some(remains)
    }

    fn keep(&mut self, draft: &mut CopyDraft<'_>, role: CopyRole, remains: &Remains) -> Result<()> {
        let Some(hash) = draft.program().record_hash(remains.record, &remains.key) else { return Ok(()) };
        let encode = |remains: &Remains| codec::encode(remains).map(Bytes::from).map_err(|_| damaged());
        let encoded = encode(remains)?;
        let stored = if role == CopyRole::Member { encoded.clone() } else { encode(&remains.without_values())? };

        self.remove(draft, hash);
        draft.set_row(layout::remains_key(hash), Some(stored));
        self.insert(hash, Entry { removed_at: remains.removed_at, encoded });
        self.drop_until(draft, HybridTime::default());
        Ok(())
    }

    fn insert(&mut self, hash: u64, entry: Entry) {
        self.bytes += ENTRY_BYTES + entry.encoded.len();
        self.by_age.insert((entry.removed_at, hash));
        self.entries.insert(hash, entry);
    }

    fn remove(&mut self, draft: &mut CopyDraft<'_>, hash: u64) {
        let Some(entry) = self.entries.remove(&hash) else { return };
        self.bytes -= ENTRY_BYTES + entry.encoded.len();
        self.by_age.remove(&(entry.removed_at, hash));
        draft.set_row(layout::remains_key(hash), None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of these rows.
    #[test]
    fn stored_remains_stay_valid() {
        assert_eq!(layout::remains_key(3)[..], [0x25, 0, 0, 0, 0, 0, 0, 0, 3]);

        let expected = Remains {
            record: RecordId(2),
            key: vec![7].into(),
            removed_at: HybridTime(9),
            generation: Some(Generation::default()),
            written: vec![42].into(),
            form: None,
            times: FieldTimes::all(HybridTime(5)),
            is_key_reused: true,
            is_unsent: false,
        };
        assert_eq!(codec::decode::<Remains>(&[2, 1, 7, 9, 1, 0, 0, 1, 42, 0, 5, 0, 1, 0]).ok(), Some(expected));
    }
}
