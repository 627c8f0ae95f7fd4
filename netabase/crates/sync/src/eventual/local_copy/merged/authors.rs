//! Chooses the author of a contribution of this copy.
//!
//! An author has one contribution to a record. Other copies may still show the one to a removed record, and hand that to their app. So a
//! copy that changes a new record under the same key becomes another author. Its fate has an author of its own, too.

use bytes::Bytes;

use super::fate::FATE;
use super::own_fates::FATE_BYTES_MAX;
use super::verdict::Verdict;
use crate::error::Result;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::{damaged, stored_contribution};
use crate::eventual::row::{Content, Contribution, Generation, HybridTime, Row, WritePosition, WriterId};
use crate::schema::RecordId;

/// How many removed contributions to a record one start of a node keeps. Without a limit, a record that is created again every
/// second would make each of its writes slower.
const REMOVED_MAX: usize = 16;

/// Returns the author and the sequence of the next contribution of this copy to a generation.
pub(crate) fn next_author(
    parts: &mut Parts<'_>,
    record: RecordId,
    key: &Bytes,
    generation: Generation,
    verdict: &Verdict,
) -> Result<WritePosition> {
    let Parts { draft, writes, own, .. } = parts;
    let (mut author, sequence) = own.next_position(draft, writes, record, key)?;

    let mut removed = Vec::new();
    loop {
        let is_usable = verdict.ended_at(generation, author).is_none() && verdict.stand_in(author) < sequence;
        let is_full = |it: &Contribution| generation == FATE && it.changes.len() > FATE_BYTES_MAX;
        match stored_contribution(draft.rows(), record, key, author)?.map(|(_, stored)| stored) {
            // A standing removal has ended this author, so the loop tries the next one.
            _ if !is_usable => {}
            None => break,
            Some(stored) if stored.generation == generation && !is_full(&stored) => return Ok((author, sequence)),
            Some(stored) if generation != FATE && stored.generation.time < generation.time => {
                if !verdict.counts(generation, stored.generation, author) {
                    removed.push((stored.generation.time, author));
                }
            }
            Some(_) => {}
        }

        // A member takes only the writers of a device as its authors. They are in no vector, so a new one costs nothing.
        if writes.scopes().role() == CopyRole::Device {
            own.retire(draft.program().scope_of(record, key).ok_or_else(damaged)?);
            return own.next_position(draft, writes, record, key);
        }
        author = WriterId(author.0.wrapping_add(1));
    }

    let oldest = removed.iter().min().filter(|_| removed.len() >= REMOVED_MAX);
    Ok((oldest.map_or(author, |(_, oldest)| *oldest), sequence))
}

/// Stores the contribution of the author that [`next_author`] has just returned.
pub(crate) fn store_contribution(
    parts: &mut Parts<'_>,
    record: RecordId,
    key: &Bytes,
    author: WritePosition,
    contribution: Contribution,
    effect: Effect,
) -> Result<()> {
    let Parts { draft, writes, own, .. } = parts;
    let row =
        own.next_row(draft, writes, record, key.clone(), HybridTime::default(), Content::Contribution(contribution))?;
    let author = Some(author).filter(|author| *author != row.position());
    own.store(draft, writes, Row { author, ..row }, effect)
}
