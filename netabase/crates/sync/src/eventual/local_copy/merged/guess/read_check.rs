//! Refuses a put of merged fields that were read from another record than the stored one, or from a later version of it.
//!
//! | The read | Without a refusal |
//! | --- | --- |
//! | has contributions that this copy lacks | a key would land in the wrong place, or the record would have its text twice |
//! | is that of another record, under a read rule | one owner would get the text of the other one |
//!
//! A stamp proves both, also one that a handle has kept for JSON.
//! Without one, the calls of 0.1.4 fail only if the read contradicts the stored record, or matches a removed one.

use bytes::Bytes;

use crate::command::Refusal;
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::field_times::FieldId;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::contributions::Contributions;
use crate::eventual::local_copy::merged::fate::{Removal, mark_of, plain_hash};
use crate::eventual::local_copy::merged::fields::times_of;
use crate::eventual::local_copy::merged::join::Join;
use crate::eventual::local_copy::rights::User;
use crate::eventual::row::CurrentWrite;
use crate::schema::merge::{self, IfMissing, JoinedFields, Mark, NewMergedFields, Stamp, StampSource, UnstampedRead};
use crate::schema::{RecordId, ValueVersion};
use crate::storage::as_written;

/// How many of the last removed records of a key are joined for a comparison.
const COMPARED_MAX: usize = 8;

pub(crate) struct ReadCheck<'c, 'd> {
    pub(crate) draft: &'c CopyDraft<'d>,
    pub(crate) user: &'c User,
    pub(crate) fields: NewMergedFields,
    pub(crate) record: RecordId,
    pub(crate) key: &'c Bytes,
    pub(crate) replaced: Option<&'c CurrentWrite>,
    pub(crate) join: &'c Join,
    pub(crate) written: &'c Bytes,
    pub(crate) stamp: &'c Stamp,
    pub(crate) basis: &'c Basis,
}

impl ReadCheck<'_, '_> {
    pub(crate) fn refusal(&self, stored: Option<&Bytes>) -> Result<Option<Refusal>> {
        if let StampSource::Unstamped(read) = self.stamp.source() {
            return self.unstamped_refusal(read, stored);
        }

        let record = self.record;
        let may_arrive = self.is_of_this_database() || *self.stamp.source() == StampSource::OtherMember;
        match stored {
            Some(stored) if self.stamp.last().is_some() => self.stamped_refusal(stored),
            Some(stored) => Ok(self.seems_other_record(stored)?.then_some(Refusal::AlreadyExists { record })),
            None if may_arrive && self.lacks_read(self.stamp, &self.contributions()?) => {
                Ok(Some(Refusal::UnknownRead { record }))
            }
            None => Ok(None),
        }
    }

    fn stamped_refusal(&self, stored: &Bytes) -> Result<Option<Refusal>> {
        // These two tests spare most puts a look at all contributions.
        let recent = self.join.stamp();
        if recent.covers(self.stamp) {
            return Ok(None);
        }
        let needs_read =
            self.is_hidden(stored) || merge::edits_missing_part(self.fields, self.written, stored) == Ok(true);
        if !needs_read && recent.contributions().any(|mark| self.stamp.names(mark)) {
            return Ok(None);
        }

        let record = self.record;
        let all = self.contributions()?;
        let is_same_record = self.is_same_record(self.stamp, &all);
        let may_leak = !is_same_record && self.may_change_readers(stored);
        if !self.lacks_read(self.stamp, &all) {
            return Ok(may_leak.then_some(Refusal::AlreadyExists { record }));
        }

        // An import from another database may replace the plain fields of a record that it has copied before.
        let is_import = !self.is_update() && self.has_read(stored);
        let is_refused = needs_read || (may_leak && !is_import) || (!is_same_record && self.is_of_this_database());
        Ok(is_refused.then_some(Refusal::UnknownRead { record }))
    }

    fn unstamped_refusal(&self, read: &UnstampedRead, stored: Option<&Bytes>) -> Result<Option<Refusal>> {
        let record = self.record;
        let kept = read.kept_stamp();
        if stored.is_none() && read.if_missing != IfMissing::Copy && self.has_never_had_record() {
            return Ok(Some(Refusal::UnknownRead { record }));
        }
        if read.if_missing == IfMissing::Report {
            return Ok(Some(Refusal::AlreadyExists { record }));
        }

        let Some(stored) = stored else { return Ok(None) };
        let may_change_readers = read.lacks_plain && self.may_change_readers(stored);
        if kept.last().is_none() {
            return self.unidentified_refusal(stored, may_change_readers);
        }
        if self.join.stamp().covers(&kept) {
            return Ok(None);
        }

        let all = self.contributions()?;
        let may_leak = may_change_readers && !self.is_same_record(&kept, &all);
        if !self.lacks_read(&kept, &all) {
            return Ok(may_leak.then_some(Refusal::AlreadyExists { record }));
        }
        Ok((may_leak || self.visibly_edits_missing_part(stored)).then_some(Refusal::UnknownRead { record }))
    }

    /// For a read that may be one of any record that this key has had.
    fn unidentified_refusal(&self, stored: &Bytes, may_change_readers: bool) -> Result<Option<Refusal>> {
        let record = self.record;
        if self.join.is_key_reused() {
            return Ok(may_change_readers.then_some(Refusal::AlreadyExists { record }));
        }
        if !self.visibly_edits_missing_part(stored) {
            return Ok(None);
        }

        // Others may have removed that part, and then its characters are still in the order.
        let mut unfolded = Join::of(&self.contributions()?, self.fields, self.join.generation);
        Ok((unfolded.fields.excludes_read(self.written) == Ok(true)).then_some(Refusal::UnknownRead { record }))
    }

    /// A removed record has left a tombstone, and a read of empty fields has nothing that could double.
    fn has_never_had_record(&self) -> bool {
        self.replaced.is_none()
            && (self.stamp.only_asks() || merge::has_read_part(self.fields, self.written) == Ok(true))
    }

    fn visibly_edits_missing_part(&self, stored: &Bytes) -> bool {
        !self.is_hidden(stored)
            && !self.has_read(stored)
            && merge::edits_missing_part(self.fields, self.written, stored) == Ok(true)
    }

    fn is_same_record(&self, stamp: &Stamp, all: &Contributions) -> bool {
        stamp.names(Mark::of_empty_record(self.join.generation.time.0))
            || all.counting_marks(self.join.generation).any(|mark| stamp.names(mark))
    }

    /// A contribution that a removal has ended is not missing: the put then stores a copy.
    fn lacks_read(&self, stamp: &Stamp, all: &Contributions) -> bool {
        let stored = all.iter().map(|(author, sequence, it)| mark_of((it.generation.time, author), sequence));
        let ended = self.join.verdict.ended_sources().chain(all.erased().keys().copied());
        let known = Vec::from_iter(stored.chain(ended.map(|source| mark_of(source, u64::MAX))));
        stamp.contributions().any(|read| !known.iter().any(|mark| mark.covers(read)))
    }

    /// For a read without a stamp.
    fn seems_other_record(&self, stored: &Bytes) -> Result<bool> {
        if !self.join.is_key_reused() || !self.may_change_readers(stored) {
            return Ok(false);
        }

        let read_plain = match self.stamp.source() {
            StampSource::Plain(plain) => plain.clone(),
            _ if self.basis.may_undo_removal() => merge::plain(self.written).unwrap_or_default(),
            _ => return Ok(false),
        };
        if self.is_hidden(stored) {
            return Ok(true);
        }

        // After a rename, only a changed field differs from the read. Another owner has been there since the creation.
        if self.is_update()
            && let Some(replaced) = self.replaced
            && let Some(times) = times_of(self.draft, self.record, replaced)?
            && let Some(differing) = self.differing_fields(&read_plain, stored)
        {
            return Ok(differing.into_iter().any(|field| !times.is_changed(field)));
        }

        // This write sets all plain fields. That reveals nothing if its writer has read the merged ones.
        Ok(!self.has_read(stored) && self.matches_removed_record(&read_plain, stored)?)
    }

    fn differing_fields(&self, read_plain: &Bytes, stored: &Bytes) -> Option<Vec<FieldId>> {
        let program = self.draft.program();
        let vtable = program.catalog().record(self.record)?;
        let separate = vtable.separate?;

        // An old app has not read the newer fields.
        let stored_plain = vtable.plain_in(vtable.plain(stored), ValueVersion::of(read_plain).number()?)?;
        let read = program.with_merged_fields(self.record, read_plain)?;
        let stored = program.with_merged_fields(self.record, &stored_plain.into())?;
        let differing = (separate.changed)(&read, &stored).ok()?;
        Some(differing.into_iter().map(|field| FieldId::named(separate.names[field])).collect())
    }

    fn matches_removed_record(&self, read_plain: &Bytes, stored: &Bytes) -> Result<bool> {
        let all = self.contributions()?;
        let removals = Vec::from_iter(all.fate().standing_removals().map(|(_, removal)| removal));
        let hash = Some(plain_hash(read_plain));
        if removals.iter().any(|removal| removal.plain == hash) {
            return Ok(true);
        }

        // Equal counters and sets may be a coincidence.
        let read = merge::read_part(self.fields, self.written).unwrap_or_default();
        if merge::has_missing_text(self.fields, &read, stored) != Ok(true) {
            return Ok(false);
        }
        let is_equal = |removal: &Removal| {
            let mut removed = JoinedFields::new(self.fields);
            for (author, _, contribution) in all.iter() {
                if removal.ended.contains(&(contribution.generation.time, author)) {
                    removed.receive(author.0, &contribution.changes);
                }
            }
            removed.value(&[]).is_ok_and(|value| value == read)
        };
        Ok(removals.into_iter().rev().take(COMPARED_MAX).any(is_equal))
    }

    /// An update has taken its plain fields from the stored record, so they prove nothing.
    fn may_change_readers(&self, stored: &Bytes) -> bool {
        self.draft.program().has_read_rule(self.record)
            && (self.is_update() || merge::plain(stored) != merge::plain(self.written))
    }

    /// The answer must then not depend on the stored text.
    fn is_hidden(&self, stored: &Bytes) -> bool {
        if self.user.is_trusted() {
            return false;
        }
        let Some(vtable) = self.draft.program().catalog().record(self.record) else { return true };
        let written = as_written(self.draft.rows(), self.record, vtable, self.key, stored.clone());
        !written.is_ok_and(|value| self.user.may_read(self.record, &value))
    }

    fn has_read(&self, stored: &Bytes) -> bool {
        merge::read_part(self.fields, stored) == merge::read_part(self.fields, self.written)
    }

    fn is_update(&self) -> bool {
        matches!(self.basis, Basis::Stored(_))
    }

    fn is_of_this_database(&self) -> bool {
        *self.stamp.source() == StampSource::ThisDatabase
    }

    fn contributions(&self) -> Result<Contributions> {
        Contributions::load(self.draft.rows(), self.record, self.key)
    }
}
