//! Keeps the contributions of a refused write, so that its retry stores the same changes under the same authors.
//!
//! A retry that typed the text again would undo what others have typed since. After a restore, it would also double the text of
//! each author who returns later.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::doubts::doubted_since_ms;
use super::kept_times::KeptTimes;
use super::subscription::{Subscription, store_unsent};
use crate::command::{LossOfChanges, Refusal, Write};
use crate::error::Result;
use crate::eventual::local_copy::merged::{
    Contributions, FATE, Fate, Join, Trashed, check_size, store_fate, written_sequence,
};
use crate::eventual::local_copy::own_writers::next_time;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::store_as_own;
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::{current_write, damaged, stored_value};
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

/// Keeps what a record shows now on a device, for the refused write with this id. Returns its size.
pub(super) fn keep(parts: &mut Parts<'_>, id: u64, record: RecordId, key: &Bytes) -> Result<usize> {
    let draft = &mut parts.draft;
    let scope = draft.program().scope_of(record, key).filter(|_| parts.writes.scopes().role() == CopyRole::Device);
    let shown = draft.current(record, key)?.and_then(|write| write.generation);
    let Some((scope, shown)) = scope.zip(shown) else { return Ok(0) };

    let subscription = Subscription::load(draft.rows(), scope)?.unwrap_or_default();
    let mut kept = Vec::new();
    for (author, sequence, contribution) in Contributions::load(draft.rows(), record, key)?.counting(shown) {
        let mut secrets = subscription.secrets.iter().chain(&subscription.cleared_secrets).copied();
        let secret = secrets.find(|secret| secret.writer(scope) == author);
        kept.push(Kept { author, sequence, contribution: contribution.clone(), secret });
    }

    let row = codec::encode(&kept).map_err(|_| damaged())?;
    let bytes = row.len();
    draft.set_row(layout::kept_key(id), Some(row.into()));
    Ok(bytes)
}

fn load_kept(rows: &dyn Rows, id: u64) -> Result<Option<Vec<Kept>>> {
    let Some(row) = rows.get(&layout::kept_key(id))? else { return Ok(None) };
    let mut kept: Vec<Kept> = codec::decode(&row).map_err(|_| damaged())?;
    // 0.1.x has also kept the unsent fates.
    kept.retain(|it| it.contribution.generation != FATE);
    Ok(Some(kept))
}

/// Returns the generations of the record that a refused write has changed.
fn generations_of(rows: &dyn Rows, id: u64) -> Result<BTreeSet<Generation>> {
    let of_contributions = load_kept(rows, id)?.into_iter().flatten().map(|it| it.contribution.generation);
    Ok(of_contributions.chain(KeptTimes::generation(rows, id)?).collect())
}

/// Returns whether the key of a refused write has got a new record since.
pub(super) fn has_other_record(rows: &dyn Rows, id: u64, record: RecordId, key: &[u8]) -> Result<bool> {
    let Some(current) = stored_value(rows, record, key)?.and(current_write(rows, record, key)?) else {
        return Ok(false);
    };
    let Some(shown) = current.generation else { return KeptTimes::is_replaced(rows, id, &current) };

    let verdict = Contributions::load(rows, record, key)?.verdict();
    Ok(generations_of(rows, id)?.into_iter().any(|generation| !verdict.counts(shown, generation, WriterId::default())))
}

/// Restores the record that a refused write has changed, if that is in the trash.
pub(in crate::eventual::local_copy) fn restore_record_of(parts: &mut Parts<'_>, refused: &Refused) -> Result<()> {
    let Refused { id, record, ref key, .. } = *refused;
    parts.merges.join_changed(&mut parts.draft, parts.writes)?;
    let trashed = Trashed::load(&parts.draft, record, key)?.filter(|_| refused.value.is_some());
    let generations = generations_of(parts.draft.rows(), id)?;
    match trashed.filter(|trashed| generations.iter().any(|generation| trashed.is_of(*generation))) {
        Some(trashed) => trashed.restore(parts, &User::default(), record, key).map(drop),
        None => Ok(()),
    }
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
        if !is_stored {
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
    let (Some(vtable), Some(key)) = (program.catalog().record(record), program.key_of(&write)) else {
        return Ok(Ok(Retry { basis: Basis::Nothing, write }));
    };

    let in_other_record = Ok(Err(Refusal::WouldLose { record, loss: LossOfChanges::RetryInOtherRecord }));
    if has_other_record(parts.draft.rows(), id, record, &key)? {
        return in_other_record;
    }
    let Some(value) = write.value().map(|_| write.payload()) else {
        return Ok(Ok(Retry { basis: Basis::Nothing, write }));
    };

    let mut is_restored = false;
    if let Some((fields, plain)) = vtable.merged.and_then(|fields| Some((fields, merge::plain(value)?)))
        && let Some(kept) = load_kept(parts.draft.rows(), id)?
        && !is_copied(parts.draft.rows(), fields, &kept, (record, &key), value)?
    {
        is_restored = restore(parts, id, &kept, (record, key.clone()), plain)?;
    }
    parts.merges.join_changed(&mut parts.draft, parts.writes)?;

    let Some(stored) = stored_value(parts.draft.rows(), record, &key)? else {
        return Ok(Ok(Retry { basis: Basis::Copy, write }));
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
fn restore(
    parts: &mut Parts<'_>,
    id: u64,
    kept: &[Kept],
    (record, key): (RecordId, Bytes),
    plain: Bytes,
) -> Result<bool> {
    let program = parts.draft.program();
    let rows = parts.draft.rows();
    let current = parts.draft.current(record, &key)?;
    let stored = Contributions::load(rows, record, &key)?;
    let is_removed = match &current {
        Some(_) => stored_value(rows, record, &key)?.is_none(),
        None => !stored.fate().removals.is_empty(),
    };
    let is_erased = kept.iter().any(|it| stored.is_erased(it.contribution.generation, it.author));
    let generations = generations_of(rows, id)?;
    let Some(generation) = KeptTimes::generation(rows, id)?.or(generations.last().copied()) else {
        return Ok(current.is_some() && !is_removed);
    };
    if is_removed || is_erased {
        return Ok(false);
    }

    let mut fate = Fate::default();
    let epochs = BTreeSet::from_iter(generations.iter().map(|generation| generation.time));
    if current.is_none() && epochs.len() > 1 {
        fate.opened = epochs;
    }

    // During a doubt, this device may still have a contribution that the members have lost.
    let is_doubted =
        doubted_since_ms(parts.draft.rows(), program.scope_of(record, &key).ok_or_else(damaged)?)?.is_some();
    let is_missing = |it: &Kept| stored.sequence_of(it.author) < Some(it.sequence);
    for lost in kept.iter().filter(|it| it.secret.is_none() && (is_doubted || is_missing(it))) {
        fate.stand_ins.insert(lost.author, (lost.sequence, lost.contribution.clone()));
    }
    if check_size(Some(&fate.encode()?)).is_err() {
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

    if current.is_none() {
        let timestamp = Timestamp { time: next_time(&parts.draft, parts.writes, record, None), ..Timestamp::default() };
        store_as_own(
            parts,
            Row::new(record, key, timestamp, 0, Content::PlainFields { generation, value: plain }),
            None,
        )?;
    }
    Ok(true)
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
