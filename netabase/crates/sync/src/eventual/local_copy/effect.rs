//! The effect of a write on the records that this program shows.

use std::ops::Bound;

use bytes::Bytes;

use super::device::later_writes::value_to_read;
use super::draft::CopyDraft;
use super::merged::{Join, Life};
use super::versions::new_stuck_mark;
use crate::command::Write;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::{Content, Row};
use crate::schema::merge::without_stamp;
use crate::schema::{RecordId, merge};
use crate::storage::{Change, Rows, Scan, WriteSet, as_written, layout as store_layout};

/// The changes that a write causes in the records that this program shows.
#[derive(Default)]
pub(super) struct Effect {
    pub(super) changes: WriteSet,
    /// See [`CurrentWrite::original`].
    pub(super) original: Option<Bytes>,
    /// Why this program cannot convert the record.
    pub(super) stuck: Option<Bytes>,
}

impl Effect {
    /// Returns the effect of a write with this value, which is stored in the version of this program.
    pub(super) fn new(changes: WriteSet, value: Option<&Bytes>) -> Self {
        let stored = changes.change.as_ref().and_then(|change| change.after.as_ref());
        let original = value.filter(|value| stored != Some(value)).cloned();
        Effect { changes, original, stuck: None }
    }

    /// Drops the changes if the record keeps its value, so that watchers get none.
    pub(super) fn skip_if_unchanged(&mut self) {
        let is_same = |change: &Change| change.before.as_ref().map(|(_, value)| value) == change.after.as_ref();
        if self.changes.change.as_ref().is_some_and(is_same) {
            self.changes = WriteSet::default();
        }
    }

    /// Does the same for a record with merged fields.
    pub(super) fn skip_if_shown_alike(&mut self) {
        if let Some(Change { before: Some((_, before)), after: Some(after), .. }) = &self.changes.change
            && without_stamp(before) == *after
        {
            self.changes = WriteSet::default();
        }
    }

    /// Like `new`, for the plain fields of a record with merged fields.
    pub(super) fn of_plain(changes: WriteSet, plain: &Bytes) -> Self {
        let stored = changes.change.as_ref().and_then(|change| merge::plain(change.after.as_ref()?));
        let original = (stored.as_ref() != Some(plain)).then(|| plain.clone());
        Effect { changes, original, stuck: None }
    }

    /// Returns what a write changes that replaces the record or removes it.
    pub(super) fn of_content(draft: &CopyDraft<'_>, record: RecordId, key: &Bytes, content: &Content) -> Result<Self> {
        Effect::in_rows(draft, draft.rows(), record, key, content)
    }

    /// Returns what a write changes if its key has no record.
    pub(super) fn of_first(draft: &CopyDraft<'_>, row: &Row) -> Result<Self> {
        let rows = Without { rows: draft.rows(), missing: store_layout::record_key(row.record, &row.key) };
        Effect::in_rows(draft, &rows, row.record, &row.key, &row.content)
    }

    fn in_rows(
        draft: &CopyDraft<'_>,
        rows: &dyn Rows,
        record: RecordId,
        key: &Bytes,
        content: &Content,
    ) -> Result<Self> {
        let value = match (content, draft.program().merged_fields(record)) {
            (Content::Record(value), None) => Some(value_to_read(draft, record, key, value)?),
            (Content::PlainFields { generation, .. }, Some(fields)) => {
                let mut join = Join::load(draft.rows(), fields, record, key, *generation)?;
                return Effect::of_join(draft, rows, record, key, content, &mut join);
            }
            _ => None,
        };
        Effect::of_value(draft, rows, record, key, content, value)
    }

    /// Returns what these plain fields change in `rows`, together with the contributions to their record.
    pub(super) fn of_join(
        draft: &CopyDraft<'_>,
        rows: &dyn Rows,
        record: RecordId,
        key: &Bytes,
        content: &Content,
        join: &mut Join,
    ) -> Result<Self> {
        let is_live = join.verdict.life == Life::Live;
        let plain = content.value().filter(|_| is_live).map(|written| value_to_read(draft, record, key, written));
        let value = plain.transpose()?.and_then(|plain| join.fields.value(&plain).ok());
        let mut effect = Effect::of_value(draft, rows, record, key, content, value)?;

        let was_shown = effect.changes.change.as_ref().is_some_and(|change| change.before.is_some());
        let trash_key = layout::trash_key(record, key);
        let is_in_trash = !was_shown && draft.rows().get(&trash_key)?.is_some();
        if is_live && is_in_trash {
            effect.changes.remove(trash_key);
        } else if !is_live && !is_in_trash {
            effect.changes.put(trash_key, layout::number_value(draft.now_ms()));
        }
        Ok(effect)
    }

    /// Returns what a write changes in `rows` if the record gets this value. Without one, it is not shown.
    pub(super) fn of_value(
        draft: &CopyDraft<'_>,
        rows: &dyn Rows,
        record: RecordId,
        key: &Bytes,
        content: &Content,
        value: Option<Bytes>,
    ) -> Result<Self> {
        let program = draft.program();
        let mut stuck = None;
        let to_read = content.value().map(|written| value_to_read(draft, record, key, written)).transpose()?;
        if let Some(value) = value.filter(|_| !program.needs_other_program(record, to_read.as_ref())) {
            let write = Write::Put { record, value };
            let (changes, outcome) = program.changes_of(rows, &write, draft.round())?;
            let is_stored = outcome.is_ok() && changes.change.as_ref().is_some_and(|change| change.key == *key);
            match content {
                Content::PlainFields { value, .. } if is_stored => return Ok(Effect::of_plain(changes, value)),
                _ if is_stored => return Ok(Effect::new(changes, content.value())),
                _ => stuck = new_stuck_mark(program, key, &write, &outcome),
            }
        }

        Ok(Effect { changes: hide(draft, record, key)?, original: content.value().cloned(), stuck })
    }

    /// Returns whether the changes store a record that queries can find.
    pub(super) fn shows_record(&self) -> bool {
        self.changes.change.as_ref().is_some_and(|change| change.after.is_some())
    }
}

/// Gives watchers the values as they were written, since some have an older program or keep the retired fields. Call it before
/// the draft has the change.
pub(super) fn use_written_values(draft: &CopyDraft<'_>, change: &mut Change, original: Option<&Bytes>) -> Result<()> {
    let Some(vtable) = draft.program().catalog().record(change.record).filter(|vtable| vtable.before.is_some()) else {
        return Ok(());
    };

    if let Some((_, before)) = &mut change.before {
        let written = as_written(draft.rows(), change.record, vtable, &change.key, before.clone())?;
        // While a record waits for its join, its timestamp row already has the next plain fields.
        if vtable.merged.is_none() || vtable.in_version(&written, vtable.version).as_ref() == Some(before) {
            *before = written;
        }
    }
    let original = original.filter(|original| !draft.program().has_later_version(change.record, original));
    if let Some((after, original)) = change.after.as_mut().zip(original) {
        *after = vtable.with_plain(after, original);
    }
    Ok(())
}

/// Returns the changes after which this program does not show a record.
pub(super) fn hide(draft: &CopyDraft<'_>, record: RecordId, key: &Bytes) -> Result<WriteSet> {
    // This is refused only if the record type is unknown. Then there is nothing to hide.
    let (changes, _) = draft.changes_of(&Write::Remove { record, key: key.clone() })?;
    Ok(changes)
}

/// Rows without the one with this key, which is known to be missing: that saves a search on the disk.
struct Without<'r> {
    rows: &'r dyn Rows,
    missing: Bytes,
}

impl Rows for Without<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if key == self.missing { Ok(None) } else { self.rows.get(key) }
    }

    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Scan<'a>> {
        self.rows.scan(lower, upper, reverse)
    }
}
