//! Completes the write of an old program with the parts of the stored record that it cannot see.
//!
//! ```text
//! stored in version 2   { title: "Buy",  due: 7 }
//! an old program reads  { title: "Buy" }
//! and writes            { title: "Sell" }
//! the result is         { title: "Sell", due: 7 }
//! ```
//! Invariant: a stored part stays only if the writer would read no difference. That holds for a field that it lacks, and also for
//! 1,050 cents if it has left 10 euros as they were.
//! A write that has no room for unseen elements, or for an unseen struct, is refused.

mod merge;

use bytes::Bytes;

use self::merge::Merge;
use super::versions::invisible_in;
use crate::schema::outline::{Outline, Unedited, place};
use crate::schema::record::RecordVtable;

/// A written value with the stored parts that its writer cannot see.
struct Completed {
    value: Bytes,
    /// Why the write must be refused. The value is then only fit to be shown to its user.
    conflict: Option<String>,
}

impl RecordVtable {
    /// Like [`with_unseen_parts`](Self::with_unseen_parts), but fails for a conflict with those parts, or above a size. The error tells
    /// the writer what to do.
    pub fn completed(&self, written: &Bytes, stored: &[u8], writer: u8, bytes_max: usize) -> Result<Bytes, String> {
        let complete = match self.merge_with_stored(written, stored, writer) {
            Some(Completed { value, conflict: None }) => value,
            Some(Completed { conflict: Some(reason), .. }) => return Err(reason),
            None => return Err(invisible_in(writer)),
        };
        if self.plain(&complete).len() > bytes_max {
            return Err(format!(
                "with the fields that version {writer} lacks, it exceeds {bytes_max} bytes: shorten it"
            ));
        }
        Ok(complete)
    }

    /// Returns the written value with the parts of the stored one that a program with the version `writer` cannot see.
    /// `None` if it cannot see the stored record at all.
    pub fn with_unseen_parts(&self, written: &Bytes, stored: &[u8], writer: u8) -> Option<Bytes> {
        self.merge_with_stored(written, stored, writer).map(|completed| completed.value)
    }

    /// Returns why [`with_unseen_parts`](Self::with_unseen_parts) gives a value that must not be stored.
    pub fn conflict_with_unseen_parts(&self, written: &Bytes, stored: &[u8], writer: u8) -> Option<String> {
        self.merge_with_stored(written, stored, writer)?.conflict
    }

    fn merge_with_stored(&self, written: &Bytes, stored: &[u8], writer: u8) -> Option<Completed> {
        let accepted = |value| Some(Completed { value, conflict: None });
        let version = *written.first()?.max(stored.first()?);
        let encoded = |record: &Outline| Some(self.with_plain(written, &self.plain_of(record, version)?));
        let stored = self.plain(stored);
        let mut theirs = self.outline_in(stored, version)?;

        let mut merge = Merge::new(self, self.plain(written), version, writer)?;
        let original = merge.ours.clone();
        let [as_written, wanted] = merge.accepted_reads();
        let as_stored = self.sorted_outline_in(stored, writer)?;
        if as_stored == as_written {
            return accepted(self.with_plain(written, stored));
        }

        let has_own_from = !self.at(version)?.follows_by_attributes(writer);
        let is_stable = !has_own_from || merge.find_stable_reads(&theirs);
        merge.ours.keep_fields(&theirs, &(self.at(writer)?.format)().ok()?.added);
        if has_own_from && let Some(read) = self.outline_in(&self.plain_in(stored, writer)?, version) {
            let unedited @ Unedited { with_all, conflict, .. } = &merge.with_unedited(&wanted, &read, &theirs);
            let refused = |reason| Some(Completed { value: encoded(with_all)?, conflict: Some(reason) });
            if !is_stable {
                return refused(varying_into(writer));
            }
            merge.take_unedited(unedited, stored.len().max(written.len()));
            if let Some(path) = conflict.clone().or_else(|| merge.ours.lacks_elements_of(with_all)) {
                return refused(unseen_values(writer, &path));
            }

            // Say `From` hashes a new PIN, and `into` shows none. The writer cannot read its edit, but the old hash must not return.
            let visible = without_unreadable_edits(&as_written, &wanted, &as_stored);
            if let Some(visible) = visible.and_then(|it| self.outline_in(&self.plain_of(&it, writer)?, version)) {
                // A value from the clock may differ, too, but then also in a second conversion.
                let again = self.outline_in(self.plain(written), version)?;
                for position in 0..original.top_level_parts() {
                    let differs = |other: &Outline| other.with_part_of(&original, position).is_some();
                    if differs(&read) && differs(&visible) && !differs(&again) {
                        theirs = theirs.with_part_of(&merge.ours, position).unwrap_or(theirs);
                    }
                }
            }
        }
        merge.take_fields(&theirs);

        // The record returns to an earlier version only for a value that the later one would drop, as in a retired field.
        let needs_its_version = written[0] == version || as_written != wanted;
        accepted(if merge.ours == original && needs_its_version { written.clone() } else { encoded(&merge.ours)? })
    }

    /// For an update before the switch, which `into` has turned into `written`. Returns it with the stored values that `From` has
    /// dropped, since the old program may return. This program reads the same record as without them. `None` if there are none.
    pub fn with_dropped_values(&self, written: &[u8], stored: &[u8]) -> Option<Vec<u8>> {
        // `From` may panic for a mix of both records.
        if cfg!(panic = "abort") {
            return None;
        }

        let version = *written
            .first()
            .filter(|version| stored.first() <= Some(version) && !self.follows_by_attributes(**version))?;
        let theirs = self.outline_in(stored, version)?;
        let read = self.outline_in(&self.plain_in(stored, self.version)?, version).filter(|read| *read != theirs)?;

        let mut merge = Merge::new(self, written, version, self.version)?;
        let [_, wanted] = merge.accepted_reads();
        merge.take_unedited(&merge.with_unedited(&wanted, &read, &theirs), stored.len().max(written.len()));
        self.plain_of(&merge.ours, version)
    }

    /// Repeats the edit that has led from `read` to `edited` on another value of this version.
    pub fn with_edit(&self, other: &[u8], read: &[u8], edited: &[u8]) -> Option<Vec<u8>> {
        let outline = |plain| self.outline_in(plain, self.version);
        let written = outline(edited)?;
        let unedited = written.with_unedited(&written, &outline(read)?, &outline(other)?, &|_| None);
        self.plain_of(&unedited.with_all, self.version)
    }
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
