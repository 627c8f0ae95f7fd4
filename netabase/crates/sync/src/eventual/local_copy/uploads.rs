//! Checks the writes that a device has uploaded, and stores the accepted ones as writes of this member.
//!
//! ```text
//! rows of one record ─▶ scope, writer, size, value ─▶ time ─▶ join with the stored rows ─▶ rule, limit ─▶ store
//! ```
//! Invariants:
//! - The rows of a record are accepted or refused together, and a refusal changes nothing.
//! - The rule sees every change that is stored. So nothing is stored for later: no contribution that would not count now or
//!   that refers to future changes, and no removal of a record that is absent.
//! - No number that a device has chosen enters a vector. So it cannot make the members differ, whatever it sends to each.
//! - Accepting the same rows again changes no record, also at another member. The exception is a row without a time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Batch;
use super::join::Join;
use super::merged::{check_growth, check_size};
use super::pages::{read_content, written_row};
use super::scope_pages::scope_vector;
use super::stored::{contribution_by, stored_contribution, stored_value};
use crate::command::truncate_reason;
use crate::error::Result;
use crate::eventual::WriteRefusal;
use crate::eventual::row::{Content, CurrentWrite, HybridTime, Row, Timestamp, WriterId};
use crate::eventual::scopes::{AHEAD_MS_MAX, Decided, Decision, ScopeId, Slot, Upload};
use crate::schema::RecordId;

/// The size of the values that one upload may make the member read and send. The last record may exceed it. A small change to a
/// large record costs as much as that record.
const WORK_BYTES_MAX: usize = 512 << 10;

/// The limits of an upload, in addition to the rights of its user.
pub struct UploadRules {
    pub is_read_only: bool,
    pub record_bytes_max: usize,
    pub scope_bytes_max: Option<u64>,
}

/// The rows that would change a record.
struct Accepted {
    /// Replaces the current write.
    write: Option<Row>,
    contributions: Vec<Row>,
}

type Checked<T> = Result<Result<T, WriteRefusal>>;

impl Batch<'_> {
    /// Decides about the first records of an upload, as many as the limit for its work allows.
    pub(in crate::eventual) fn decide(&mut self, upload: &Upload, rules: &UploadRules) -> Result<Decided> {
        let scope = ScopeId::of(&upload.scope);
        let writers: BTreeSet<WriterId> = upload.secrets.iter().map(|secret| secret.writer(scope)).collect();
        let is_behind = !scope_vector(&self.draft, scope)?.covers_all(&upload.above);
        let future = HybridTime::of_clock(self.now_ms.saturating_add(AHEAD_MS_MAX));
        let (mut decisions, mut work_bytes) = (Vec::new(), 0);
        self.join_changed()?;
        for rows in &upload.records {
            if work_bytes >= WORK_BYTES_MAX {
                break;
            }
            if let Err(reason) = self.check_place(rows, &upload.scope, &writers) {
                // The stored rows may be those of another scope.
                decisions.push(Some(Decision { refusal: Some(invalid(reason)), slots: vec![Slot::Empty; rows.len()] }));
                continue;
            }
            if rows.iter().any(|row| row.timestamp.time > future) {
                decisions.push(None);
                continue;
            }
            let before = stored_value(&self.draft, rows[0].record, &rows[0].key)?;
            work_bytes += before.as_ref().map_or(0, Bytes::len);
            let removes_nothing = before.is_none() && rows.iter().any(|row| row.content == Content::Removal);
            let refusal = self.accept(rows, before, &upload.scope, rules)?.err();
            self.join_changed()?;
            // This member may lack the write on which these build.
            if is_behind && (removes_nothing || refusal.is_some() && !rules.is_read_only) {
                decisions.push(None);
                continue;
            }
            let slots = rows.iter().map(|row| self.slot(row)).collect::<Result<Vec<_>>>()?;
            work_bytes += slots.iter().map(Slot::bytes).sum::<usize>();
            decisions.push(Some(Decision { refusal, slots }));
        }
        Ok(Decided { decisions, vector: scope_vector(&self.draft, scope)?, now_ms: self.now_ms })
    }

    /// Fails unless these are writes of the device to one record of the scope, of which none replaces another one.
    fn check_place(&self, rows: &[Row], scope: &[u8], writers: &BTreeSet<WriterId>) -> Result<(), String> {
        let first = rows.first().ok_or("it has no rows")?;
        let vtable = self.catalog.record(first.record).ok_or("the member does not have its record type")?;
        if vtable.scope_of(&first.key) != Some(scope) {
            return Err("its record is not in this scope".to_owned());
        }
        let mut slots = BTreeSet::new();
        for row in rows {
            if !writers.contains(&row.timestamp.writer) || row.author.is_some() || row.sequence == 0 {
                return Err("it has the name of another writer".to_owned());
            }
            let slot = matches!(row.content, Content::Contribution(_)).then_some(row.timestamp.writer);
            if (row.record, &row.key) != (first.record, &first.key) || !slots.insert(slot) {
                return Err("its rows do not belong together".to_owned());
            }
        }
        Ok(())
    }

    /// Stores the rows of one record, which has the value `before`, unless they are refused.
    fn accept(&mut self, rows: &[Row], before: Option<Bytes>, scope: &[u8], rules: &UploadRules) -> Checked<()> {
        let (record, key) = (rows[0].record, &rows[0].key);
        for row in rows {
            if let Err(reason) = self.check_content(row, rules.record_bytes_max)? {
                return Ok(Err(invalid(reason)));
            }
        }
        let stored = self.current(record, key)?;
        if let Some(refusal) = self.refuse_unread(record, stored.as_ref()) {
            return Ok(Err(invalid(refusal.into_error(self.catalog).to_string())));
        }
        let accepted = match self.changing_rows(rows, stored.as_ref())? {
            Ok(accepted) if accepted.write.is_some() || !accepted.contributions.is_empty() => accepted,
            unchanged => return Ok(unchanged.map(drop)),
        };
        if rules.is_read_only {
            return Ok(Err(WriteRefusal::ReadOnly));
        }
        let (after, join) = match self.value_after(&accepted, (record, key), stored.as_ref(), before.as_ref())? {
            Ok(joined) => joined,
            Err(refusal) => return Ok(Err(refusal)),
        };
        if before.is_none() && after.is_none() {
            return Ok(Ok(()));
        }
        if !self.may_write_key(record, key) || !self.may_change(record, before.as_deref(), after.as_deref()) {
            return Ok(Err(WriteRefusal::NotAllowed));
        }
        let added_bytes: u64 = rows.iter().map(|row| row.bytes() as u64).sum();
        if let Some(bytes_max) = rules.scope_bytes_max.filter(|_| after.is_some())
            && (added_bytes > bytes_max || !self.is_scope_within(scope, bytes_max - added_bytes)?)
        {
            return Ok(Err(WriteRefusal::ScopeFull { bytes_max }));
        }
        if let Some(row) = accepted.write
            && let Err(refused) = self.store_as_own(row, stored.as_ref())?
        {
            return Ok(Err(invalid(refused.to_string())));
        }
        accepted.contributions.into_iter().try_for_each(|row| self.relay(row))?;
        if let Some(join) = join {
            self.recent_joins.put(record, key, join);
            self.unjoined.insert((record, key.clone()));
        }
        Ok(Ok(()))
    }

    /// Fails if a row is too large, or if this program would not show its value as a record with its key.
    fn check_content(&self, row: &Row, bytes_max: usize) -> Result<Result<(), String>> {
        let bytes = row.content.value().map_or(0, Bytes::len).max(row.key.len());
        if bytes > bytes_max {
            return Ok(Err(format!("it takes {bytes} bytes, and {bytes_max} are allowed")));
        }
        let is_merged = self.merged_fields(row.record).is_some();
        let plain = match &row.content {
            Content::Removal => return Ok(Ok(())),
            Content::Contribution(contribution) if is_merged => return Ok(check_size(Some(&contribution.changes))),
            Content::PlainFields { value, .. } if is_merged => value,
            Content::Record(value) if !is_merged => value,
            _ => return Ok(Err("its record type has other merged fields on the member".to_owned())),
        };
        if self.needs_other_program(row.record, Some(plain)) {
            return Ok(Err("the member does not read this version of the record: update the nodes first".to_owned()));
        }
        let value = self.with_merged_fields(row.record, plain);
        let effect = self.effect_of_value(&self.draft, (row.record, &row.key), &row.content, value.clone())?;
        let is_shown = effect.changes.change.is_some_and(|change| change.after.is_some());
        Ok(match value.zip(self.catalog.record(row.record)).filter(|_| is_shown) {
            Some((value, vtable)) => vtable.check_computed_keys(&value),
            None => Err("its value is not a record with its key".to_owned()),
        })
    }

    /// Returns the rows that win against the stored ones.
    fn changing_rows(&self, rows: &[Row], stored: Option<&CurrentWrite>) -> Checked<Accepted> {
        let sent = rows.iter().find(|row| !matches!(row.content, Content::Contribution(_)));
        let write = sent.map(|row| self.winning_write(row, stored)).transpose()?.flatten();
        let generation = write.as_ref().map_or(stored.and_then(|it| it.generation), |row| row.content.generation());
        let replaced = stored.map(CurrentWrite::next_generation).unwrap_or_default();
        // The members have dropped the contributions to that generation.
        if generation.is_some_and(|generation| generation < replaced && replaced.time <= self.dropped.until) {
            return Ok(Err(WriteRefusal::Removed));
        }
        let mut contributions = Vec::new();
        for row in rows {
            let Content::Contribution(contribution) = &row.content else { continue };
            let known = stored_contribution(&self.draft, row.record, &row.key, row.timestamp.writer)?;
            if known.is_some_and(|(sequence, _)| sequence >= row.sequence) {
                continue;
            }
            if generation == Some(contribution.generation) {
                contributions.push(row.clone());
            } else if sent.is_none_or(|sent| sent.content.generation() == Some(contribution.generation)) {
                // Otherwise the device has removed the record itself, after this change.
                return Ok(Err(WriteRefusal::Removed));
            }
        }
        Ok(Ok(Accepted { write, contributions }))
    }

    /// Returns the write that replaces the stored one: this row at its time, or their combination. `None` if that one stays.
    fn winning_write(&self, row: &Row, stored: Option<&CurrentWrite>) -> Result<Option<Row>> {
        let mut row = row.clone();
        if row.timestamp.time == HybridTime::default() || self.may_be_removed(&row)? {
            let content = stored.map(|stored| read_content(&self.draft, row.record, &row.key, stored)).transpose()?;
            // The answer to an earlier upload may have been lost.
            if content.as_ref() == Some(&row.content) {
                return Ok(None);
            }
            row.timestamp.time = self.next_time(row.record, stored);
        }
        // At the same time, the stored write wins.
        row.timestamp = Timestamp { writer: WriterId(0), ..row.timestamp };
        let fields = self.separate_fields(row.record).filter(|_| row.content != Content::Removal);
        row.field_times =
            row.field_times.zip(fields).map(|(times, fields)| times.within(fields.names, row.timestamp.time));
        let Some(stored) = stored else { return Ok(Some(row)) };
        let is_later = row.timestamp.time > stored.timestamp.time;
        Ok(self.combination(&row, stored)?.or(is_later.then_some(row)))
    }

    /// Returns the value that the record would have, and its join if it has merged fields.
    fn value_after(
        &mut self,
        accepted: &Accepted,
        (record, key): (RecordId, &Bytes),
        stored: Option<&CurrentWrite>,
        before: Option<&Bytes>,
    ) -> Checked<(Option<Bytes>, Option<Join>)> {
        let content = match (&accepted.write, stored) {
            (Some(row), _) => row.content.clone(),
            (None, Some(stored)) => read_content(&self.draft, record, key, stored)?,
            (None, None) => Content::Removal,
        };
        let (Content::PlainFields { generation, value }, Some(fields)) = (&content, self.merged_fields(record)) else {
            let is_valid = accepted.contributions.is_empty();
            return Ok(if is_valid { Ok((content.value().cloned(), None)) } else { Err(WriteRefusal::Removed) });
        };
        let mut join = self.take_join(fields, record, key, *generation)?;
        for row in &accepted.contributions {
            let (Content::Contribution(contribution), (writer, sequence)) = (&row.content, row.position()) else {
                continue;
            };
            if !self
                .change_join(&mut join, (record, key), writer, |join| join.receive(writer, sequence, contribution))?
            {
                return Ok(Err(invalid("its changes to the merged fields cannot be read".to_owned())));
            }
        }
        if self.refers_ahead(&mut join, &accepted.contributions)? {
            return Ok(Err(invalid("it builds on changes to the merged fields that the member lacks".to_owned())));
        }
        let after = join.fields.value(value).and_then(|after| check_growth(before, &after).map(|()| after));
        Ok(after.map(|after| (Some(after), Some(join))).map_err(invalid))
    }

    /// Returns whether one of these new contributions to a join would change what another user writes later.
    fn refers_ahead(&self, join: &mut Join, contributions: &[Row]) -> Result<bool> {
        let Some(Row { record, key, .. }) = contributions.first() else { return Ok(false) };
        if join.is_folded() {
            join.unfold(&self.contributions(*record, key)?);
        }
        let new: BTreeMap<WriterId, u64> = contributions.iter().map(Row::position).collect();
        let stored = |writer| Some(stored_contribution(&self.draft, *record, key, writer).ok()??.0);
        let last = |writer| new.get(&WriterId(writer)).copied().or_else(|| stored(WriterId(writer))).unwrap_or(0);
        Ok(new.keys().any(|writer| join.fields.refers_ahead(writer.0, &last)))
    }

    /// Returns what this member has in the place of an uploaded row.
    fn slot(&self, sent: &Row) -> Result<Slot> {
        let stored = match sent.content {
            Content::Contribution(_) => contribution_by(&self.draft, sent.record, &sent.key, sent.timestamp.writer)?,
            _ => written_row(&self.draft, sent.record, &sent.key)?,
        };
        Ok(match stored {
            Some(stored) if stored == sent.accepted_as(stored.position()) => Slot::Sent(stored.position()),
            Some(stored) => Slot::Other(stored),
            None => Slot::Empty,
        })
    }
}

fn invalid(reason: String) -> WriteRefusal {
    WriteRefusal::Invalid { reason: truncate_reason(reason) }
}
