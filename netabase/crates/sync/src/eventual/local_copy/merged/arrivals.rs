//! Finds the removals in the rows of another node that will end a part of a record which this copy shows.
//!
//! A page has its rows in the order of their writers. So only all of them together say whether a key has a new record.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::beginning::base_author;
use super::contributions::Contributions;
use super::fate::{Source, is_fate};
use crate::error::Result;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::row::{CurrentWrite, Generation, HybridTime, Row};
use crate::schema::RecordId;

pub(crate) struct ArrivingRemoval {
    pub(crate) record: RecordId,
    pub(crate) key: Bytes,
    pub(crate) time: HybridTime,
    pub(crate) ended: BTreeSet<Source>,
    /// The contributions that count on this copy so far.
    pub(crate) shown: BTreeSet<Source>,
    /// If so, the removed record may be another copy of the same template.
    pub(crate) shares_only_bases: bool,
    pub(crate) aftermath: Aftermath,
}

/// What the key has once all rows are stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Aftermath {
    NoRecord,
    /// A write to the plain fields of the removed record is the last one.
    Remains,
    NewRecord,
}

/// Must be called before the rows are stored.
pub(crate) fn arriving_removals(parts: &Parts<'_>, rows: &[Row]) -> Result<Vec<ArrivingRemoval>> {
    let fates = rows.iter().filter(|row| is_fate(row) && !parts.writes.covers(row));
    let mut by_key = BTreeMap::from_iter(fates.map(|row| ((row.record, &row.key), Vec::new())));
    for row in rows {
        if let Some(of_key) = by_key.get_mut(&(row.record, &row.key)) {
            of_key.push(row.clone());
        }
    }

    let mut removals = Vec::new();
    for ((record, key), rows) in by_key {
        removals.extend(removals_of_key(parts, record, key, &rows)?);
    }
    Ok(removals)
}

fn removals_of_key(parts: &Parts<'_>, record: RecordId, key: &Bytes, rows: &[Row]) -> Result<Vec<ArrivingRemoval>> {
    let Some(current) = parts.draft.current(record, key)? else { return Ok(Vec::new()) };
    let Some(generation) = current.generation else { return Ok(Vec::new()) };
    let before = Contributions::load(parts.draft.rows(), record, key)?;
    let after = Contributions::load_with(parts.draft.rows(), record, key, rows)?;

    let mut shown = BTreeSet::new();
    let mut bases = BTreeSet::new();
    for (author, sequence, contribution) in before.counting(generation) {
        let source = (contribution.generation.time, author);
        shown.insert(source);
        if sequence == 1 && base_author(parts.draft.program(), record, key, contribution).1 == author {
            bases.insert(source);
        }
    }

    let newest = next_generation(parts.writes.scopes().role(), &current, rows)
        .map(|next| after.counting(next).map(|(_, _, it)| it.generation.time).fold(next.time, Ord::max));
    let newest_shown = shown.iter().map(|(time, _)| *time).fold(generation.time, Ord::max);
    let aftermath = match newest {
        None => Aftermath::NoRecord,
        Some(newest) if newest > newest_shown => Aftermath::NewRecord,
        Some(_) => Aftermath::Remains,
    };

    let mut removals = Vec::new();
    for (time, removal) in after.fate().standing_removals() {
        if !before.fate().removals.contains_key(&time) && !removal.ended.is_disjoint(&shown) {
            removals.push(ArrivingRemoval {
                record,
                key: key.clone(),
                time,
                ended: removal.ended.clone(),
                shown: shown.clone(),
                shares_only_bases: removal.ended.intersection(&shown).all(|source| bases.contains(source)),
                aftermath,
            });
        }
    }
    Ok(removals)
}

/// Returns the generation of the write that wins. `None` for a tombstone.
fn next_generation(role: CopyRole, current: &CurrentWrite, rows: &[Row]) -> Option<Generation> {
    // At the same time, a member keeps its write and drops that of a device.
    let wins = |row: &&Row| {
        row.timestamp > current.timestamp || (role == CopyRole::Device && row.timestamp.time == current.timestamp.time)
    };
    let writes = rows.iter().filter(|row| row.content.contribution().is_none());
    writes.filter(wins).max_by_key(|row| row.timestamp).map_or(current.generation, |row| row.content.generation())
}
