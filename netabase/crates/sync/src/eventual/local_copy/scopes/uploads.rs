//! Checks the writes that a device has uploaded, and stores the accepted ones as writes of this member.
//!
//! ```text
//! rows of one record ─▶ scope, writer, size, value ─▶ time ─▶ join with the stored rows ─▶ rule, limit ─▶ store
//! ```
//! Invariants:
//! - The rows of a record are accepted or refused together, and a refusal changes nothing.
//! - The rule sees every change that is shown. So nothing is stored for later: no contribution that would not count now or that
//!   refers to future changes, and no removal under a key that has no write. Changes that arrive together with a removal are kept
//!   for its restore, if the rule allows both (`removals.rs`).
//! - No number that a device has chosen enters a vector. So it cannot make the members differ, whatever it sends to each.
//! - Accepting the same rows again changes no record, also at another member. The exception is a row without a time.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::pages::scope_vector;
use super::preview::{Accepted, NotStored, Stored, invalid, preview_with_waiting};
use super::removals::{RemovalEffect, check_against_removals, judge_removals, with_member_times};
use super::sizes::{REMOVED_FACTOR, Room};
use crate::error::Result;
use crate::eventual::WriteRefusal;
use crate::eventual::field_times::FieldTimes;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::merged::{
    BLANK, BLANK_SEQUENCE, Fate, Join, PlainWrite, Trashed, check_size, continues_erased, follow_removal, is_fate,
};
use crate::eventual::local_copy::own_writers::next_time;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::precedence::Precedence;
use crate::eventual::local_copy::replication::{check_row_size, read_content, store_as_own, written_row};
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::stored::{contribution_by, stored_contribution, stored_value};
use crate::eventual::local_copy::versions::{complete, is_invisible, refuse_unread, removed_value};
use crate::eventual::local_copy::writes::Writes;
use crate::eventual::row::{Content, CurrentWrite, HybridTime, Row, WriterId};
use crate::eventual::scopes::{AHEAD_MS_MAX, Decided, Decision, ScopeId, Slot, Upload};
use crate::schema::evolution::{self, Writer};
use crate::schema::{Catalog, RecordId, ValueVersion, merge};
use crate::storage::Rows;

/// The size of the values that one request may make the member read and send. The last record may exceed it. A small change to a
/// large record costs as much as that record.
const WORK_BYTES_MAX: usize = 512 << 10;

/// The limits of an upload, in addition to the rights of its user.
pub struct UploadRules {
    pub is_read_only: bool,
    pub record_bytes_max: usize,
    pub scope_bytes_max: Option<u64>,
    /// The newest version of each record type that the member takes now. A later one waits on the device.
    pub accepted_versions: BTreeMap<RecordId, u8>,
    /// The versions of the device that are earlier than those of the member.
    pub older_versions: BTreeMap<RecordId, u8>,
}

/// Decides about the first records of the uploads in one request, as many as the limit for its work allows.
pub(crate) fn decide(parts: &mut Parts<'_>, user: &User, uploads: &[(Upload, UploadRules)]) -> Result<Vec<Decided>> {
    let mut work_bytes = 0;
    uploads.iter().map(|(upload, rules)| decide_upload(parts, user, upload, rules, &mut work_bytes)).collect()
}

fn decide_upload(
    parts: &mut Parts<'_>,
    user: &User,
    upload: &Upload,
    rules: &UploadRules,
    work_bytes: &mut usize,
) -> Result<Decided> {
    let scope = ScopeId::of(&upload.scope);
    let writers: BTreeSet<WriterId> = upload.secrets.iter().map(|secret| secret.writer(scope)).collect();
    let is_behind = !scope_vector(parts.draft.rows(), scope)?.covers_all(&upload.above);
    let now_ms = parts.draft.now_ms();
    let future = HybridTime::of_clock(now_ms.saturating_add(AHEAD_MS_MAX));
    parts.merges.join_changed(&mut parts.draft, parts.writes)?;

    let mut decisions = Vec::new();
    for rows in &upload.records {
        if *work_bytes >= WORK_BYTES_MAX {
            break;
        }
        if let Err(refusal) = check_place(parts.draft.program().catalog(), rows, &upload.scope, &writers) {
            // The stored rows may be those of another scope.
            let slots = vec![Slot::Empty; rows.len()];
            decisions.push(Some(Decision { refusal: Some(refusal), slots, is_removal_void: false }));
            continue;
        }
        // Another member may have stored the record in a version that this one gets only with its upgrade.
        let Row { record, ref key, .. } = rows[0];
        let is_too_new =
            parts.draft.current(record, key)?.is_some_and(|write| parts.draft.program().is_too_new(record, &write));
        let awaits_upgrade =
            |row: &Row| match row.content.contribution().zip(parts.draft.program().merged_fields(record)) {
                Some((contribution, fields)) => !is_fate(row) && merge::has_later_fields(fields, &contribution.changes),
                None => {
                    let written = row.content.value().and_then(|value| ValueVersion::of(value).number());
                    written > rules.accepted_versions.get(&record).copied()
                }
            };
        if rows.iter().any(|row| row.timestamp.time > future || awaits_upgrade(row)) || is_too_new {
            decisions.push(None);
            continue;
        }

        let before = stored_value(parts.draft.rows(), record, key)?;
        *work_bytes += before.as_ref().map_or(0, Bytes::len);
        let removes_nothing = before.is_none() && rows.iter().all(is_only_removal);
        let accepted = accept(parts, user, rows, before, &upload.scope, rules, is_behind);
        let is_removal_void = matches!(accepted, Ok(RemovalEffect::Void));
        let refusal = match accepted {
            Ok(_) => None,
            Err(NotStored::Refused(refusal)) => Some(refusal),
            Err(NotStored::Ahead(_)) => {
                Some(invalid("it builds on changes to the merged fields that the member lacks"))
            }
            Err(NotStored::Failed(error)) => return Err(error),
        };
        parts.merges.join_changed(&mut parts.draft, parts.writes)?;

        // This member may lack the write on which these build.
        if is_behind && (removes_nothing || refusal.is_some() && !rules.is_read_only) {
            if matches!(refusal, Some(WriteRefusal::Removed | WriteRefusal::Invalid { .. })) && !rules.is_read_only {
                parts.writes.scopes_mut().waiting_mut().add(now_ms, user, rows);
            }
            decisions.push(None);
            continue;
        }

        let slots = rows.iter().map(|row| slot(parts.draft.rows(), row)).collect::<Result<Vec<_>>>()?;
        *work_bytes += slots.iter().map(Slot::bytes).sum::<usize>();
        decisions.push(Some(Decision { refusal, slots, is_removal_void }));
    }
    Ok(Decided { decisions, vector: scope_vector(parts.draft.rows(), scope)?, now_ms })
}

/// Fails unless these are writes of the device to one record of the scope, of which none replaces another one.
fn check_place(
    catalog: &Catalog,
    rows: &[Row],
    scope: &[u8],
    writers: &BTreeSet<WriterId>,
) -> Result<(), WriteRefusal> {
    let first = rows.first().ok_or_else(|| invalid("it has no rows"))?;
    let vtable = catalog.record(first.record).ok_or_else(|| invalid("the member does not have its record type"))?;
    if vtable.scope_of(&first.key) != Some(scope) {
        return Err(invalid("its record is not in this scope"));
    }

    let mut slots = BTreeSet::new();
    for row in rows {
        if !writers.contains(&row.timestamp.writer) || row.author.is_some() || row.sequence == 0 {
            return Err(invalid("it has the name of another writer"));
        }
        let slot = matches!(row.content, Content::Contribution(_)).then_some(row.timestamp.writer);
        if (row.record, &row.key) != (first.record, &first.key) || !slots.insert(slot) {
            return Err(invalid("its rows do not belong together"));
        }
    }
    Ok(())
}

/// Stores the rows of one record, which has the value `before`, unless they are refused.
fn accept(
    parts: &mut Parts<'_>,
    user: &User,
    rows: &[Row],
    before: Option<Bytes>,
    scope: &[u8],
    rules: &UploadRules,
    is_behind: bool,
) -> Result<RemovalEffect, NotStored> {
    let Row { record, ref key, .. } = rows[0];
    let program = parts.draft.program();
    for row in rows {
        check_content(&parts.draft, row, rules.record_bytes_max)?;
    }
    let stored = parts.draft.current(record, key)?;
    if let Some(refusal) = refuse_unread(&parts.draft, parts.writes.scopes().role(), record, key, stored.as_ref())? {
        return Err(invalid(refusal.into_error(program.catalog())).into());
    }
    let is_merged = program.merged_fields(record).is_some();
    if is_merged && rows.iter().any(|row| row.content == Content::Removal) {
        // It is a removal of 0.1.x, which does not state what it has seen.
        return if before.is_some() { Err(WriteRefusal::Changed.into()) } else { Ok(RemovalEffect::AsSent) };
    }
    if continues_erased(&parts.draft, rows)? {
        return Err(WriteRefusal::Removed.into());
    }

    let older_version = writer_version(rows, rules.older_versions.get(&record).copied(), stored.as_ref());
    let sent = sent_write(&parts.draft, parts.writes, rows, stored.as_ref())?;
    let sent_plain = sent.as_ref().and_then(PlainWrite::of_row);
    let rows = &with_member_times(rows, sent.as_ref(), parts.draft.now_ms())?;
    let write = match (sent, &stored) {
        (Some(sent), Some(stored)) => winning_write(&parts.draft, parts.writes, sent, rows, stored, older_version)?,
        (sent, _) => sent,
    };
    let mut accepted = Accepted { write, contributions: new_contributions(&parts.draft, rows)?, hidden: Vec::new() };

    let current = Stored { record, key, write: stored.as_ref(), value: before.as_ref(), is_behind };
    let mut effect = RemovalEffect::AsSent;
    if is_merged {
        effect = judge_removals(parts, user, &mut accepted, sent_plain.as_ref(), &current)?;
    }
    if accepted.rows().next().is_none() {
        return Ok(effect);
    }
    if rules.is_read_only {
        return Err(WriteRefusal::ReadOnly.into());
    }

    if let Some((row, version)) = accepted.write.as_mut().zip(older_version) {
        keep_unseen_fields(&parts.draft, row, rows, version)?;
    }

    let (after, others) = preview_with_waiting(parts, &mut accepted, &current)?;
    let allows = |user: &User| {
        user.may_write_key(record, key)
            && user.may_change(&parts.draft, (record, key), before.as_ref(), after.value.as_deref())
    };
    let is_allowed = || allows(user) && others.iter().all(allows);
    if before.is_none() && after.value.is_none() {
        // A further removal may have seen more than the stored one. The rule has already seen a record for the trash.
        let is_for_trash = is_merged && accepted.write.is_some();
        if !is_for_trash && (stored.is_none() || !is_allowed()) {
            return Ok(effect);
        }
    } else if !is_allowed() {
        return Err(WriteRefusal::NotAllowed.into());
    }
    if let Some((vtable, value)) = program.catalog().record(record).zip(after.value.as_ref())
        && (accepted.write.is_some() || vtable.newly_failed_check(before.as_ref(), value).is_some())
    {
        vtable.check_value(value).map_err(invalid)?;
    }

    let undoes_removal = accepted.hidden.iter().filter_map(Fate::of_row).any(|fate| !fate.withdrawn.is_empty());
    let has_return = undoes_removal || sent_plain.is_some_and(|sent| sent.times().returned_at().is_some());
    let is_restore = is_merged && before.is_none() && has_return;
    // The contributions and their join.
    let restored_bytes = after.value.as_ref().filter(|_| is_restore).map_or(0, |value| 2 * value.len() as u64);
    if let Some(bytes_max) = rules.scope_bytes_max.filter(|_| after.value.is_some() || !accepted.hidden.is_empty()) {
        let added_bytes = restored_bytes + accepted.rows().map(|row| row.bytes() as u64).sum::<u64>();
        match parts.writes.scopes_mut().sizes_mut().room(&parts.draft, scope, added_bytes, bytes_max)? {
            Room::Enough => {}
            // A full scope takes removals, but keeps nothing more for their restore.
            _ if after.value.is_none() => {
                accepted.write = None;
                accepted.hidden.retain(|row| before.is_some() && is_fate(row));
            }
            Room::Full => return Err(WriteRefusal::ScopeFull { bytes_max }.into()),
            Room::FullOfRemoved => {
                let reason = format!(
                    "the records that were removed from the scope take more than {REMOVED_FACTOR} times its limit: wait until \
                     the nodes drop them after 30 days, or raise `ScopeLimits::scope_bytes_max`"
                );
                return Err(invalid(reason).into());
            }
        }
    }

    let is_moved_to_trash = is_merged && before.is_some() && after.value.is_none();
    store(parts, accepted, after.join, &current)?;
    parts.writes.scopes_mut().sizes_mut().note_restored(scope, restored_bytes);
    if is_moved_to_trash {
        follow_removal(parts, record, key)?;
    }
    Ok(effect)
}

/// `join` has the accepted contributions.
fn store(parts: &mut Parts<'_>, accepted: Accepted, join: Option<Join>, stored: &Stored<'_>) -> Result<(), NotStored> {
    let Stored { record, key, .. } = *stored;
    let Accepted { write, contributions, hidden } = accepted;
    if let Some(row) = &write {
        check_row_size(parts.draft.program(), row).map_err(invalid)?;
    }

    // The plain fields come last, like those of this member itself.
    if parts.draft.program().merged_fields(record).is_some() {
        parts.merges.forget(record, key);
        parts.merges.join_later(record, key);
    }
    for row in hidden.into_iter().chain(contributions) {
        parts.own.relay(&mut parts.draft, parts.writes, row)?;
    }
    if let Some(row) = write {
        store_as_own(parts, row, stored.write)?;
    }
    if let Some(join) = join {
        parts.merges.put_join(record, key, join);
    }
    Ok(())
}

/// Returns whether a row is a tombstone, or a fate with nothing but removals.
pub(crate) fn is_only_removal(row: &Row) -> bool {
    row.content == Content::Removal || Fate::of_row(row).is_some_and(|fate| fate.is_only_removal())
}

/// Returns the version of the program that has made the write in these rows, if it lacks fields. `app_version` is that of the app now.
fn writer_version(rows: &[Row], app_version: Option<u8>, stored: Option<&CurrentWrite>) -> Option<u8> {
    let app_version = app_version?;
    let sent_version = rows.iter().find_map(|row| ValueVersion::of(row.content.value()?).number())?;
    let stored_version = stored.and_then(|stored| ValueVersion::of(stored.original.as_ref()?).number());
    // Without an `original`, the record has the version of this member, which is later than that of the app.
    let is_readable = stored_version.is_some_and(|stored| stored <= app_version);
    match sent_version.cmp(&app_version) {
        // After a loss, an old app may repeat the write of a newer program, which has all fields.
        Ordering::Greater => None,
        // An updated app completes the unsent writes of its predecessor, but only from a record that it can read.
        Ordering::Less if !is_readable => Some(sent_version),
        Ordering::Less | Ordering::Equal => Some(app_version),
    }
}

/// Adds the fields of the stored or restored record that the app on the device lacks.
fn keep_unseen_fields(draft: &CopyDraft<'_>, row: &mut Row, uploaded: &[Row], version: u8) -> Result<(), NotStored> {
    let generation = row.content.generation();
    let stored = draft.current(row.record, &row.key)?.and_then(|write| write.generation);
    if generation.map(|it| it.time) != stored.map(|it| it.time) {
        return Ok(());
    }

    let trashed = Trashed::load(draft, row.record, &row.key)?;
    let trashed = trashed.filter(|trashed| generation.is_some_and(|generation| trashed.is_of(generation)));
    let removed = match (trashed, uploaded) {
        (Some(trashed), _) => Some(trashed.value),
        (None, [sent]) => removed_value(draft, sent)?,
        (None, _) => None,
    };

    let (Content::Record(plain) | Content::PlainFields { value: plain, .. }) = &mut row.content else { return Ok(()) };
    let program = draft.program();
    let Some((vtable, value)) = program.catalog().record(row.record).zip(program.with_merged_fields(row.record, plain))
    else {
        return Ok(());
    };

    let writer = Writer::OlderCopy(version);
    let completed = match removed {
        Some(last) => {
            evolution::complete(vtable, &value, &last, writer, program.record_bytes_max()).map_err(invalid)?
        }
        None => complete(draft, writer, row.record, &row.key, &value)?.map_err(invalid)?,
    };
    *plain = completed.slice_ref(vtable.plain(&completed));
    Ok(())
}

/// Fails if a row is too large, or if this program would not show its value as a record with its key.
fn check_content(draft: &CopyDraft<'_>, row: &Row, bytes_max: usize) -> Result<(), NotStored> {
    let bytes = row.content.value().map_or(0, Bytes::len).max(row.key.len());
    if bytes > bytes_max {
        return Err(invalid(format!("it takes {bytes} bytes, and {bytes_max} are allowed")).into());
    }

    let program = draft.program();
    let is_merged = program.merged_fields(row.record).is_some();
    let plain = match &row.content {
        Content::Removal => return Ok(()),
        Content::Contribution(contribution) if contribution.generation == BLANK || row.sequence >= BLANK_SEQUENCE => {
            return Err(invalid("only a node can erase merged fields").into());
        }
        Content::Contribution(contribution) if is_merged => {
            return Ok(check_size(Some(&contribution.changes)).map_err(invalid)?);
        }
        Content::PlainFields { value, .. } if is_merged => value,
        Content::Record(value) if !is_merged => value,
        _ => return Err(invalid("its record type has other merged fields on the member").into()),
    };
    if program.needs_other_program(row.record, Some(plain)) {
        return Err(invalid("the member does not read this version of the record: update the nodes first").into());
    }

    let value = program.with_merged_fields(row.record, plain);
    let effect = Effect::of_value(draft, draft.rows(), row.record, &row.key, &row.content, value.clone())?;
    match value.zip(program.catalog().record(row.record)).filter(|_| effect.shows_record()) {
        Some((value, vtable)) => Ok(vtable.check_computed_keys(&value).map_err(invalid)?),
        None => Err(invalid("its value is not a record with its key, or a `From` or an index fails for it").into()),
    }
}

/// Returns the contributions that this member lacks.
fn new_contributions(draft: &CopyDraft<'_>, rows: &[Row]) -> Result<Vec<Row>> {
    let mut contributions = Vec::new();
    for row in rows.iter().filter(|row| matches!(row.content, Content::Contribution(_))) {
        let known = stored_contribution(draft.rows(), row.record, &row.key, row.timestamp.writer)?;
        if known.is_none_or(|(sequence, _)| sequence < row.sequence) {
            contributions.push(row.clone());
        }
    }
    Ok(contributions)
}

/// Returns the row that is no contribution, with the times that this member gives it. `None` if the member has it already.
fn sent_write(
    draft: &CopyDraft<'_>,
    writes: &Writes,
    rows: &[Row],
    stored: Option<&CurrentWrite>,
) -> Result<Option<Row>> {
    let Some(mut row) = rows.iter().find(|row| row.content.contribution().is_none()).cloned() else { return Ok(None) };
    if row.timestamp.time == HybridTime::default() || writes.may_be_removed(draft, &row)? {
        let content = stored.map(|stored| read_content(draft.rows(), row.record, &row.key, stored)).transpose()?;
        let is_restore = row.field_times.as_ref().is_some_and(|times| times.returned_at() == Some(times.last()));
        // The answer to an earlier upload may have been lost.
        if content.as_ref() == Some(&row.content) && !is_restore {
            return Ok(None);
        }
        row.timestamp.time = next_time(draft, writes, row.record, stored);
    }

    // At the same time, the stored write wins.
    row.timestamp.writer = WriterId(0);
    row.field_times = accepted_times(draft, &row);
    Ok(Some(row))
}

/// Returns the write that replaces the stored one: this row at its time, or their combination. `None` if that one stays.
fn winning_write(
    draft: &CopyDraft<'_>,
    writes: &Writes,
    mut row: Row,
    uploaded: &[Row],
    stored: &CurrentWrite,
    older_version: Option<u8>,
) -> Result<Option<Row>, NotStored> {
    let program = draft.program();
    let precedence = Precedence::of(draft, writes, &row, stored, uploaded)?;
    if program.merged_fields(row.record).is_none() {
        check_against_removals(draft, &row, stored, &precedence)?;
    }
    if precedence == Precedence::Stored {
        return Ok(None);
    }

    // The combination may get a variant that the app lacks, and can then no longer be completed.
    if let Some(version) = older_version
        && program.separate_fields(row.record).is_some()
        && is_invisible(draft, row.record, &row.key, version)?
    {
        keep_unseen_fields(draft, &mut row, uploaded, version)?;
    }
    let is_later = row.timestamp.time > stored.timestamp.time;
    Ok(precedence.joint_write(draft, writes, &row, stored)?.or(is_later.then_some(row)))
}

/// Returns the field times of an uploaded write, without the entries that its record type has no use for.
fn accepted_times(draft: &CopyDraft<'_>, row: &Row) -> Option<FieldTimes> {
    let times = row.field_times.as_ref()?;
    let names = draft.program().separate_fields(row.record).map_or(&[][..], |fields| fields.names);
    if row.content == Content::Removal {
        let seen = times.seen_by_removal(names).within(names, row.timestamp.time);
        return times.is_of_removal().then(|| FieldTimes::of_removal(&seen).with_ending(times.ending().clone()));
    }
    (!draft.program().is_written_whole(row.record)).then(|| times.within(names, row.timestamp.time))
}

/// Returns what this member has in the place of an uploaded row.
fn slot(rows: &dyn Rows, sent: &Row) -> Result<Slot> {
    let stored = match sent.content {
        Content::Contribution(_) => contribution_by(rows, sent.record, &sent.key, sent.timestamp.writer)?,
        _ => written_row(rows, sent.record, &sent.key)?,
    };
    Ok(match stored {
        Some(stored) if stored == sent.accepted_as(stored.position()) => Slot::Sent(stored.position()),
        Some(stored) => Slot::Other(stored),
        None => Slot::Empty,
    })
}
