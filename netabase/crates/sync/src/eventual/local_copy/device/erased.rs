//! The last records from which a device has erased contributions, because the members have refused or lost them.
//!
//! An editor or an undo may still have such a record. If the editor corrects "good BAD" to "good fine", its put sends only the last word.
//! So that put first stores the erased contributions again, if its stamp has one of them.

use std::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::kept::{Kept, restore, select};
use crate::command::Write;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::{Contributions, Join, mark_of};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::damaged;
use crate::eventual::row::Generation;
use crate::schema::merge::{NewMergedFields, Stamp};
use crate::schema::{RecordId, codec, merge};
use crate::storage::Rows;

const RECORDS_MAX: usize = 16;
/// How many of them may have the same key.
const VERSIONS_MAX: usize = 4;

/// The newest one first, each with the number of its row. They stay in memory after [`drop_erased_rows`].
#[derive(Default)]
pub(in crate::eventual::local_copy) struct LastErased(VecDeque<(u64, Erased)>);

#[derive(Serialize, Deserialize)]
struct Erased {
    record: RecordId,
    key: Bytes,
    value: Bytes,
    kept: Vec<Kept>,
}

impl LastErased {
    /// Skips a damaged row: a put then stores a copy.
    pub(in crate::eventual::local_copy) fn load(rows: &dyn Rows) -> Result<Self> {
        let mut erased = VecDeque::new();
        for row in rows.scan_prefix(&layout::erased_prefix())? {
            let (row_key, row) = row?;
            if let Some(numbered) = layout::split_number_value(&row_key[1..]).zip(codec::decode(&row).ok()) {
                erased.push_front(numbered);
            }
        }
        Ok(LastErased(erased))
    }
}

/// The disk must keep no text of a dismissed write or of a cleared scope.
pub(in crate::eventual::local_copy) fn drop_erased_rows(parts: &mut Parts<'_>) {
    for (number, _) in &parts.merges.last_erased.0 {
        parts.draft.set_row(layout::erased_key(*number), None);
    }
}

/// Must be called before a contribution to a record is erased.
pub(super) fn remember(parts: &mut Parts<'_>, record: RecordId, key: &Bytes) -> Result<()> {
    let Some(fields) = parts.draft.program().merged_fields(record) else { return Ok(()) };
    let last = LastRecord::load(&parts.draft, record, key)?;
    let kept = select(&parts.draft, record, key, &last.contributions, last.generation)?;

    let erased = Erased { record, key: key.clone(), value: last.value(fields), kept };
    let row = codec::encode(&erased).map_err(|_| damaged())?;

    let all = &mut parts.merges.last_erased.0;
    let number = all.front().map_or(0, |(last, _)| last + 1);
    parts.draft.set_row(layout::erased_key(number), Some(row.into()));
    all.push_front((number, erased));

    // An editor can save a refused record after each key. That must not displace the other records.
    let mut versions = all.iter().enumerate().filter(|(_, (_, it))| (it.record, &it.key) == (record, key));
    let surplus = versions.nth(VERSIONS_MAX).map_or(RECORDS_MAX, |(at, _)| at);
    if let Some((oldest, _)) = all.remove(surplus) {
        parts.draft.set_row(layout::erased_key(oldest), None);
    }
    Ok(())
}

/// Stores erased contributions again if this put builds on them.
pub(in crate::eventual::local_copy) fn restore_erased(
    parts: &mut Parts<'_>,
    fields: NewMergedFields,
    put: &Write,
    stamp: Option<&Stamp>,
) -> Result<()> {
    let last = &mut parts.merges.last_erased.0;
    let key = last.front().and_then(|_| parts.draft.program().key_of(put));
    let is_same = |(_, erased): &(u64, Erased)| erased.record == put.record() && Some(&erased.key) == key.as_ref();
    let Some(key) = key.as_ref().filter(|_| last.iter().any(is_same)) else { return Ok(()) };

    let read = merge::read_part(fields, put.payload()).unwrap_or_default();
    let stored = LastRecord::load(&parts.draft, put.record(), key)?;
    let mut lost = Vec::from_iter(stamp.into_iter().flat_map(Stamp::contributions));
    for (author, sequence, contribution) in stored.contributions.iter() {
        let mark = mark_of((contribution.generation.time, author), sequence);
        lost.retain(|read| !mark.covers(*read));
    }

    // Of two versions with as many lost contributions, the older one has fewer changes that the put has not seen.
    let matches = |erased: &Erased| match stamp {
        Some(_) => lost.iter().filter(|read| erased.kept.iter().any(|kept| kept.mark().covers(**read))).count(),
        None => usize::from(erased.value == read),
    };
    let versions = last.iter().enumerate().filter(|(_, it)| is_same(it)).map(|(at, (_, it))| (matches(it), at));
    let best = versions.max().filter(|(count, _)| *count > 0);
    let Some((number, erased)) = best.and_then(|(_, at)| last.remove(at)) else { return Ok(()) };
    parts.draft.set_row(layout::erased_key(number), None);

    // The app may have typed the refused text again.
    if stored.value(fields) != read {
        restore(parts, &erased.kept, put.clone())?;
        parts.merges.join_changed(&mut parts.draft, parts.writes)?;
    }
    Ok(())
}

/// The record under a key, or else the one before the last removal.
struct LastRecord {
    contributions: Contributions,
    generation: Generation,
}

impl LastRecord {
    fn load(draft: &CopyDraft<'_>, record: RecordId, key: &Bytes) -> Result<Self> {
        let mut contributions = Contributions::load(draft.rows(), record, key)?;
        let current = draft.current(record, key)?;
        let is_removed = current.as_ref().is_none_or(|write| write.generation.is_none());

        let removal = contributions.fate().standing_removals().next_back().filter(|_| is_removed);
        let undo = removal.map(|(time, removal)| contributions.undo(time, removal, time));
        contributions.add_fate(&undo.unwrap_or_default());
        Ok(LastRecord { contributions, generation: current.map(|write| write.next_generation()).unwrap_or_default() })
    }

    /// Returns the merged fields.
    fn value(&self, fields: NewMergedFields) -> Bytes {
        Join::of(&self.contributions, fields, self.generation).fields.value(&[]).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of these rows.
    #[test]
    fn erased_records_stay_valid() {
        assert_eq!(layout::erased_key(3)[..], [0x23, 0, 0, 0, 0, 0, 0, 0, 3]);

        let Erased { record, key, value, kept } = codec::decode(&[2, 1, 7, 1, 9, 0]).expect("a row");
        assert_eq!((record, &key[..], &value[..], kept), (RecordId(2), &[7][..], &[9][..], Vec::new()));
    }
}
