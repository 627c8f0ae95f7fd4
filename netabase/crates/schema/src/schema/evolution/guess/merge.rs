//! Takes stored parts into a written record, as long as its writer would read no difference.

use std::cell::Cell;

use super::unedited::Unedited;
use crate::schema::outline::Outline;
use crate::schema::record::RecordVtable;

/// Each probe, and each attempt to keep a single nested part, converts the whole record. Either may convert this much for one write.
const WORK_BYTES_MAX: usize = 4 << 20;
/// A set of two elements has the same order in every second read.
const REPEATED_READS: usize = 24;

pub(super) struct Merge<'v> {
    vtable: &'v RecordVtable,
    /// The version of the result.
    version: u8,
    writer: u8,
    /// The version in which reads are compared.
    compared: u8,
    as_written: Outline,
    /// What the writer would read without the stored parts. It differs from that in a retired field, or through an inexact `into`.
    wanted: Outline,
    /// The result so far.
    pub(super) ours: Outline,
}

impl<'v> Merge<'v> {
    pub(super) fn new(vtable: &'v RecordVtable, written: &[u8], version: u8, writer: u8) -> Option<Merge<'v>> {
        Some(Merge {
            vtable,
            version,
            writer,
            compared: writer,
            as_written: vtable.sorted_outline_in(written, writer)?,
            wanted: vtable.sorted_outline_in(&vtable.plain_in(written, version)?, writer)?,
            ours: vtable.outline_in(written, version)?,
        })
    }

    /// Returns the record as it was written, and as its writer would read it.
    pub(super) fn accepted_reads(&self) -> [Outline; 2] {
        [self.as_written.clone(), self.wanted.clone()]
    }

    /// Returns whether reads can be compared. If `into` gives something else each time, such as the elements of a `HashSet` in a
    /// list, they are from now on compared after `From`.
    pub(super) fn find_stable_reads(&mut self, stored: &Outline) -> bool {
        if self.has_stable_reads(stored) {
            return true;
        }

        self.compared = self.version;
        let Some(wanted) = self.read(&self.ours) else { return false };
        self.wanted = wanted;
        self.as_written = self.ours.clone().with_sorted_maps();
        self.has_stable_reads(stored)
    }

    fn has_stable_reads(&self, stored: &Outline) -> bool {
        [&self.ours, stored].into_iter().all(|record| {
            let first = self.read(record);
            (0..REPEATED_READS).all(|_| self.read(record) == first)
        })
    }

    /// Returns the result so far with what the conversions have lost between `stored` and `read`.
    pub(super) fn with_unedited(&self, written: &Outline, read: &Outline, stored: &Outline) -> Unedited {
        // The conversions may panic for a record that no program has made.
        let bytes_left = Cell::new(if cfg!(panic = "abort") { 0 } else { WORK_BYTES_MAX });
        let probe = |record| {
            let left = Some(bytes_left.get()).filter(|left| *left > 0)?;
            let plain = self.vtable.plain_of(&record, self.version)?;
            bytes_left.set(left.saturating_sub(plain.len()));
            self.vtable.outline_in(&self.vtable.plain_in(&plain, self.writer)?, self.version)
        };
        self.ours.with_unedited(written, read, stored, &probe)
    }

    /// Takes as many of these parts as possible, for a record of this size.
    pub(super) fn take_unedited(&mut self, Unedited { with_whole_elements, with_all, .. }: &Unedited, bytes: usize) {
        // An inexact conversion may round an edited value, while one next to it reads as it was written.
        if let Some(read) = self.read(with_all).filter(|read| read.is_mix_of(&self.wanted, &self.as_written)) {
            self.wanted = read;
            return self.ours.clone_from(with_all);
        }
        self.take_fields(with_whole_elements);
        self.take_fields(with_all);

        // Say `into` subtracts a discount from a price that the writer has edited. The discount must go, but a note next to it stays.
        let mut attempts_left = WORK_BYTES_MAX / bytes;
        let mut refused = self.ours.differing_parts(with_all, &[]);
        while let Some(outer) = refused.pop().filter(|_| attempts_left > 0) {
            for path in self.ours.differing_parts(with_all, &outer).into_iter().take(attempts_left) {
                attempts_left -= 1;
                if !self.ours.with_nested_part_of(with_all, &path).is_some_and(|candidate| self.take(candidate)) {
                    refused.push(path);
                }
            }
        }

        // In the rest of a large edit, each field stays in all elements or in none.
        for column in self.ours.differing_columns(with_all) {
            let mut candidate = self.ours.clone();
            candidate.take_column(with_all, &column);
            self.take(candidate);
        }
    }

    pub(super) fn take_fields(&mut self, source: &Outline) {
        for position in 0..source.top_level_parts() {
            if let Some(candidate) = self.ours.with_part_of(source, position) {
                self.take(candidate);
            }
        }
    }

    /// Makes this the result, unless the writer would read a difference. Returns whether it did.
    fn take(&mut self, candidate: Outline) -> bool {
        let is_same = self.read(&candidate).is_some_and(|read| read == self.wanted || read == self.as_written);
        if is_same {
            self.ours = candidate;
        }
        is_same
    }

    fn read(&self, record: &Outline) -> Option<Outline> {
        let plain = self.vtable.plain_of(record, self.version)?;
        self.vtable.sorted_outline_in(&self.vtable.plain_in(&plain, self.writer)?, self.compared)
    }
}
