//! Joins the uploaded rows of a record with the stored ones in memory, so that the rules see the result before it is stored.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::join::Join;
use super::merged::{check_growth, check_size};
use super::pages::read_content;
use super::parts::Parts;
use super::rights::User;
use super::stored::{contributions_to, stored_contribution};
use crate::command::truncate_reason;
use crate::error::{Error, Result};
use crate::eventual::WriteRefusal;
use crate::eventual::row::{Content, CurrentWrite, Row, WriterId};
use crate::schema::RecordId;
use crate::storage::Rows;

/// The rows that would change a record.
pub(super) struct Accepted {
    /// Replaces the current write.
    pub(super) write: Option<Row>,
    pub(super) contributions: Vec<Row>,
}

/// A record as it would be with the accepted rows.
pub(super) struct Preview {
    pub(super) value: Option<Bytes>,
    /// Only a record with merged fields has one.
    pub(super) join: Option<Join>,
}

/// Why the rows of a record are not stored.
pub(super) enum NotStored {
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
pub(super) struct Stored<'s> {
    pub(super) record: RecordId,
    pub(super) key: &'s Bytes,
    pub(super) write: Option<&'s CurrentWrite>,
    pub(super) value: Option<&'s Bytes>,
}

/// Returns the record with the accepted rows. If those build on waiting contributions, adds these to them, and also returns
/// their users, who must all be allowed to make the whole change.
pub(super) fn preview_with_waiting(
    parts: &mut Parts<'_>,
    accepted: &mut Accepted,
    stored: &Stored<'_>,
) -> Result<(Preview, Vec<User>), NotStored> {
    let alone = match preview(parts, accepted, stored) {
        Err(ahead @ NotStored::Ahead(_)) => ahead,
        other => return other.map(|preview| (preview, Vec::new())),
    };

    let own: BTreeSet<WriterId> = accepted.contributions.iter().map(|row| row.timestamp.writer).collect();
    let written = accepted.write.as_ref().map(|row| row.content.generation());
    let generation = written.unwrap_or(stored.write.and_then(|write| write.generation));
    let mut others = Vec::new();
    for waiting in parts.writes.scopes_mut().waiting_mut().of_record(parts.draft.now_ms(), stored.record, stored.key) {
        let Content::Contribution(contribution) = &waiting.row.content else { continue };
        let (writer, sequence) = waiting.row.position();
        let known = stored_contribution(parts.draft.rows(), stored.record, stored.key, writer)?;
        let is_new = !own.contains(&writer) && known.is_none_or(|(known, _)| known < sequence);
        if is_new && Some(contribution.generation) == generation && check_size(Some(&contribution.changes)).is_ok() {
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
    let Stored { record, key, write: stored, value: before } = *stored;
    let Parts { draft, writes, merges, .. } = parts;
    let content = match (&accepted.write, stored) {
        (Some(row), _) => row.content.clone(),
        (None, Some(stored)) => read_content(draft.rows(), record, key, stored)?,
        (None, None) => Content::Removal,
    };
    let fields = draft.program().merged_fields(record);
    let (Content::PlainFields { generation, value }, Some(fields)) = (&content, fields) else {
        if !accepted.contributions.is_empty() {
            return Err(WriteRefusal::Removed.into());
        }
        return Ok(Preview { value: content.value().cloned(), join: None });
    };

    let mut join = merges.take_join(draft, writes.folds(), fields, record, key, *generation)?;
    for row in &accepted.contributions {
        let Content::Contribution(contribution) = &row.content else { continue };
        let (writer, sequence) = row.position();
        if !join.change(draft.rows(), record, key, writer, |join| join.receive(writer, sequence, contribution))? {
            return Err(invalid("its changes to the merged fields cannot be read").into());
        }
    }
    let ahead = referring_ahead(draft.rows(), &mut join, &accepted.contributions)?;
    if !ahead.is_empty() {
        return Err(NotStored::Ahead(ahead));
    }

    let after = join.fields.value(value).map_err(invalid)?;
    check_growth(before, &after).map_err(invalid)?;
    Ok(Preview { value: Some(after), join: Some(join) })
}

/// Returns the writers of those new contributions to a join that would change what another user writes later.
fn referring_ahead(rows: &dyn Rows, join: &mut Join, contributions: &[Row]) -> Result<BTreeSet<WriterId>> {
    let Some(Row { record, key, .. }) = contributions.first() else { return Ok(BTreeSet::new()) };
    if join.is_folded() {
        join.unfold(&contributions_to(rows, *record, key)?);
    }

    let new: BTreeMap<WriterId, u64> = contributions.iter().map(Row::position).collect();
    let stored = |writer| Some(stored_contribution(rows, *record, key, writer).ok()??.0);
    let last = |writer| new.get(&WriterId(writer)).copied().or_else(|| stored(WriterId(writer))).unwrap_or(0);
    Ok(new.keys().copied().filter(|writer| join.fields.refers_ahead(writer.0, &last)).collect())
}

pub(super) fn invalid(reason: impl ToString) -> WriteRefusal {
    WriteRefusal::Invalid { reason: truncate_reason(reason.to_string()) }
}
