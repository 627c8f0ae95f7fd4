//! An editor that saves after a removal undoes it. This does the same if the removal reaches this copy only after that save.
//!
//! ```text
//! 10:00  Ada removes "Agenda."
//! 10:01  Bob is offline, and saves "Agenda. Minutes."    his copy stores the time
//! 10:05  the removal reaches his copy                    which undoes it, for the authors that it shows
//! ```
//! Otherwise Bob's later write would bring the record back with " Minutes." alone.

use std::collections::BTreeSet;

use super::contributions::Contributions;
use super::draft::CopyDraft;
use super::fate::{Fate, Removal};
use super::own_fates::store_fate;
use super::parts::Parts;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::{HybridTime, Row};
use crate::schema::RecordId;

/// Records a put that has typed into a record, or copied one.
pub(super) fn note_save(draft: &mut CopyDraft<'_>, record: RecordId, key: &[u8], time: HybridTime) {
    draft.set_row(layout::saved_key(record, key), Some(layout::number_value(time.0)));
}

pub(super) fn last_save(draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<Option<HybridTime>> {
    Ok(draft.rows().get(&layout::saved_key(record, key))?.and_then(|row| layout::split_time_value(&row)))
}

/// Must be called before a row of another node is stored.
pub(super) fn undo_earlier_removals(parts: &mut Parts<'_>, row: &Row) -> Result<()> {
    let Row { record, ref key, .. } = *row;
    let Some(theirs) = row.content.contribution().and_then(Fate::of) else { return Ok(()) };
    let saved = last_save(&parts.draft, record, key)?;
    let shown = parts.draft.current(record, key)?.and_then(|write| write.generation);
    let Some((saved, shown)) = saved.zip(shown) else { return Ok(()) };

    let stored = Contributions::load(parts.draft.rows(), record, key)?;
    let counting: BTreeSet<_> = stored.counting(shown).map(|(author, _, it)| (it.generation.time, author)).collect();
    let mut undo = Fate::default();
    for (time, Removal { ended, .. }) in theirs.standing_removals() {
        if time < saved && !stored.fate().removals.contains_key(&time) && !ended.is_disjoint(&counting) {
            undo.removals.insert(time, Removal { ended: ended.clone(), undone_at: time.next(0), plain: None });
            // What this copy has never shown stays removed.
            let rest = Removal { ended: ended - &counting, ..Removal::default() };
            undo.removals.extend((!rest.ended.is_empty()).then_some((time.next(0), rest)));
        }
    }
    store_fate(parts, record, key, undo)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of these rows.
    #[test]
    fn stored_saves_stay_valid() {
        assert_eq!(layout::saved_key(RecordId(2), &[3])[..], [0x22, 0, 0, 0, 2, 3]);
    }
}
