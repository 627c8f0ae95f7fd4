//! Judges an upload to a record by the removals of that record.
//!
//! | The upload | The member |
//! | --- | --- |
//! | changes a record that the member has removed, and does not restore it | refuses it |
//! | removes a record, and has missed a change | stores that. The record stays, and the app gets its removal back |
//! | does the same, and creates a new record under the key | refuses it |
//! | changes a record and removes it | keeps the changes for a restore, if the rule allows them |
//! | changes a record whose insert was undone | accepts it, and the record stays |

use bytes::Bytes;

use super::preview::{Accepted, NotStored, Stored, invalid};
use crate::error::Result;
use crate::eventual::WriteRefusal;
use crate::eventual::field_times::{Ending, FieldTimes};
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::{
    Cause, Contributions, FATE, Fate, Join, Life, PlainWrite, Removal, Verdict, changes_fates,
};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::precedence::Precedence;
use crate::eventual::local_copy::replication::read_content;
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::stored::stored_times;
use crate::eventual::row::{Content, Contribution, CurrentWrite, Generation, HybridTime, Row};
use crate::eventual::scopes::AHEAD_MS_MAX;

/// What becomes of a removal in an upload.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RemovalEffect {
    AsSent,
    /// It has missed a change.
    Void,
}

/// Returns the uploaded rows. If the clock of the device is ahead, its removals get the times that the member gives the `sent` write.
/// Otherwise they would seem to have seen later changes and restores.
pub(super) fn with_member_times(rows: &[Row], sent: Option<&Row>, now_ms: u64) -> Result<Vec<Row>> {
    let untimed = rows.iter().find(|row| row.content.value().is_some() && row.timestamp.time == HybridTime::default());
    let future = HybridTime::of_clock(now_ms.saturating_add(AHEAD_MS_MAX));
    let last = untimed.and(sent).map_or(future, |sent| sent.timestamp.time);
    let times = untimed.and_then(|row| row.field_times.as_ref());
    let corrected = |removal: Removal| {
        let has_seen_write = times.is_none_or(|times| removal.field_times.covers(times));
        let last = if has_seen_write { last } else { HybridTime(last.0.saturating_sub(1)) };
        Removal { field_times: removal.field_times.until(last), ..removal }
    };

    let mut rows = rows.to_vec();
    for row in &mut rows {
        let fate = Fate::of_row(row).filter(|fate| fate.removals.iter().any(|it| it.field_times.last() > last));
        if let Some(fate) = fate {
            let removals = fate.removals.iter().cloned().map(corrected).collect();
            let changes = Fate { removals, ..fate }.encode()?;
            row.content = Content::Contribution(Contribution { generation: FATE, changes });
        }
    }
    Ok(rows)
}

/// Fails if a write to a record without merged fields changes one that this member has removed, or is a removal that has missed a change.
pub(super) fn check_against_removals(
    draft: &CopyDraft<'_>,
    row: &Row,
    stored: &CurrentWrite,
    precedence: &Precedence,
) -> Result<(), NotStored> {
    if !matches!(precedence, Precedence::Stored | Precedence::Received) {
        return Ok(());
    }
    if row.content == Content::Removal {
        let is_undone_insert = row.field_times.as_ref().is_some_and(|times| *times.ending() == Ending::UndoneInsert);
        let is_refused = *precedence == Precedence::Stored && !is_undone_insert;
        return if is_refused { Err(WriteRefusal::Changed.into()) } else { Ok(()) };
    }

    let times = row.field_times.clone().unwrap_or(FieldTimes::all(row.timestamp.time));
    let stored_times = stored.times(stored_times(draft.rows(), stored)?);
    let is_removed = if stored_times.is_of_removal() && !stored_times.has_replaced(&times) {
        let seen = stored_times.seen_by_removal(&[]);
        let is_edit = times.rest() <= seen.rest() && times.returned_at() <= seen.returned_at();
        let is_wanted = *stored_times.ending() != Ending::UndoneInsert && !stored_times.is_undone_by(&times);
        *precedence == Precedence::Received && is_edit && is_wanted
    } else {
        *precedence == Precedence::Stored
    };
    if is_removed { Err(WriteRefusal::Removed.into()) } else { Ok(()) }
}

/// Leaves only the rows that would count, and those that the trash keeps. `sent` are the plain fields in the upload.
pub(super) fn judge_removals(
    parts: &mut Parts<'_>,
    user: &User,
    accepted: &mut Accepted,
    sent: Option<&PlainWrite>,
    stored: &Stored<'_>,
) -> Result<RemovalEffect, NotStored> {
    let mut own = Fate::default();
    for row in accepted.contributions.extract_if(.., |row| changes_fates(&parts.draft, row)) {
        own.join(&Fate::of_row(&row).ok_or_else(|| invalid("its removal cannot be read"))?);
        accepted.hidden.push(row);
    }

    let generation = stored.write.and_then(|write| write.generation);
    let edits_shown_record = stored.value.is_some() && sent.is_none_or(|sent| Some(sent.generation) == generation);
    if accepted.hidden.is_empty() && edits_shown_record {
        let verdict = accepted.verdict(parts, stored)?;
        take_ended(accepted, generation, &verdict, &own, sent)?;
        return Ok(RemovalEffect::AsSent);
    }

    let rows = parts.draft.rows();
    let before = Contributions::load(rows, stored.record, stored.key)?.yielding_to(accepted.changes());
    let with_fates =
        Contributions::load_with(rows, stored.record, stored.key, &accepted.hidden)?.yielding_to(accepted.changes());
    own.removals
        .retain(|removal| !before.fate().removals.contains(removal) && !with_fates.fate().is_withdrawn(removal));
    let upload = Judged {
        draft: &parts.draft,
        stored,
        stored_plain: PlainWrite::load(rows, stored.record, stored.key)?,
        with_fates,
        before,
        own,
        sent,
    };
    upload.check_shown_record(accepted)?;
    upload.sort_out(user, accepted)?;
    Ok(upload.removal_effect())
}

struct Judged<'j, 'c> {
    draft: &'j CopyDraft<'c>,
    stored: &'j Stored<'j>,
    stored_plain: Option<PlainWrite>,
    before: Contributions,
    /// The stored contributions and the uploaded fates. An uploaded change must not cancel a removal that the member has.
    with_fates: Contributions,
    /// The uploaded fates, without the removals that were undone, or that the member has.
    own: Fate,
    sent: Option<&'j PlainWrite>,
}

impl Judged<'_, '_> {
    fn shown_generation(&self) -> Option<Generation> {
        self.stored.value.and(self.stored_plain.as_ref()).map(|plain| plain.generation)
    }

    /// Fails if the upload would end the shown record for good, although no removal has seen it as it is.
    fn check_shown_record(&self, accepted: &Accepted) -> Result<(), WriteRefusal> {
        let Some(shown) = self.shown_generation() else { return Ok(()) };
        let verdict = self.with_fates.verdict();
        let has_later_epoch = accepted.generation(self.stored).is_some_and(|next| next.time > shown.time);
        let is_replaced = has_later_epoch || verdict.life == Life::Replaced;

        // A removal of 0.1.x does not state what it has seen.
        let ended = self.own.ended_by_earlier_removals();
        let ends_authors =
            self.before.counting(shown).any(|(author, _, it)| ended.contains_key(&(it.generation.time, author)));
        if ends_authors || (is_replaced && verdict.removed_at(shown).is_none()) {
            return Err(WriteRefusal::Changed);
        }
        Ok(())
    }

    fn sort_out(&self, user: &User, accepted: &mut Accepted) -> Result<(), NotStored> {
        let unedited = self.sent.map(|sent| self.without_edits(sent));
        let mut ended_write = None;
        if let Some(sent) = self.sent.filter(|_| unedited.as_ref().is_some_and(|plain| self.is_over(plain))) {
            if !self.with_fates.fate().wanted_removals().any(|removal| removal.has_seen(sent)) {
                return Err(WriteRefusal::Removed.into());
            }
            ended_write = accepted.write.take();
        }

        let shown = accepted.generation(self.stored);
        let plain = unedited.filter(|plain| Some(plain.generation) == shown).or(self.stored_plain.clone());
        let verdict = self.with_fates.clone().with_plain(plain).verdict();
        let is_live = shown.is_some() && verdict.life == Life::Live;
        let ended = take_ended(accepted, shown.filter(|_| is_live), &verdict, self.with_fates.fate(), self.sent)?;
        if self.own.removals.is_empty() {
            return if is_live || self.own.stand_ins.is_empty() { Ok(()) } else { Err(WriteRefusal::Removed.into()) };
        }

        // No rule would see these values before a restore shows them.
        let stored_stand_ins = &self.before.fate().stand_ins;
        if !is_live && self.own.stand_ins.iter().any(|(author, it)| stored_stand_ins.get(author) != Some(it)) {
            return Err(WriteRefusal::Changed.into());
        }

        let may_change = |before: Option<&Bytes>, after: Option<&Bytes>| {
            let Stored { record, key, .. } = *self.stored;
            user.may_write_key(record, key)
                && user.may_change(self.draft, (record, key), before, after.map(|it| &it[..]))
        };
        let write = ended_write.as_ref().or(accepted.write.as_ref());
        let unremoved = self.without_own_removals(write, &[&ended[..], &accepted.contributions].concat())?;
        let may_remove =
            self.stored.value.or(unremoved.as_ref()).is_some_and(|removed| may_change(Some(removed), None));
        if !may_remove && (is_live || self.stored.value.is_some()) {
            return Err(WriteRefusal::NotAllowed.into());
        }

        // The restore by a trusted writer asks no rule, so these changes must pass it now.
        let is_restorable = |value: &Bytes| may_remove && may_change(self.stored.value, Some(value));
        let is_kept =
            |row: &Row| self.own.last_removed_epoch() <= row.content.contribution().map(|it| it.generation.time);
        if !is_live && unremoved.as_ref().is_some_and(is_restorable) {
            accepted.write = ended_write;
            accepted.hidden.extend(ended.into_iter().filter(is_kept));
        }
        Ok(())
    }

    /// Returns the sent plain fields with the times that the member has for them, and with their restore.
    fn without_edits(&self, sent: &PlainWrite) -> PlainWrite {
        let stored = self.stored_plain.as_ref().filter(|stored| stored.generation == sent.generation);
        let no_times = FieldTimes::default().with_creation(sent.times().creation());
        let none = PlainWrite { time: HybridTime::default(), carried_times: Some(no_times), ..sent.clone() };
        stored.unwrap_or(&none).restored_at(sent.times().returned_at())
    }

    /// Returns whether the record with these plain fields was removed, purged or replaced.
    fn is_over(&self, plain: &PlainWrite) -> bool {
        let fate = self.with_fates.fate();
        let epoch = plain.generation.time;
        let is_before_write = self.stored.write.is_some_and(|write| {
            let is_other_creation = Some(epoch) == fate.last_removed_epoch() && !fate.knows(plain.generation);
            epoch < self.with_fates.first_open_epoch(write) && !(write.generation.is_none() && is_other_creation)
        });
        is_before_write || self.with_fates.has_ended(plain)
    }

    /// Returns the record with the uploaded changes, as it was before the device removed it. `None` if the member has removed it, too.
    fn without_own_removals(&self, write: Option<&Row>, contributions: &[Row]) -> Result<Option<Bytes>> {
        let Stored { record, key, .. } = *self.stored;
        let rows = self.draft.rows();
        let (plain, content) = match (write, self.stored.write) {
            (Some(row), _) => (PlainWrite::of_row(row), row.content.clone()),
            (None, Some(stored)) => (self.stored_plain.clone(), read_content(rows, record, key, stored)?),
            (None, None) => return Ok(None),
        };
        let fields = self.draft.program().merged_fields(record);
        let Some((fields, plain)) = fields.zip(plain) else { return Ok(None) };

        let is_purged =
            self.stored.write.is_some_and(|write| plain.generation.time < self.before.first_open_epoch(write));
        if self.stored.value.is_none() && (is_purged || self.before.has_ended(&self.without_edits(&plain))) {
            return Ok(None);
        }
        let all = Contributions::load_with(rows, record, key, contributions)?.with_plain(Some(plain.clone()));
        Ok(content.value().and_then(|value| Join::of(&all, fields, plain.generation).fields.value(value).ok()))
    }

    fn removal_effect(&self) -> RemovalEffect {
        let Some(shown) = self.shown_generation() else { return RemovalEffect::AsSent };
        let returned_at = self.sent.and_then(|sent| sent.times().returned_at());
        let mut removals = self.own.removals.iter().filter(|removal| removal.generations.contains(&shown));
        let is_wanted =
            removals.any(|it| it.cause != Cause::UndoneInsert && it.field_times.returned_at() >= returned_at);
        if is_wanted && self.with_fates.verdict().life == Life::Live {
            RemovalEffect::Void
        } else {
            RemovalEffect::AsSent
        }
    }
}

/// Takes the contributions that a removal in `fate` has seen. Fails for any other one that would not count.
fn take_ended(
    accepted: &mut Accepted,
    shown: Option<Generation>,
    verdict: &Verdict,
    fate: &Fate,
    sent: Option<&PlainWrite>,
) -> Result<Vec<Row>, WriteRefusal> {
    let mut ended = Vec::new();
    for row in std::mem::take(&mut accepted.contributions) {
        let generation = row.content.contribution().map_or(FATE, |contribution| contribution.generation);
        let (author, sequence) = row.position();
        let counts = shown.is_some_and(|shown| verdict.counts(shown, generation, author));
        if counts && sequence >= verdict.stand_in(author) {
            accepted.contributions.push(row);
        } else if fate.wanted_removals().any(|removal| removal.has_seen_contribution(author, sequence, generation)) {
            ended.push(row);
        } else if sent.is_none_or(|sent| sent.generation.time == generation.time) {
            // Otherwise the device has created a new record, and has handed this change to its app.
            return Err(WriteRefusal::Removed);
        }
    }
    Ok(ended)
}
