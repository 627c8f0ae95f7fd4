//! Stores the fates of this copy (`fate.rs`).

use bytes::Bytes;

use super::authors::{next_author, store_contribution};
use super::fate::{FATE, Fate, Removal};
use super::merges::CONTRIBUTION_BYTES_MAX;
use super::verdict::Verdict;
use crate::error::Result;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::stored_contribution;
use crate::eventual::row::{Contribution, WriterId};
use crate::schema::RecordId;

/// A larger fate is left as it is, and the next decision begins another one. So a removal never rewrites much.
pub(crate) const FATE_BYTES_MAX: usize = 4 << 10;
/// Without a limit, the fate of a key that is created again every second would grow forever.
const REMOVALS_MAX: usize = 16;

/// Adds decisions to the fate that this start has written for a record. The caller must update the stored record.
pub(crate) fn store_fate(parts: &mut Parts<'_>, record: RecordId, key: &Bytes, fate: Fate) -> Result<()> {
    store(parts, record, key, fate, &Verdict::default())
}

/// Does the same, but not in the row of this author, which a blank replaces next.
pub(crate) fn store_fate_apart_from(
    parts: &mut Parts<'_>,
    record: RecordId,
    key: &Bytes,
    fate: Fate,
    author: WriterId,
) -> Result<()> {
    store(parts, record, key, fate, &Verdict::without(author))
}

/// Returns whether other nodes take these decisions together with the earlier ones in the same row.
pub(crate) fn fits_into_fate(fate: &Fate) -> bool {
    fate.encode().is_ok_and(|encoded| encoded.len() + FATE_BYTES_MAX <= CONTRIBUTION_BYTES_MAX)
}

fn store(parts: &mut Parts<'_>, record: RecordId, key: &Bytes, mut fate: Fate, verdict: &Verdict) -> Result<()> {
    if fate == Fate::default() {
        return Ok(());
    }

    let author = next_author(parts, record, key, FATE, verdict)?;
    let rows = parts.draft.rows();
    if let Some(mut earlier) = stored_contribution(rows, record, key, author.0)?.and_then(|(_, it)| Fate::of(&it)) {
        // A later removal of the same record has seen at least as much.
        let is_repeated = |old: &Removal| fate.removals.iter().any(|new| old.generations.is_subset(&new.generations));
        earlier.removals.retain(|old| !is_repeated(old));
        while earlier.removals.len() >= REMOVALS_MAX {
            earlier.removals.pop_first();
        }
        fate.join(&earlier);
    }

    let changes = fate.encode()?;
    parts.merges.forget(record, key);
    store_contribution(parts, record, key, author, Contribution { generation: FATE, changes }, Effect::default())
}
