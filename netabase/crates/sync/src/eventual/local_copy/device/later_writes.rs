//! Lets an old app read the records that a newer program has written.
//!
//! ```text
//! written in version 2   { title: "Buy", due: 7 }   stays in the timestamp row, for the next app
//! its earlier form       { title: "Buy" }           comes from the member, and is shown
//! ```
//! On a device, the app may replace such a record. The member then adds the fields that the app lacks. If the app is updated before that upload,
//! the new program adds them, since the member then takes its writes as complete.
//!
//! Invariant: a record has a [`LaterWrite`] only if the last write of a member to it, or its undo here, has a later version than this program.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::refused::hand_over_value;
use super::subscriber::Subscriber;
use super::subscription::{Subscription, is_unsent};
use crate::command::Write;
use crate::error::Result;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::own_writers::next_time;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::read_content;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::{damaged, stored_times};
use crate::eventual::local_copy::versions::count_unread;
use crate::eventual::row::{Content, CurrentWrite, HybridTime, Row, WritePosition};
use crate::eventual::scopes::{EarlierForms, ScopeId, gap_in, is_whole};
use crate::eventual::{WriteRefusal, layout};
use crate::schema::evolution::{self, Incomplete, Writer};
use crate::schema::{RecordId, codec};
use crate::storage::{Rows, version_gap, version_gap_name};

/// The size of the rows in one request for forms.
pub(super) const FORMS_BYTES_MAX: usize = 256 << 10;

/// An upload with this time loses against any write, so the member answers with its own record. A time of 0 would mean "now".
const UNDONE: HybridTime = HybridTime(1);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::eventual::local_copy) struct LaterWrite {
    /// The plain fields as they were written.
    pub(in crate::eventual::local_copy) written: Bytes,
    /// The version of the program that could not read them.
    reader: u8,
    pub(super) form: Form,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Form {
    /// No member has converted the value for this program yet.
    Unknown,
    /// The value has no form in the version of this program, for example because of a new variant.
    Missing,
    Converted(Bytes),
    /// The same, and all other fields have their defaults.
    Whole(Bytes),
}

impl LaterWrite {
    pub(in crate::eventual::local_copy) fn load(
        rows: &dyn Rows,
        record: RecordId,
        key: &[u8],
    ) -> Result<Option<LaterWrite>> {
        let row = rows.get(&layout::later_write_key(record, key))?;
        row.map(|row| codec::decode(&row).map_err(|_| damaged())).transpose()
    }

    pub(in crate::eventual::local_copy) fn forget(
        draft: &mut CopyDraft<'_>,
        record: RecordId,
        key: &[u8],
    ) -> Result<()> {
        if LaterWrite::load(draft.rows(), record, key)?.is_some() { store(draft, record, key, None) } else { Ok(()) }
    }

    pub(in crate::eventual::local_copy) fn has_whole_form(&self) -> bool {
        matches!(self.form, Form::Whole(_))
    }

    /// Returns `None` if this program has the version of the content.
    fn of(draft: &CopyDraft<'_>, record: RecordId, content: &Content, form: Form) -> Option<LaterWrite> {
        let written = content.value().filter(|value| draft.program().has_later_version(record, value))?;
        let reader = draft.program().catalog().record(record)?.version;
        Some(LaterWrite { written: written.clone(), reader, form })
    }
}

pub(super) fn store(draft: &mut CopyDraft<'_>, record: RecordId, key: &[u8], later: Option<&LaterWrite>) -> Result<()> {
    let row = later.map(codec::encode).transpose().map_err(|_| damaged())?;
    draft.set_row(layout::later_write_key(record, key), row.map(Bytes::from));
    Ok(())
}

/// Returns the plain fields that this program reads in the place of the written ones.
pub(in crate::eventual::local_copy) fn value_to_read(
    draft: &CopyDraft<'_>,
    record: RecordId,
    key: &[u8],
    written: &Bytes,
) -> Result<Bytes> {
    if draft.program().has_later_version(record, written)
        && let Some(later) = LaterWrite::load(draft.rows(), record, key)?.filter(|later| later.written == *written)
        && let Form::Converted(form) | Form::Whole(form) = later.form
    {
        return Ok(form);
    }
    Ok(written.clone())
}

/// Replaces the write that this program has just made by the later version of the same record. Its value becomes the form.
pub(in crate::eventual::local_copy) fn add_later_fields(
    parts: &mut Parts<'_>,
    write: &Write,
    written: Bytes,
) -> Result<()> {
    let Parts { draft, writes, own, .. } = parts;
    let record = write.record();
    let program = draft.program();
    let Some((vtable, key)) = program.catalog().record(record).zip(program.key_of(write)) else { return Ok(()) };
    let Some(current) = draft.current(record, &key)? else { return Ok(()) };
    // The record has returned with a change that `written` lacks. A newer program completes it.
    let stored = read_content(draft.rows(), record, &key, &current)?;
    if stored.value().is_some_and(|stored| stored[..] != *vtable.plain(write.payload())) {
        return Ok(());
    }

    let content = match current.generation {
        Some(generation) => Content::PlainFields { generation, value: written.clone() },
        None => Content::Record(written.clone()),
    };
    let form = Form::Converted(Bytes::copy_from_slice(vtable.plain(write.payload())));
    let Some(later) = LaterWrite::of(draft, record, &content, form) else { return Ok(()) };
    store(draft, record, &key, Some(&later))?;

    let time = next_time(draft, writes, record, Some(&current));
    let field_times = stored_times(draft.rows(), &current)?;
    let row = Row { field_times, ..own.next_row(draft, writes, record, key, time, content)? };
    count_unread(draft, record, current.original.as_ref(), Some(&written))?;
    own.store(draft, writes, row, Effect { original: Some(written), ..Effect::default() })
}

/// Stores what a peer has sent with these forms about the later versions.
pub(in crate::eventual::local_copy) fn note_gaps(draft: &mut CopyDraft<'_>, forms: &EarlierForms) -> Result<()> {
    for (record, vtable) in draft.program().catalog().records() {
        let Some(received) = gap_in(forms, record) else { continue };
        let known = version_gap(draft.rows(), record, vtable)?;
        let gap = known.clone().updated(received);
        if gap != known {
            let row = codec::encode(&gap).map_err(|_| damaged())?;
            draft.put_meta(&version_gap_name(record, vtable.version), row.into());
        }
    }
    Ok(())
}

/// Returns whether this program will no longer show a record after this row is stored.
pub(super) fn hides_record(draft: &CopyDraft<'_>, row: &Row, forms: &EarlierForms) -> Result<bool> {
    let Some(written) = row.content.value() else { return Ok(false) };
    let to_read = value_to_read(draft, row.record, &row.key, written)?;
    let has_form = forms.get(&row.position()).is_some_and(Option::is_some);
    Ok(!has_form && draft.program().has_later_version(row.record, &to_read))
}

/// Must be called before the row of a page is merged.
pub(super) fn note_received(parts: &mut Parts<'_>, row: &Row, forms: &EarlierForms) -> Result<()> {
    let Parts { draft, writes, .. } = &mut *parts;
    let Row { record, ref key, .. } = *row;
    let is_later = row.content.value().is_some_and(|value| draft.program().has_later_version(record, value));
    if writes.covers(row) || !is_later && LaterWrite::load(draft.rows(), record, key)?.is_none() {
        return Ok(());
    }

    // An unsent write of this app replaces the row. But one that it only repeats after a loss is still shown in its own form.
    let current = draft.current(record, key)?;
    if let Some(current) = &current
        && current.rank() > row.rank()
        && (draft.program().is_too_new(record, current) || !is_unsent(draft, record, key, current)?)
    {
        return Ok(());
    }
    note(draft, row, forms)?;

    // The merge skips a write that was fetched again for its form.
    show_form(parts, row, forms)
}

/// Does the same in a full copy, for the rows of a page or a push.
pub(in crate::eventual::local_copy) fn note_forms(
    parts: &mut Parts<'_>,
    rows: &[Row],
    forms: &EarlierForms,
) -> Result<()> {
    let is_later =
        |row: &Row| row.content.value().is_some_and(|value| parts.draft.program().has_later_version(row.record, value));
    let is_needed = parts.writes.scopes().role() == CopyRole::Peer
        && (rows.iter().any(is_later)
            || parts.draft.rows().scan_prefix(&layout::later_write_prefix())?.next().is_some());
    rows.iter().filter(|_| is_needed).try_for_each(|row| note_received(parts, row, forms))
}

/// Shows the form of a row, if that is the stored write to its record.
pub(in crate::eventual::local_copy) fn show_form(parts: &mut Parts<'_>, row: &Row, forms: &EarlierForms) -> Result<()> {
    let Parts { draft, writes, .. } = parts;
    let Some(current) = draft.current(row.record, &row.key)?.filter(|it| it.position() == row.position()) else {
        return Ok(());
    };
    note(draft, row, forms)?;
    let mut effect = Effect::of_content(draft, row.record, &row.key, &row.content)?;
    effect.skip_if_unchanged();
    writes.store_keeping_checksum(draft, row, Some(current), effect)?;
    Ok(())
}

/// Returns some of the stored writes whose form is unknown.
pub(in crate::eventual) fn rows_without_form(rows: &dyn Rows, rows_max: usize) -> Result<Vec<Row>> {
    let mut found = Vec::new();
    let mut bytes = 0;
    for row in rows.scan_prefix(&layout::later_write_prefix())? {
        let (row_key, row) = row?;
        let (record, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
        let later: LaterWrite = codec::decode(&row).map_err(|_| damaged())?;
        if later.form == Form::Unknown
            && let Some(write) =
                rows.get(&layout::timestamp_key(record, &key))?.and_then(|row| layout::split_timestamp_value(&row))
            && write.original == Some(later.written)
        {
            let content = read_content(rows, record, &key, &write)?;
            let row = Row::new(record, key, write.timestamp, write.sequence, content);
            bytes += row.bytes();
            found.push(row);
        }
        if found.len() == rows_max || bytes >= FORMS_BYTES_MAX {
            break;
        }
    }
    Ok(found)
}

/// Records that this row is the last write of a member to its record. Must be called before it is stored.
pub(super) fn note(draft: &mut CopyDraft<'_>, row: &Row, forms: &EarlierForms) -> Result<()> {
    if matches!(row.content, Content::Contribution(_)) {
        return Ok(());
    }

    let known = LaterWrite::load(draft.rows(), row.record, &row.key)?;
    let form = match (forms.get(&row.position()), &known) {
        (Some(Some(form)), _) if is_whole(forms, row) => Form::Whole(form.clone()),
        (Some(form), _) => form.clone().map_or(Form::Missing, Form::Converted),
        (None, Some(known)) if row.content.value() == Some(&known.written) => known.form.clone(),
        (None, _) => Form::Unknown,
    };

    let later = LaterWrite::of(draft, row.record, &row.content, form);
    if later == known { Ok(()) } else { store(draft, row.record, &row.key, later.as_ref()) }
}

/// Lowers the vectors, so that the next member sends the writes again whose form is unknown.
pub(in crate::eventual::local_copy) fn fetch_unknown_forms(
    parts: &mut Parts<'_>,
    subscriber: &mut Subscriber,
) -> Result<()> {
    let mut unknown: BTreeMap<ScopeId, Vec<WritePosition>> = BTreeMap::new();
    for row in parts.draft.rows().scan_prefix(&layout::later_write_prefix())? {
        let (row_key, row) = row?;
        let (record, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
        let later: LaterWrite = codec::decode(&row).map_err(|_| damaged())?;
        if later.form == Form::Unknown
            && let Some(scope) = parts.draft.program().scope_of(record, &key)
            && let Some(write) = parts.draft.current(record, &key)?
        {
            unknown.entry(scope).or_default().push(write.position());
        }
    }

    for (scope, positions) in unknown {
        let Some(mut subscription) = Subscription::load(parts.draft.rows(), scope)? else { continue };
        subscription.fetch_again(parts, positions)?;
        subscriber.store(parts, subscription)?;
    }
    Ok(())
}

/// Prepares the current write to a record for another program. If the previous one has made it without the fields that this one has,
/// it gets them, or the app gets it back. Returns whether its row has changed.
pub(in crate::eventual::local_copy) fn change_program(
    draft: &mut CopyDraft<'_>,
    row: &mut Row,
    write: &CurrentWrite,
) -> Result<bool> {
    let Row { record, ref key, ref content, .. } = *row;
    // An old form would lack fields that this program has, and its next write would then reset them.
    if let Some(later) = LaterWrite::of(draft, record, content, Form::Unknown) {
        return store(draft, record, key, Some(&later)).map(|()| false);
    }

    let Some(replaced) = LaterWrite::load(draft.rows(), record, key)? else { return Ok(false) };
    store(draft, record, key, None)?;
    if content.value() == Some(&replaced.written) || !is_unsent(draft, record, key, write)? {
        return Ok(false);
    }

    let value = match with_fields_of(draft, record, content, &replaced) {
        Some(Ok(value)) => value,
        Some(Err(reason)) => {
            let refused = content.value().and_then(|plain| draft.program().with_merged_fields(record, plain));
            hand_over_value(draft, record, key, refused, WriteRefusal::Invalid { reason: reason.to_string() })?;
            row.timestamp.time = UNDONE;
            replaced.written
        }
        None => return Ok(false),
    };
    row.content = match row.content.generation() {
        Some(generation) => Content::PlainFields { generation, value },
        None => Content::Record(value),
    };
    Ok(true)
}

fn with_fields_of(
    draft: &CopyDraft<'_>,
    record: RecordId,
    own: &Content,
    replaced: &LaterWrite,
) -> Option<Result<Bytes, Incomplete>> {
    let program = draft.program();
    let vtable = program.catalog().record(record)?;
    let mut ours = program.with_merged_fields(record, own.value()?)?;
    // The previous app may have read the result of an `into` that this program has corrected.
    if let Form::Converted(read) | Form::Whole(read) = &replaced.form
        && !vtable.follows_by_attributes(replaced.reader)
        && let Some(form) = vtable.plain_in(&replaced.written, replaced.reader).filter(|form| form != read)
        && let Some(edited) = evolution::repeat_edit(vtable.at(replaced.reader)?, &form, read, &ours)
    {
        ours = edited.into();
    }
    let theirs = program.with_merged_fields(record, &replaced.written)?;

    // The member checks the size.
    let complete = evolution::complete(vtable, &ours, &theirs, Writer::OlderCopy(replaced.reader), usize::MAX);
    Some(complete.map(|value| value.slice_ref(vtable.plain(&value))))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of these rows.
    #[test]
    fn stored_later_writes_stay_valid() {
        assert_eq!(layout::later_write_key(RecordId(2), &[3])[..], [0x1f, 0, 0, 0, 2, 3]);

        let converted = Form::Converted(Bytes::from_static(&[1]));
        let whole = Form::Whole(Bytes::from_static(&[1]));
        for (end, form) in
            [(&[0][..], Form::Unknown), (&[1], Form::Missing), (&[2, 1, 1], converted), (&[3, 1, 1], whole)]
        {
            let stored = codec::decode::<LaterWrite>(&[&[2, 2, 7, 1], end].concat()).expect("a later write");
            assert_eq!(stored, LaterWrite { written: Bytes::from_static(&[2, 7]), reader: 1, form });
        }
    }
}
