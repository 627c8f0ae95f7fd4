//! Keeps the contributions of a refused write, so that its retry stores the same changes under the same authors.
//!
//! A retry that typed the text again would undo what others have typed since. After a restore, it would also double the text of
//! each author who returns later.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::doubts::doubted_since_ms;
use super::kept_times::KeptTimes;
use super::subscription::{Subscription, store_unsent};
use crate::command::{LossOfChanges, Refusal, Write};
use crate::error::Result;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::{
    Contributions, FATE, Fate, Join, check_size, former_times, store_fate, written_sequence,
};
use crate::eventual::local_copy::own_writers::next_time;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::store_as_own;
use crate::eventual::local_copy::stored::{current_write, damaged, stored_contribution, stored_value};
use crate::eventual::local_copy::tombstones::is_recent;
use crate::eventual::row::{Content, Contribution, Generation, HybridTime, Row, Timestamp, WriterId};
use crate::eventual::scopes::{Refused, WriterSecret};
use crate::eventual::{Basis, layout};
use crate::schema::merge::NewMergedFields;
use crate::schema::{RecordId, codec, merge};
use crate::storage::Rows;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Kept {
    author: WriterId,
    sequence: u64,
    contribution: Contribution,
    /// Only for a writer of this device.
    secret: Option<WriterSecret>,
}

/// Keeps what a record shows now, and the unsent fates, for the refused write with this id. Returns their size.
pub(super) fn keep(parts: &mut Parts<'_>, id: u64, record: RecordId, key: &Bytes) -> Result<usize> {
    let draft = &mut parts.draft;
    let Some(shown) = draft.current(record, key)?.and_then(|write| write.generation) else { return Ok(0) };
    let kept = select(draft, record, key, &Contributions::load(draft.rows(), record, key)?, shown)?;
    let row = codec::encode(&kept).map_err(|_| damaged())?;
    let bytes = row.len();
    draft.set_row(layout::kept_key(id), Some(row.into()));
    Ok(bytes)
}

/// Returns the contributions that count with the generation `shown`, and the unsent fates.
fn select(
    draft: &CopyDraft<'_>,
    record: RecordId,
    key: &Bytes,
    contributions: &Contributions,
    shown: Generation,
) -> Result<Vec<Kept>> {
    let Some(scope) = draft.program().scope_of(record, key) else { return Ok(Vec::new()) };
    let subscription = Subscription::load(draft.rows(), scope)?.unwrap_or_default();

    let mut kept = Vec::new();
    for (author, sequence, contribution) in contributions.counting(shown) {
        kept.push(Kept { author, sequence, contribution: contribution.clone(), secret: None });
    }
    for &secret in subscription.secrets.iter().chain(&subscription.cleared_secrets) {
        let author = secret.writer(scope);
        kept.iter_mut().filter(|it| it.author == author).for_each(|it| it.secret = Some(secret));
        let fate = stored_contribution(draft.rows(), record, key, author)?.filter(|(_, it)| it.generation == FATE);
        kept.extend(fate.map(|(sequence, contribution)| Kept { author, sequence, contribution, secret: Some(secret) }));
    }
    Ok(kept)
}

fn load_kept(rows: &dyn Rows, id: u64) -> Result<Option<Vec<Kept>>> {
    rows.get(&layout::kept_key(id))?.map(|row| codec::decode(&row).map_err(|_| damaged())).transpose()
}

/// Returns whether the key of a refused write to a record with merged fields has got a new record since.
pub(super) fn has_other_record(rows: &dyn Rows, id: u64, record: RecordId, key: &[u8]) -> Result<bool> {
    let shown = current_write(rows, record, key)?.and_then(|write| write.generation);
    let Some((kept, shown)) = load_kept(rows, id)?.zip(shown) else { return Ok(false) };
    if shown_generations(&kept).next().is_none() {
        return Ok(KeptTimes::generation(rows, id)?.is_some_and(|generation| generation.time != shown.time));
    }

    // Concurrent creations can have different generations, too, but their contributions count.
    let verdict = Contributions::load(rows, record, key)?.fate().verdict();
    Ok(shown_generations(&kept).all(|(generation, _)| generation.time != shown.time)
        && shown_generations(&kept).any(|(generation, author)| !verdict.counts(shown, generation, author)))
}

/// Returns whether someone has stored a copy of a lost record with this value. The kept contributions would double its merged fields.
fn is_copied(
    rows: &dyn Rows,
    fields: NewMergedFields,
    kept: &[Kept],
    (record, key): (RecordId, &[u8]),
    value: &[u8],
) -> Result<bool> {
    let Some(stored) = stored_value(rows, record, key)? else { return Ok(false) };
    let contributions = Contributions::load(rows, record, key)?;
    Ok(kept.iter().all(|it| it.secret.is_none() && contributions.sequence_of(it.author).is_none())
        && merge::shown_fields(fields, value) == merge::shown_fields(fields, &stored))
}

/// Returns a refused record with the changes that others have made to its merged fields since.
pub(super) fn with_later_changes(
    rows: &dyn Rows,
    fields: NewMergedFields,
    refused: &Refused,
    shown: &Bytes,
) -> Result<Option<Bytes>> {
    let generation = current_write(rows, refused.record, &refused.key)?.and_then(|write| write.generation);
    let Some((all_kept, generation)) = load_kept(rows, refused.id)?.zip(generation) else { return Ok(None) };
    if is_copied(rows, fields, &all_kept, (refused.record, &refused.key), shown)? {
        return Ok(None);
    }

    let stored = Contributions::load(rows, refused.record, &refused.key)?;
    let mut join = Join::of(&stored, fields, generation);
    for kept in all_kept {
        let is_stored = stored.counting(generation).any(|(author, sequence, _)| {
            author == kept.author && written_sequence(sequence) >= written_sequence(kept.sequence)
        });
        if !is_stored && kept.contribution.generation != FATE {
            join.fields.receive(kept.author.0, &kept.contribution.changes);
        }
    }
    Ok(merge::plain(shown).and_then(|plain| join.fields.value(&plain).ok()))
}

/// The write that completes the retry of a refused one.
pub(in crate::eventual::local_copy) struct Retry {
    pub(in crate::eventual::local_copy) basis: Basis,
    pub(in crate::eventual::local_copy) write: Write,
}

/// Stores the kept contributions of a refused write again, and returns the update of its plain fields. If they can no longer count,
/// returns the insert of a copy.
pub(in crate::eventual::local_copy) fn restore_kept(
    parts: &mut Parts<'_>,
    id: u64,
    write: Write,
) -> Result<Result<Retry, Refusal>> {
    let program = parts.draft.program();
    let record = write.record();
    let value = write.value().map(|_| write.payload());
    let (Some(vtable), Some(key), Some(value)) = (program.catalog().record(record), program.key_of(&write), value)
    else {
        return Ok(Ok(Retry { basis: Basis::Nothing, write }));
    };

    let in_other_record = Ok(Err(Refusal::WouldLose { record, loss: LossOfChanges::RetryInOtherRecord }));
    if has_other_record(parts.draft.rows(), id, record, &key)? {
        return in_other_record;
    }

    let mut is_restored = false;
    if let Some((fields, plain)) = vtable.merged.and_then(|fields| Some((fields, merge::plain(value)?)))
        && let Some(kept) = load_kept(parts.draft.rows(), id)?
        && !is_copied(parts.draft.rows(), fields, &kept, (record, &key), value)?
    {
        is_restored = restore(parts, &kept, (record, key.clone()), plain)?;
    }
    parts.merges.join_changed(&mut parts.draft, parts.writes)?;

    let Some(stored) = stored_value(parts.draft.rows(), record, &key)? else {
        return Ok(Ok(Retry { basis: Basis::Import, write }));
    };
    if let Some(fields) = vtable.merged
        && !is_restored
        && merge::shown_fields(fields, value) != merge::shown_fields(fields, &stored)
    {
        return in_other_record;
    }
    let value = if vtable.merged.is_some() { vtable.with_plain(&stored, vtable.plain(value)) } else { value.clone() };
    Ok(Ok(Retry { basis: Basis::Stored(stored), write: Write::Put { record, value } }))
}

/// Returns whether the contributions count now.
fn restore(parts: &mut Parts<'_>, kept: &[Kept], (record, key): (RecordId, Bytes), plain: Bytes) -> Result<bool> {
    let program = parts.draft.program();
    let current = parts.draft.current(record, &key)?;
    let next_generation = current.as_ref().map(|write| write.next_generation()).unwrap_or_default();
    let time = next_time(&parts.draft, parts.writes, record, current.as_ref());
    let stored = Contributions::load(parts.draft.rows(), record, &key)?;
    let Some(mut fate) = fate_of_return(&parts.draft, &stored, kept, next_generation, time) else { return Ok(false) };

    if let Some(tombstone) = current.as_ref().filter(|write| write.generation.is_none()) {
        fate.join(&rest_of_other_records(&stored, kept, tombstone.timestamp.time));
    }

    // During a doubt, this device may still have a contribution that the members have lost.
    let is_doubted =
        doubted_since_ms(parts.draft.rows(), program.scope_of(record, &key).ok_or_else(damaged)?)?.is_some();
    let is_missing = |it: &Kept| stored.sequence_of(it.author) < Some(it.sequence);
    for lost in kept.iter().filter(|it| it.secret.is_none() && (is_doubted || is_missing(it))) {
        fate.stand_ins.insert(lost.author, (lost.sequence, lost.contribution.clone()));
    }
    if check_size(Some(&codec::encode(&fate).map_err(|_| damaged())?.into())).is_err() {
        return Ok(false);
    }

    for own in kept.iter().filter(|it| is_missing(it)) {
        let Some(secret) = own.secret else { continue };
        let timestamp = Timestamp { time: HybridTime::default(), writer: own.author };
        store_unsent(
            parts,
            &Row::new(record, key.clone(), timestamp, own.sequence, Content::Contribution(own.contribution.clone())),
            secret,
        )?;
    }
    store_fate(parts, record, &key, fate)?;
    parts.merges.forget(record, &key);
    parts.merges.join_later(record, &key);

    if current.as_ref().is_none_or(|write| write.generation.is_none()) {
        let generation = shown_generations(kept).map(|(generation, _)| generation).max().unwrap_or(next_generation);
        let content = Content::PlainFields { generation, value: plain.clone() };
        let field_times = former_times(parts, (record, &key), generation, &plain)?;
        let row = Row::new(record, key, Timestamp { time, ..Timestamp::default() }, 0, content);
        store_as_own(parts, Row { field_times, ..row }, current.as_ref())?;
    }
    Ok(true)
}

/// The key may have had another record since the refusal. Ends the changes to it that had not reached its remover: they would show in
/// the retried record without the text around them.
fn rest_of_other_records(stored: &Contributions, kept: &[Kept], tombstone: HybridTime) -> Fate {
    let newest_kept = shown_generations(kept).map(|(generation, _)| generation.time).max();
    let mut removals = stored.rest_of_removal(tombstone).removals;
    for removal in removals.values_mut() {
        removal.ended.retain(|(time, _)| newest_kept.is_some_and(|newest| *time > newest));
    }
    removals.retain(|_, removal| !removal.ended.is_empty());
    Fate { removals, ..Fate::default() }
}

fn shown_generations(kept: &[Kept]) -> impl Iterator<Item = (Generation, WriterId)> {
    kept.iter().map(|it| (it.contribution.generation, it.author)).filter(|(generation, _)| *generation != FATE)
}

/// Returns the fate with which the kept contributions count. `None` if the members may have dropped or erased some that they build on.
fn fate_of_return(
    draft: &CopyDraft<'_>,
    stored: &Contributions,
    kept: &[Kept],
    shown: Generation,
    now: HybridTime,
) -> Option<Fate> {
    let is_erased = |(generation, author): (Generation, WriterId)| {
        stored.erased().contains_key(&(generation.time, author)) || stored.is_erased(generation, shown)
    };
    if shown_generations(kept).any(is_erased) {
        return None;
    }

    let verdict = stored.fate().verdict();
    let mut fate = Fate::default();
    for (generation, author) in shown_generations(kept).filter(|(it, author)| !verdict.counts(shown, *it, *author)) {
        let ended_at = verdict.ended_at(generation, author).unwrap_or(shown.max(generation).time);
        let is_replaced = stored.generation_of(author).is_some_and(|other| other > generation);
        if !is_recent(draft, ended_at) || is_replaced {
            return None;
        }

        fate.opened.extend([shown.time, generation.time]);
        for (time, removal) in stored.fate().standing_removals() {
            if removal.ended.contains(&(generation.time, author)) && !fate.removals.contains_key(&time) {
                fate.join(&stored.undo(time, removal, now));
            }
        }
    }
    Some(fate)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of these rows.
    #[test]
    fn kept_contributions_stay_valid() {
        assert_eq!(layout::kept_key(3)[..], [0x21, 0, 0, 0, 0, 0, 0, 0, 3]);

        let contribution = Contribution { generation: Generation::default(), changes: vec![42].into() };
        let expected = Kept { author: WriterId(8), sequence: 3, contribution, secret: codec::decode(&[7; 16]).ok() };
        let row = [&[1, 8, 3, 0, 0, 1, 42, 1][..], &[7; 16]].concat();
        assert_eq!(codec::decode::<Vec<Kept>>(&row).expect("a list"), [expected]);
    }
}
