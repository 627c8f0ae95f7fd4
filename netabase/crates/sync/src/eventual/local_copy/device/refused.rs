//! The refused writes of a copy, which it keeps until the app dismisses them.

use std::ops::Bound;

use bytes::Bytes;

use super::edited::keep_edits;
use super::kept::{has_other_record, keep, with_later_changes};
use super::kept_times::{KeptTimes, with_unedited_fields};
use super::later_writes::hides_record;
use super::subscription::Subscription;
use super::unsent::unsent_rows;
use crate::error::{Error, Result};
use crate::eventual::WriteRefusal;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::{Contributions, Life, Verdict, erases_shown_part, is_fate};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::{contribution_rows, damaged, stored_value};
use crate::eventual::row::{Generation, Row};
use crate::eventual::scopes::{EarlierForms, Refused, ScopePage};
use crate::schema::evolution::{self, Incomplete, Writer};
use crate::schema::{Catalog, RecordId, RecordVtable, ValueVersion, codec};
use crate::storage::Rows;

/// The ids of a batch begin at its round times this. So an id is not used again after its write was dismissed.
const IDS_PER_ROUND: u64 = 1 << 12;

const UNREADABLE: &str = "a newer program has stored this record with a value that this one lacks: update this program";

/// Returns the refused writes with a greater id, oldest first.
pub(in crate::eventual) fn refused_after(rows: &dyn Rows, id: u64) -> Result<impl Iterator<Item = Result<Refused>>> {
    let (after, last) = (layout::refused_key(id), layout::refused_key(u64::MAX));
    let decode = |row: Result<(Bytes, Bytes)>| codec::decode(&row?.1).map_err(|_| damaged());
    Ok(rows.scan(Bound::Excluded(&after), Bound::Included(&last), false)?.map(decode))
}

/// Returns a refused write with the value that its retry gives. Its merged fields get the changes of others since. The plain fields that it has not edited, or that its app lacked, get their current values.
pub(in crate::eventual) fn to_store_again(rows: &dyn Rows, catalog: &Catalog, refused: Refused) -> Result<Refused> {
    let Some((vtable, shown)) = catalog.record(refused.record).zip(refused.value.as_ref()) else { return Ok(refused) };
    let Some(stored) = stored_value(rows, refused.record, &refused.key)? else { return Ok(refused) };
    if has_other_record(rows, refused.id, refused.record, &refused.key)? {
        return Ok(refused);
    }

    let shown = with_current_fields(vtable, shown, &stored).unwrap_or_else(|_| shown.clone());
    let shown = with_unedited_fields(rows, vtable, &refused, &shown, &stored)?.unwrap_or(shown);
    let joined = vtable.merged.map(|fields| with_later_changes(rows, fields, &refused, &shown)).transpose()?;
    Ok(Refused { value: joined.flatten().or(Some(shown)), ..refused })
}

/// Fails for the write of an earlier app that conflicts with values which that app could not see.
pub(in crate::eventual) fn check_retry(rows: &dyn Rows, catalog: &Catalog, refused: &Refused) -> Result<()> {
    if let Some((vtable, written)) = catalog.record(refused.record).zip(refused.value.as_ref())
        && let Some(stored) = stored_value(rows, refused.record, &refused.key)?
        && let Err(Incomplete::Conflict { reason, .. }) = with_current_fields(vtable, written, &stored)
    {
        let reason = format!("{reason}. Then dismiss this write");
        return Err(Error::InvalidCall { call: "retry_refused_write", reason });
    }
    Ok(())
}

/// A refused write has the version of the app that has made it.
fn with_current_fields(vtable: &RecordVtable, written: &Bytes, stored: &[u8]) -> Result<Bytes, Incomplete> {
    let version = ValueVersion::of(written).number().unwrap_or(vtable.version);
    evolution::complete(vtable, written, stored, Writer::OlderProgram(version), usize::MAX)
}

/// Keeps a record as it is now for the app, before its unsent writes are undone. Returns the size of its value.
pub(in crate::eventual::local_copy) fn hand_over(
    parts: &mut Parts<'_>,
    record: RecordId,
    key: &Bytes,
    reason: WriteRefusal,
) -> Result<usize> {
    let Parts { draft, writes, merges, .. } = parts;
    merges.join_changed(draft, writes)?;

    let id = next_id(draft)?;
    let value = stored_value(draft.rows(), record, key)?;
    let bytes = store(draft, &Refused { id, record, key: key.clone(), value, reason })?;
    KeptTimes::keep(draft, id, record, key)?;
    keep_edits(draft, id, record, key)?;
    Ok(bytes + keep(parts, id, record, key)?)
}

/// Does the same for a value, without keeping its contributions.
pub(in crate::eventual::local_copy) fn hand_over_value(
    draft: &mut CopyDraft<'_>,
    record: RecordId,
    key: &Bytes,
    value: Option<Bytes>,
    reason: WriteRefusal,
) -> Result<usize> {
    store(draft, &Refused { id: next_id(draft)?, record, key: key.clone(), value, reason })
}

/// Does the same for a removal. The kept times tell its record from a later one under that key.
pub(super) fn hand_over_removal(
    draft: &mut CopyDraft<'_>,
    record: RecordId,
    key: &Bytes,
    reason: WriteRefusal,
) -> Result<()> {
    let id = next_id(draft)?;
    store(draft, &Refused { id, record, key: key.clone(), value: None, reason })?;
    KeptTimes::keep(draft, id, record, key)
}

fn store(draft: &mut CopyDraft<'_>, refused: &Refused) -> Result<usize> {
    let row = codec::encode(refused).map_err(|_| damaged())?;
    let bytes = row.len();
    draft.set_row(layout::refused_key(refused.id), Some(row.into()));
    Ok(bytes)
}

fn next_id(draft: &CopyDraft<'_>) -> Result<u64> {
    let first_id = draft.round() * IDS_PER_ROUND;
    let start = layout::refused_key(first_id);
    let end = layout::refused_key(u64::MAX);

    let last = draft.rows().scan(Bound::Included(&start), Bound::Included(&end), true)?.next().transpose()?;
    let last_id = last.and_then(|(row_key, _)| layout::split_number_value(&row_key[1..]));
    Ok(last_id.map_or(first_id, |last_id| last_id + 1))
}

/// Hands the unsent contributions to a record to the app if this row, which is stored next, ends them or cannot be read.
/// Afterwards they could not be shown. They stay unsent: the answer of a member restores the contributions that they have replaced.
pub(super) fn hand_over_if_hidden(
    parts: &mut Parts<'_>,
    subscription: &mut Subscription,
    row: &Row,
    page: Option<&ScopePage>,
    forms: &EarlierForms,
) -> Result<()> {
    let Row { record, ref key, .. } = *row;
    let current = stored_value(parts.draft.rows(), record, key)?.and(parts.draft.current(record, key)?);
    let Some(shown) = current.and_then(|write| write.generation) else { return Ok(()) };
    let next = match row.content.contribution() {
        Some(_) if erases_shown_part(&parts.draft, row)? => None,
        Some(_) => Some(shown),
        None => row.content.generation(),
    };
    let is_unreadable = hides_record(&parts.draft, row, forms)?;
    if next == Some(shown) && !is_fate(row) && !is_unreadable {
        return Ok(());
    }

    let rows = parts.draft.rows();
    let mut unsent = unsent_rows(rows, record, key, &subscription.writers_of(&subscription.secrets))?;
    // After a restore, this device may also have the last copy of a contribution that was accepted.
    if let Some(page) = page.filter(|page| page.is_last) {
        let is_lost = |it: &Row| {
            subscription.writers.contains(&it.timestamp.writer)
                && !page.covered.covers(it.timestamp.writer, it.sequence)
        };
        unsent.extend(contribution_rows(rows, record, key)?.into_iter().filter(is_lost));
    }
    if unsent.is_empty() {
        return Ok(());
    }

    let fates: Vec<Row> = page
        .iter()
        .flat_map(|page| &page.rows)
        .filter(|it| is_fate(it) && (it.record, &it.key) == (record, key))
        .cloned()
        .collect();
    let before = Contributions::load(rows, record, key)?.verdict();
    let after = Contributions::load_with(rows, record, key, &fates)?.verdict();
    let next = next.filter(|next| next.time > shown.time || after.life != Life::Replaced);
    let counts = |verdict: &Verdict, shown: Option<Generation>, row: &Row| {
        let (author, sequence) = row.author();
        let is_open = shown
            .zip(row.content.contribution())
            .is_some_and(|(shown, it)| verdict.counts(shown, it.generation, author));
        is_open && sequence >= verdict.stand_in(author)
    };
    let plain = unsent.iter().find(|row| row.content.value().is_some()).map(Row::position);
    let undone_removals = Vec::from_iter(unsent.iter().filter(|row| is_fate(row)).map(Row::position));
    unsent.retain(|row| counts(&before, Some(shown), row) && (is_unreadable || !counts(&after, next, row)));

    // The remover has not seen these plain fields.
    let ended_plain = plain.filter(|_| next.is_none_or(|next| next.time > shown.time));

    let reason =
        if is_unreadable { WriteRefusal::Invalid { reason: UNREADABLE.to_owned() } } else { WriteRefusal::Removed };
    if unsent.iter().map(Row::position).chain(ended_plain).any(|lost| !subscription.handed_over.contains(&lost)) {
        subscription.handed_over.extend(unsent.iter().map(Row::position).chain(plain).chain(undone_removals));
        hand_over(parts, row.record, &row.key, reason)?;
    }
    Ok(())
}
