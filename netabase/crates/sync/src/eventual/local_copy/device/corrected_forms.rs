//! Follows a hand-written `into` that was added or corrected after this copy has got its forms (`later_writes.rs`).
//!
//! Nothing in the schema shows such a change. So the copy has a peer convert a random sample again, and all of its later writes if
//! one result differs. The writes that the app has edited are in each sample, since their upload would store the wrong values.

use bytes::Bytes;

use super::later_writes::{FORMS_BYTES_MAX, Form, LaterWrite, store};
use super::subscription::is_unsent;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::read_content;
use crate::eventual::local_copy::stored::damaged;
use crate::eventual::row::{Content, Row};
use crate::eventual::scopes::{EarlierForms, FORM_ROWS_MAX};
use crate::schema::{Catalog, RecordId, evolution};
use crate::storage::{Rows, version_gap};

const SAMPLE_BYTES_PER_TYPE: usize = 8 << 10;

/// The records whose forms are still to be checked.
#[derive(Default)]
pub(in crate::eventual) struct FormCheck {
    due: Vec<(RecordId, Bytes)>,
    others: Vec<(RecordId, Bytes)>,
}

impl FormCheck {
    pub(in crate::eventual) fn new(rows: &dyn Rows, catalog: &Catalog) -> Result<FormCheck> {
        let mut check = FormCheck::default();
        for (record, vtable) in catalog.records() {
            if version_gap(rows, record, vtable)?.has_own_from {
                check.add(rows, record)?;
            }
        }
        Ok(check)
    }

    fn add(&mut self, rows: &dyn Rows, record: RecordId) -> Result<()> {
        let mut unedited = Vec::new();
        for row in rows.scan_prefix(&layout::later_write_key(record, &[]))? {
            let (row_key, row) = row?;
            let (_, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
            let write =
                rows.get(&layout::timestamp_key(record, &key))?.and_then(|row| layout::split_timestamp_value(&row));
            if write.is_some_and(|write| write.original.is_none()) {
                self.due.push((record, key));
            } else {
                unedited.push((key, row_key.len() + row.len()));
            }
        }

        let mut sample_bytes = 0;
        while sample_bytes < SAMPLE_BYTES_PER_TYPE && !unedited.is_empty() {
            let chosen = u32::from_be_bytes(crate::entropy::bytes()) as usize % unedited.len();
            let (key, bytes) = unedited.swap_remove(chosen);
            sample_bytes += bytes;
            self.due.push((record, key));
        }
        self.others.extend(unedited.into_iter().map(|(key, _)| (record, key)));
        Ok(())
    }

    /// Returns the later writes for the next request, each in the position of the current write to its record. None at the end.
    pub(in crate::eventual) fn next_rows(&mut self, rows: &dyn Rows) -> Result<Vec<Row>> {
        let mut found = Vec::new();
        let mut bytes = 0;
        while bytes < FORMS_BYTES_MAX
            && found.len() < FORM_ROWS_MAX
            && let Some((record, key)) = self.due.pop()
        {
            let write =
                rows.get(&layout::timestamp_key(record, &key))?.and_then(|row| layout::split_timestamp_value(&row));
            if let Some((write, later)) = write.zip(LaterWrite::load(rows, record, &key)?) {
                let row = Row::new(record, key, write.timestamp, write.sequence, Content::Record(later.written));
                bytes += row.bytes();
                found.push(row);
            }
        }
        Ok(found)
    }

    pub(in crate::eventual) fn include_all(&mut self) {
        self.due.append(&mut self.others);
    }
}

/// Stores the new form of a row from [`FormCheck::next_rows`], if it differs. Returns whether it did.
pub(in crate::eventual::local_copy) fn correct_form(
    parts: &mut Parts<'_>,
    row: &Row,
    forms: &EarlierForms,
) -> Result<bool> {
    let Parts { draft, writes, .. } = parts;
    let Row { record, ref key, .. } = *row;
    let vtable = draft.program().catalog().record(record).ok_or_else(damaged)?;
    let Some(Some(form)) = forms.get(&row.position()) else { return Ok(false) };
    let later =
        LaterWrite::load(draft.rows(), record, key)?.filter(|later| row.content.value() == Some(&later.written));
    let Some((mut later, write)) = later.zip(draft.current(record, key)?) else { return Ok(false) };

    let read = match std::mem::replace(&mut later.form, Form::Converted(form.clone())) {
        Form::Converted(read) | Form::Whole(read) if !vtable.are_different(&read, form) => return Ok(false),
        Form::Converted(read) | Form::Whole(read) => Some(read),
        Form::Unknown | Form::Missing => None,
    };
    store(draft, record, key, Some(&later))?;

    let content = read_content(draft.rows(), record, key, &write)?;
    let mut current = Row::new(record, key.clone(), write.timestamp, write.sequence, content);
    if current.content == row.content {
        let effect = Effect::of_content(draft, record, key, &current.content)?;
        writes.store_keeping_checksum(draft, &current, Some(write), effect)?;
    } else if is_unsent(draft, record, key, &write)?
        && let Some((read, edited)) = read.zip(current.content.value())
        && let Some(value) = evolution::repeat_edit(vtable, form, &read, edited)
    {
        current.content = Content::Record(value.into());
        let effect = Effect::of_content(draft, record, key, &current.content)?;
        writes.store(draft, &current, Some(write), effect)?;
    }
    Ok(true)
}
