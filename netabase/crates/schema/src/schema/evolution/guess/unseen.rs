//! Merges a written record with the stored one. `ours` is the result so far, and `theirs` is the stored record.
//!
//! Invariant: a stored part stays only if the writer would read no difference. That holds for a field that it lacks, and also for
//! 1,050 cents if it has left 10 euros as they were.

use bytes::Bytes;

use super::merge::Merge;
use crate::schema::evolution::{Incomplete, ValueVersion};
use crate::schema::outline::{Outline, place};
use crate::schema::record::RecordVtable;

/// Returns the written value with the parts of the stored one that a program with the version `writer` cannot see.
pub(in crate::schema::evolution) fn merge_with_stored(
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
    let merge = Merge::new(vtable, vtable.plain(written), version, writer).ok_or_else(failed)?;
    let [as_written, wanted] = merge.accepted_reads();
    let theirs = vtable.outline_in(stored, version).ok_or_else(failed)?;
    if as_stored == as_written {
        return Ok(vtable.with_plain(written, stored));
    }

    let converted = merge.ours.clone();
    Steps { vtable, written, stored, writer, version, as_stored, as_written, wanted, converted, theirs, merge }.run()
}

/// The state of `merge_with_stored`, for a write that changes the record.
struct Steps<'s> {
    vtable: &'s RecordVtable,
    written: &'s Bytes,
    stored: &'s [u8],
    writer: u8,
    /// The version of the result, of `converted` and of `theirs`. The other outlines have that of the writer.
    version: u8,
    as_stored: Outline,
    as_written: Outline,
    /// What the writer would read after its write, without the stored parts.
    wanted: Outline,
    /// The written record, without the stored parts.
    converted: Outline,
    theirs: Outline,
    merge: Merge<'s>,
}

impl Steps<'_> {
    fn run(mut self) -> Result<Bytes, Incomplete> {
        let has_own_from = !self.required(self.vtable.at(self.version))?.follows_by_attributes(self.writer);
        let is_stable = !has_own_from || self.merge.find_stable_reads(&self.theirs);

        self.keep_nested_fields()?;
        if has_own_from && let Some(read) = round_trip(self.vtable, self.stored, self.writer, self.version) {
            self.keep_what_into_loses(&read, is_stable)?;
            self.protect_unreadable_edits(&read)?;
        }
        self.merge.take_fields(&self.theirs);

        // The record returns to an earlier version only for a value that the later one would drop, as in a retired field.
        let needs_its_version = ValueVersion::of(self.written) == self.version || self.as_written != self.wanted;
        if self.merge.ours == self.converted && needs_its_version {
            return Ok(self.written.clone());
        }
        self.encode(&self.merge.ours)
    }

    /// Keeps the fields that attributes have added to nested structs.
    fn keep_nested_fields(&mut self) -> Result<(), Incomplete> {
        let format = self.required(self.vtable.at(self.writer).and_then(|vtable| (vtable.format)().ok()))?;
        self.merge.ours.keep_fields(&self.theirs, &format.added);
        Ok(())
    }

    /// Keeps the parts that `read` lacks, where the edit has not touched them. Fails if it has left no room for one.
    fn keep_what_into_loses(&mut self, read: &Outline, is_stable: bool) -> Result<(), Incomplete> {
        let unedited = self.merge.with_unedited(&self.wanted, read, &self.theirs);
        let reason = if is_stable {
            self.merge.take_unedited(&unedited, self.stored.len().max(self.written.len()));
            let conflict = unedited.conflict.or_else(|| self.merge.ours.lacks_elements_of(&unedited.with_all));
            let Some(path) = conflict else { return Ok(()) };
            unseen_values(self.writer, &path)
        } else {
            varying_into(self.writer)
        };
        Err(Incomplete::Conflict { merged: self.encode(&unedited.with_all)?, reason })
    }

    /// Say `From` hashes a new PIN, and `into` shows none. The writer cannot read its edit, but the old hash must not return.
    fn protect_unreadable_edits(&mut self, read: &Outline) -> Result<(), Incomplete> {
        let visible = without_unreadable_edits(&self.as_written, &self.wanted, &self.as_stored)
            .and_then(|record| self.vtable.plain_of(&record, self.writer))
            .and_then(|plain| self.vtable.outline_in(&plain, self.version));
        let Some(visible) = visible else { return Ok(()) };

        // A value from the clock may differ, too, but then also in a second conversion.
        let again = self.required(self.vtable.outline_in(self.vtable.plain(self.written), self.version))?;
        for position in 0..self.converted.top_level_parts() {
            let differs = |other: &Outline| other.with_part_of(&self.converted, position).is_some();
            let is_edited = differs(read) && differs(&visible) && !differs(&again);
            if is_edited && let Some(theirs) = self.theirs.with_part_of(&self.merge.ours, position) {
                self.theirs = theirs;
            }
        }
        Ok(())
    }

    fn encode(&self, record: &Outline) -> Result<Bytes, Incomplete> {
        let plain = self.required(self.vtable.plain_of(record, self.version))?;
        Ok(self.vtable.with_plain(self.written, &plain))
    }

    fn required<T>(&self, converted: Option<T>) -> Result<T, Incomplete> {
        converted.ok_or(Incomplete::ConversionFailed { writer: self.writer })
    }
}

/// Returns what is left of a value in `version` after a program with the version `reader` has read it.
fn round_trip(vtable: &RecordVtable, plain: &[u8], reader: u8, version: u8) -> Option<Outline> {
    vtable.outline_in(&vtable.plain_in(plain, reader)?, version)
}

/// Returns the stored value, with the written fields in the place of those that make it invisible. `None` if no stored part remains.
pub(in crate::schema::evolution) fn visible_fields(
    vtable: &RecordVtable,
    written: &[u8],
    stored: &[u8],
    writer: u8,
) -> Option<Bytes> {
    let version = ValueVersion::of(stored).number()?;
    let theirs = vtable.outline_in(vtable.plain(stored), version)?;
    let mut ours = vtable.outline_in(vtable.plain(written), version)?;

    let mut visible = None;
    for position in 0..theirs.top_level_parts() {
        if let Some(candidate) = ours.with_part_of(&theirs, position)
            && let Some(plain) = vtable.plain_of(&candidate, version)
            && vtable.plain_in(&plain, writer).is_some()
        {
            ours = candidate;
            visible = Some(plain);
        }
    }
    Some(vtable.with_plain(stored, &visible?))
}

/// Returns the result of `into` with the stored values that `From` has dropped. `None` if there are none.
pub(in crate::schema::evolution) fn with_dropped_values(
    vtable: &RecordVtable,
    written: &[u8],
    stored: &[u8],
) -> Option<Vec<u8>> {
    // `From` may panic for a mix of both records.
    if cfg!(panic = "abort") {
        return None;
    }

    let version = ValueVersion::of(written).number()?;
    let theirs = vtable.outline_in(stored, version)?;
    let read = round_trip(vtable, stored, vtable.version, version).filter(|read| *read != theirs)?;

    let mut merge = Merge::new(vtable, written, version, vtable.version)?;
    let [_, wanted] = merge.accepted_reads();
    merge.take_unedited(&merge.with_unedited(&wanted, &read, &theirs), stored.len().max(written.len()));
    vtable.plain_of(&merge.ours, version)
}

/// Repeats the edit that has led from `read` to `edited` on another record.
pub(in crate::schema::evolution) fn with_edit(other: &Outline, read: &Outline, edited: &Outline) -> Outline {
    edited.with_unedited(edited, read, other, &|_| None).with_all
}

/// Returns the written record without the edits whose fields the writer would read as before. `None` if there are none.
fn without_unreadable_edits(written: &Outline, read_after: &Outline, before: &Outline) -> Option<Outline> {
    let unchanged = (0..before.top_level_parts()).filter(|at| read_after.with_part_of(before, *at).is_none());
    let visible = unchanged.fold(written.clone(), |record, at| record.with_part_of(before, at).unwrap_or(record));
    (visible != *written).then_some(visible)
}

fn unseen_values(writer: u8, path: &[&str]) -> String {
    format!(
        "this edit conflicts with values in {} that version {writer} does not show: edit the current record in the updated program",
        place(path)
    )
}

fn varying_into(writer: u8) -> String {
    format!(
        "`into` gives version {writer} another record each time, so this edit could reset newer values: make it with the updated \
         program, or let `into` sort what it takes from a `HashSet` or `HashMap`, and use no clock"
    )
}
