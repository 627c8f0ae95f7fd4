//! Joins the uploaded rows of a record with the stored ones in memory, so that the rules see the result before it is stored.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::command::truncate_reason;
use crate::error::{Error, Result};
use crate::eventual::WriteRefusal;
use crate::eventual::local_copy::merged::{
    Contributions, Join, Life, PlainWrite, Verdict, changes_fates, check_growth, check_size,
};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::read_content;
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::stored::{contributions_to, stored_contribution};
use crate::eventual::row::{Content, CurrentWrite, Generation, Row, WriterId};
use crate::schema::RecordId;
use crate::storage::Rows;

/// The rows that would change a record.
pub(crate) struct Accepted {
    /// Replaces the current write.
    pub(crate) write: Option<Row>,
    pub(crate) contributions: Vec<Row>,
    /// The fates, and the contributions to the records that those remove.
    pub(crate) hidden: Vec<Row>,
}

impl Accepted {
    pub(crate) fn rows(&self) -> impl Iterator<Item = &Row> {
        self.changes().chain(&self.hidden)
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = &Row> + Clone {
        self.write.iter().chain(&self.contributions)
    }

    /// Returns the generation that the record would have. `None` if there would be none.
    pub(super) fn generation(&self, stored: &Stored<'_>) -> Option<Generation> {
        self.write.as_ref().map_or(stored.write.and_then(|write| write.generation), |row| row.content.generation())
    }

    /// Returns whether the rows only edit a shown record. They cannot change the verdict about it.
    fn keeps_verdict(&self, stored: &Stored<'_>) -> bool {
        let generation = stored.write.and_then(|write| write.generation);
        self.hidden.is_empty() && stored.value.is_some() && self.generation(stored) == generation
    }

    pub(super) fn verdict(&self, parts: &mut Parts<'_>, stored: &Stored<'_>) -> Result<Verdict> {
        let Some(join) = self.take_join(parts, stored)? else { return Ok(Verdict::default()) };
        let verdict = join.verdict.clone();
        if self.keeps_verdict(stored) {
            parts.merges.put_join(stored.record, stored.key, join);
        }
        Ok(verdict)
    }

    /// Returns the join of the stored and the hidden rows. `None` if the key would have no plain fields.
    fn take_join(&self, parts: &mut Parts<'_>, stored: &Stored<'_>) -> Result<Option<Join>> {
        let Stored { record, key, .. } = *stored;
        let Parts { draft, writes, merges, .. } = parts;
        let Some((fields, generation)) = draft.program().merged_fields(record).zip(self.generation(stored)) else {
            return Ok(None);
        };
        if self.keeps_verdict(stored) {
            return merges.take_join(draft, writes.folds(), fields, record, key, generation).map(Some);
        }

        merges.forget(record, key);
        let mut contributions =
            Contributions::load_with(draft.rows(), record, key, &self.hidden)?.yielding_to(self.changes());
        if let Some(row) = &self.write {
            contributions = contributions.with_plain(PlainWrite::of_row(row));
        }
        Ok(Some(Join::of(&contributions, fields, generation)))
    }
}

/// A record as it would be with the accepted rows.
pub(crate) struct Preview {
    pub(crate) value: Option<Bytes>,
    /// Only a record with merged fields has one.
    pub(crate) join: Option<Join>,
}

/// Why the rows of a record are not stored.
pub(crate) enum NotStored {
    Refused(WriteRefusal),
    /// The contributions of these writers build on changes that the member lacks.
    Ahead(BTreeSet<WriterId>),
    /// The copy cannot be read, which ends the batch.
    Failed(Error),
}

impl From<WriteRefusal> for NotStored {
    fn from(refusal: WriteRefusal) -> Self {
        NotStored::Refused(refusal)
    }
}

impl From<Error> for NotStored {
    fn from(error: Error) -> Self {
        NotStored::Failed(error)
    }
}

/// The stored state of the record.
pub(crate) struct Stored<'s> {
    pub(crate) record: RecordId,
    pub(crate) key: &'s Bytes,
    pub(crate) write: Option<&'s CurrentWrite>,
    pub(crate) value: Option<&'s Bytes>,
    /// Whether this member lacks writes that the device has.
    pub(crate) is_behind: bool,
}

/// Returns the record with the accepted rows. If those build on waiting contributions, adds these to them, and also returns
/// their users, who must all be allowed to make the whole change.
pub(crate) fn preview_with_waiting(
    parts: &mut Parts<'_>,
    accepted: &mut Accepted,
    stored: &Stored<'_>,
) -> Result<(Preview, Vec<User>), NotStored> {
    let alone = match preview(parts, accepted, stored) {
        Err(ahead @ NotStored::Ahead(_)) => ahead,
        other => return other.map(|preview| (preview, Vec::new())),
    };

    let own: BTreeSet<WriterId> = accepted.contributions.iter().map(|row| row.timestamp.writer).collect();
    let shown = accepted.generation(stored).unwrap_or_default();
    let verdict = accepted.verdict(parts, stored)?;
    let mut others = Vec::new();
    for waiting in parts.writes.scopes_mut().waiting_mut().of_record(parts.draft.now_ms(), stored.record, stored.key) {
        let Content::Contribution(contribution) = &waiting.row.content else { continue };
        let (writer, sequence) = waiting.row.position();
        let known = stored_contribution(parts.draft.rows(), stored.record, stored.key, writer)?;
        let is_new = !own.contains(&writer) && known.is_none_or(|(known, _)| known < sequence);
        let counts =
            verdict.counts(shown, contribution.generation, writer) && !changes_fates(&parts.draft, &waiting.row);
        if is_new && counts && check_size(Some(&contribution.changes)).is_ok() {
            others.push(waiting);
        }
    }

    while !others.is_empty() {
        accepted.contributions.truncate(own.len());
        accepted.contributions.extend(others.iter().map(|waiting| waiting.row.clone()));
        match preview(parts, accepted, stored) {
            Ok(preview) => return Ok((preview, others.into_iter().map(|waiting| waiting.user).collect())),
            // These wait for a further one, but the accepted rows may not need them.
            Err(NotStored::Ahead(ahead)) if ahead.is_disjoint(&own) => {
                others.retain(|waiting| !ahead.contains(&waiting.row.timestamp.writer));
            }
            Err(failed @ NotStored::Failed(_)) => return Err(failed),
            Err(_) => break,
        }
    }
    Err(alone)
}

fn preview(parts: &mut Parts<'_>, accepted: &Accepted, stored: &Stored<'_>) -> Result<Preview, NotStored> {
    let join = accepted.take_join(parts, stored)?;
    let Stored { record, key, write: stored, value: before, is_behind } = *stored;
    let draft = &parts.draft;
    let content = match (&accepted.write, stored) {
        (Some(row), _) => row.content.clone(),
        (None, Some(stored)) => read_content(draft.rows(), record, key, stored)?,
        (None, None) => Content::Removal,
    };
    let is_hidden = join.as_ref().is_some_and(|join| join.verdict.life != Life::Live);
    let (Content::PlainFields { value, .. }, Some(mut join), false) = (&content, join, is_hidden) else {
        if !accepted.contributions.is_empty() {
            return Err(WriteRefusal::Removed.into());
        }
        return Ok(Preview { value: content.value().cloned().filter(|_| !is_hidden), join: None });
    };

    for row in &accepted.contributions {
        let Content::Contribution(contribution) = &row.content else { continue };
        let (writer, sequence) = row.position();
        if !join.change(draft.rows(), record, key, writer, |join| join.receive(writer, sequence, contribution))? {
            return Err(invalid("its changes to the merged fields cannot be read").into());
        }
    }
    let ahead = referring_ahead(draft.rows(), &mut join, &accepted.contributions, is_behind)?;
    if !ahead.is_empty() {
        return Err(NotStored::Ahead(ahead));
    }

    let after = join.fields.value(value).map_err(invalid)?;
    check_growth(before, &after).map_err(invalid)?;
    Ok(Preview { value: Some(after), join: Some(join) })
}

/// Returns the writers of those new contributions to a join that would change what another user writes later.
fn referring_ahead(
    rows: &dyn Rows,
    join: &mut Join,
    contributions: &[Row],
    is_behind: bool,
) -> Result<BTreeSet<WriterId>> {
    let Some(Row { record, key, .. }) = contributions.first() else { return Ok(BTreeSet::new()) };
    if join.is_folded() {
        join.unfold(&contributions_to(rows, *record, key)?);
    }

    let new: BTreeMap<WriterId, u64> = contributions.iter().map(Row::position).collect();
    let stored = |writer| Some(stored_contribution(rows, *record, key, writer).ok()??.0);
    let ended: BTreeSet<WriterId> = join.verdict.ended_authors().collect();
    let last = |writer| match WriterId(writer) {
        // The missing writes may undo that removal. Without them, the record would show the end of a word without its start.
        writer if is_behind && ended.contains(&writer) => 0,
        writer if ended.contains(&writer) => u64::MAX,
        writer => new.get(&writer).copied().or_else(|| stored(writer)).unwrap_or(0).max(join.verdict.stand_in(writer)),
    };
    Ok(new.keys().copied().filter(|writer| join.fields.refers_ahead(writer.0, &last)).collect())
}

pub(crate) fn invalid(reason: impl ToString) -> WriteRefusal {
    WriteRefusal::Invalid { reason: truncate_reason(reason.to_string()) }
}
