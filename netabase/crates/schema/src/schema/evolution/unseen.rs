//! Merges a written record with the stored one, and checks the result against what its writer would read.
//!
//! Invariant: the writer reads its edit back, and each part that it would read in the same way keeps its stored value. That holds for
//! a field that it lacks, and also for 1,050 cents if it has left 10 euros as they were. Any other write is refused.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::sight::Sight;
use super::three_way::{Merged, ThreeWay, identified_places};
use super::{Incomplete, ValueVersion};
use crate::schema::outline::{Outline, place};
use crate::schema::record::RecordVtable;

/// Each choice of a nested part converts the whole record. One write may convert this much for them.
const WORK_BYTES_MAX: usize = 4 << 20;

/// Returns the written value with the parts of the stored one that a program with the version `writer` cannot see.
pub(super) fn merge_with_stored(
    vtable: &RecordVtable,
    written: &Bytes,
    stored: &[u8],
    writer: u8,
) -> Result<Bytes, Incomplete> {
    let failed = || Incomplete::ConversionFailed { writer };
    let stored = vtable.plain(stored);
    let Some(as_stored) = vtable.sorted_outline_in(stored, writer) else {
        return Err(if ValueVersion::of(stored) > writer { Incomplete::Invisible { writer } } else { failed() });
    };
    let version = ValueVersion::of(written).max(ValueVersion::of(stored)).number().ok_or_else(failed)?;
    let edit = Edit::new(vtable, vtable.plain(written), version, writer).ok_or_else(failed)?;
    if as_stored == edit.as_written {
        return Ok(vtable.with_plain(written, stored));
    }

    let has_own_from = !vtable.at(version.max(writer)).ok_or_else(failed)?.follows_by_attributes(version.min(writer));
    let identified = has_own_from.then(|| identified_places(&as_stored));
    let added = &(vtable.at(writer).ok_or_else(failed)?.format)().map_err(|_| failed())?.added;
    let read = edit.read_back(stored).ok_or_else(failed)?;
    let theirs = vtable.outline_in(stored, version).ok_or_else(failed)?;
    let merge = |kept: &BTreeSet<usize>| {
        ThreeWay { sight: Sight(added), identified: identified.as_ref(), kept }.merge(&edit.ours, &read, &theirs)
    };

    let choices_max = edit.ours.parts().len() + WORK_BYTES_MAX / stored.len().max(written.len());
    let mut kept = BTreeSet::new();
    let mut merged = merge(&kept);
    for choice in 0..choices_max {
        if choice >= merged.choices {
            break;
        }
        kept.insert(choice);
        let candidate = merge(&kept);
        if edit.is_read_from(&candidate.record) {
            merged = candidate;
        } else {
            kept.remove(&choice);
        }
    }

    // Say `From` hashes a new PIN, and `into` shows none. The hash that stays would undo an edit that the writer cannot read back.
    let may_undo_edit = has_own_from && !kept.is_empty() && !edit.is_exact(&as_stored);
    let Merged { record, conflict, choices } = merged;
    let encode =
        |record| vtable.plain_of(record, version).map(|plain| vtable.with_plain(written, &plain)).ok_or_else(failed);
    if conflict.is_some() || may_undo_edit || choices > choices_max || !edit.is_read_from(&record) {
        let path = conflict.or_else(|| theirs.difference(read)).unwrap_or_default();
        return Err(Incomplete::Conflict { without_conflicts: encode(&record)?, reason: unseen_values(writer, &path) });
    }

    // The record returns to an earlier version only for a value that the later one would drop, as in a retired field.
    let needs_its_version = ValueVersion::of(written) == version || edit.as_written != edit.wanted;
    if record == edit.ours && needs_its_version { Ok(written.clone()) } else { encode(&record) }
}

/// A written record, and what its writer expects to read afterwards.
struct Edit<'v> {
    vtable: &'v RecordVtable,
    /// The version of the result.
    version: u8,
    writer: u8,
    /// In the version of the writer.
    as_written: Outline,
    /// What the writer would read without any stored part. It differs from that in a retired field, or through an inexact `into`.
    wanted: Outline,
    /// The same two in the version of the result.
    ours: Outline,
    ours_read_back: Outline,
}

impl<'v> Edit<'v> {
    fn new(vtable: &'v RecordVtable, written: &[u8], version: u8, writer: u8) -> Option<Self> {
        let converted = vtable.plain_in(written, version)?;
        Some(Edit {
            vtable,
            version,
            writer,
            as_written: vtable.sorted_outline_in(written, writer)?,
            wanted: vtable.sorted_outline_in(&converted, writer)?,
            ours: vtable.outline_in(&converted, version)?,
            ours_read_back: vtable.sorted_outline_in(&vtable.plain_in(&converted, writer)?, version)?,
        })
    }

    /// Returns what is left of a value after the writer has read it.
    fn read_back(&self, plain: &[u8]) -> Option<Outline> {
        self.vtable.outline_in(&self.vtable.plain_in(plain, self.writer)?, self.version)
    }

    /// Returns whether the writer reads each field back that it has changed in this record.
    fn is_exact(&self, before: &Outline) -> bool {
        let mut fields = self.as_written.parts().into_iter().zip(before.parts()).zip(self.wanted.parts());
        fields.all(|((written, before), wanted)| written == before || written.1.difference(wanted.1.clone()).is_none())
    }

    /// Returns whether the writer would read its edit from this record.
    fn is_read_from(&self, record: &Outline) -> bool {
        let Some(plain) = self.vtable.plain_of(record, self.version) else { return false };
        // An inexact conversion may round an edited value, while one next to it reads as it was written.
        let read = self.vtable.sorted_outline_in(&plain, self.writer);
        if read.is_some_and(|read| read.is_mix_of(&self.as_written, &self.wanted)) {
            return true;
        }

        // If `into` puts a `HashSet` into a list, the order differs each time, but not after `From`.
        let read = self.read_back(&plain).filter(|_| self.writer < self.version).map(Outline::with_sorted_maps);
        read.is_some_and(|read| read.is_mix_of(&self.ours.clone().with_sorted_maps(), &self.ours_read_back))
    }
}

/// Returns the stored value, with the written fields in the place of those that make it invisible. `None` if no stored part remains.
pub(super) fn visible_fields(vtable: &RecordVtable, written: &[u8], stored: &[u8], writer: u8) -> Option<Bytes> {
    let version = ValueVersion::of(stored).number()?;
    let theirs = vtable.outline_in(vtable.plain(stored), version)?;
    let ours = vtable.outline_in(vtable.plain(written), version)?;

    let is_visible = |record: &Outline| {
        vtable.plain_of(record, version).is_some_and(|plain| vtable.plain_in(&plain, writer).is_some())
    };
    let visible = ours.with_fields_of(&theirs, is_visible);
    Some(vtable.with_plain(stored, &vtable.plain_of(&visible, version).filter(|_| visible != ours)?))
}

/// Returns the result of `into` with the stored values that `From` has dropped. `None` if there are none.
pub(super) fn with_dropped_values(vtable: &RecordVtable, written: &[u8], stored: &[u8]) -> Option<Vec<u8>> {
    // `From` may panic for a mix of both records.
    if cfg!(panic = "abort") {
        return None;
    }

    let version = ValueVersion::of(written).number()?;
    let edit = Edit::new(vtable, written, version, vtable.version)?;
    let theirs = vtable.outline_in(stored, version)?;
    let read = edit.read_back(stored).filter(|read| *read != theirs)?;

    let identified = identified_places(&edit.as_written);
    let three_way = ThreeWay { sight: Sight::default(), identified: Some(&identified), kept: &BTreeSet::new() };
    let merged = three_way.merge(&edit.ours, &read, &theirs).record;
    vtable.plain_of(&edit.ours.with_fields_of(&merged, |record| edit.is_read_from(record)), version)
}

/// Repeats the edit that has led from `read` to `edited` on another record. `None` if they conflict.
pub(super) fn with_edit(other: &Outline, read: &Outline, edited: &Outline) -> Option<Outline> {
    let three_way = ThreeWay { sight: Sight::default(), identified: None, kept: &BTreeSet::new() };
    let Merged { record, conflict, .. } = three_way.merge(edited, read, other);
    conflict.is_none().then_some(record)
}

fn unseen_values(writer: u8, path: &[&str]) -> String {
    format!(
        "this edit would lose values in {} that version {writer} does not show: edit the current record in the updated program",
        place(path)
    )
}

impl Outline {
    /// Returns the corresponding parts of two values. None if they have other lengths, variants or keys.
    pub(super) fn paired_parts<'o>(&'o self, other: &'o Outline) -> Vec<(&'o Outline, &'o Outline)> {
        if let (Outline::Map(ours), Outline::Map(theirs)) = (self, other)
            && ours.iter().map(|(key, _)| key).ne(theirs.iter().map(|(key, _)| key))
        {
            return Vec::new();
        }

        let [ours, theirs] = [self, other].map(Outline::parts);
        if ours.iter().map(|(name, _)| name).ne(theirs.iter().map(|(name, _)| name)) {
            return Vec::new();
        }
        ours.into_iter().zip(theirs).map(|((_, ours), (_, theirs))| (ours, theirs)).collect()
    }

    /// Returns whether each part of this value is that of one of the others.
    fn is_mix_of(&self, first: &Outline, second: &Outline) -> bool {
        if self == first || self == second {
            return true;
        }
        let mut parts = self.paired_parts(first).into_iter().zip(self.paired_parts(second)).peekable();
        parts.peek().is_some() && parts.all(|((part, first), (_, second))| part.is_mix_of(first, second))
    }

    /// Returns this record with each field of the other one that `is_fit` accepts.
    fn with_fields_of(&self, other: &Outline, is_fit: impl Fn(&Outline) -> bool) -> Outline {
        let mut record = self.clone();
        for position in 0.. {
            let mut candidate = record.clone();
            match (&mut candidate, other) {
                (Outline::Struct(_, ours), Outline::Struct(_, theirs)) if position < ours.len().min(theirs.len()) => {
                    ours[position].clone_from(&theirs[position]);
                }
                (Outline::Tuple(ours), Outline::Tuple(theirs)) if position < ours.len().min(theirs.len()) => {
                    ours[position].clone_from(&theirs[position]);
                }
                // With `flatten`, a record is a map.
                (Outline::Map(ours), Outline::Map(theirs)) if position < theirs.len() => {
                    match ours.iter_mut().find(|(key, _)| *key == theirs[position].0) {
                        Some(entry) => entry.clone_from(&theirs[position]),
                        None => ours.push(theirs[position].clone()),
                    }
                }
                _ => break,
            }
            if candidate != record && is_fit(&candidate) {
                record = candidate;
            }
        }
        record
    }
}
