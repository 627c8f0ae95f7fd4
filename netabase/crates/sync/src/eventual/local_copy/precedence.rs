//! Decides between a received write and the stored one to the same key.
//!
//! | The two writes are | The winner is |
//! | --- | --- |
//! | changes to one record, or concurrent creations | the later change to each field (`merged/fields.rs`) |
//! | a removed record, and one that was created after its removal | the new record, whole |
//! | a record and a tombstone | the record if the removal has missed a change, and otherwise the tombstone |
//!
//! Copies keep the write with the greater timestamp. So if the other one wins, the copy that has both writes it again, just after
//! both, with the times that its fields had.

use super::draft::CopyDraft;
use super::merged::{Contributions, PlainWrite, combination, time_after_both, valid_times};
use super::replication::{read_content, written_row};
use super::scopes::CopyRole;
use super::stored::{damaged, stored_times};
use super::writes::Writes;
use crate::error::Result;
use crate::eventual::field_times::{Ending, FieldTimes};
use crate::eventual::row::{Content, CurrentWrite, Generation, HybridTime, Row, Timestamp};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Precedence {
    ByField,
    /// Concurrent creations, of which one has outlasted a removal. Only plain fields with its generation can show that.
    ByFieldAs(Generation),
    ByRank,
    Received,
    Stored,
    /// Together they give a tombstone with these times.
    Removals(FieldTimes),
}

impl Precedence {
    /// `added` has the contributions that arrive together with the write, and are not stored yet.
    pub(super) fn of(
        draft: &CopyDraft<'_>,
        writes: &Writes,
        row: &Row,
        stored: &CurrentWrite,
        added: &[Row],
    ) -> Result<Precedence> {
        let Some(vtable) = draft.program().catalog().record(row.record) else { return Ok(Precedence::ByRank) };
        if row.content.contribution().is_some() {
            Ok(Precedence::ByRank)
        } else if vtable.merged.is_some() {
            with_merged_fields(draft, writes.scopes().role(), row, stored, added)
        } else if writes.has_field_times() || row.field_times.is_some() {
            without_merged_fields(draft, row, stored)
        } else {
            Ok(Precedence::ByField)
        }
    }

    /// Returns the write that replaces both. This copy must give it a number of its own. `None` if the later one wins as it is.
    pub(super) fn joint_write(
        &self,
        draft: &CopyDraft<'_>,
        writes: &Writes,
        row: &Row,
        stored: &CurrentWrite,
    ) -> Result<Option<Row>> {
        let role = writes.scopes().role();
        let is_later = row.rank() > stored.rank();
        let stored_row = || written_row(draft.rows(), row.record, &row.key)?.ok_or_else(damaged);

        // A device repeats only its own writes.
        let winner = match self {
            Precedence::ByField => return combination(draft, role, writes.dropped(), row, stored),
            Precedence::ByFieldAs(kept) => {
                let combined = combination(draft, role, writes.dropped(), row, stored)?;
                let is_combined = combined.is_some();
                let mut joint = combined.map_or_else(|| if is_later { Ok(row.clone()) } else { stored_row() }, Ok)?;
                let Content::PlainFields { generation, .. } = &mut joint.content else { return Ok(None) };
                let was_kept = std::mem::replace(generation, *kept) == *kept;
                if is_combined || was_kept {
                    return Ok(is_combined.then_some(joint));
                }
                joint
            }
            Precedence::Stored if is_later => stored_row()?,
            Precedence::Received if !is_later && role != CopyRole::Device => row.clone(),
            Precedence::Removals(seen) if role != CopyRole::Device => {
                let later = if is_later { row.clone() } else { stored_row()? };
                if later.field_times.as_ref() == Some(seen) {
                    return Ok(None);
                }
                Row { content: Content::Removal, field_times: Some(seen.clone()), ..later }
            }
            _ => return Ok(None),
        };

        let last = row.timestamp.time.max(stored.timestamp.time);
        if last == HybridTime::MAX {
            return Ok(None);
        }
        let set_all = (winner.content != Content::Removal).then(|| FieldTimes::all(winner.timestamp.time));
        let field_times = valid_times(&winner).cloned().or(set_all);
        let timestamp =
            Timestamp { time: time_after_both(draft.program(), writes.dropped(), row, last), ..row.timestamp };
        Ok(Some(Row { timestamp, field_times, ..winner }))
    }

    fn of_winner(is_received: bool) -> Precedence {
        if is_received { Precedence::Received } else { Precedence::Stored }
    }
}

fn with_merged_fields(
    draft: &CopyDraft<'_>,
    role: CopyRole,
    row: &Row,
    stored: &CurrentWrite,
    added: &[Row],
) -> Result<Precedence> {
    if let Some((received, stored)) = row.content.generation().zip(stored.generation) {
        if received == stored {
            return Ok(Precedence::ByField);
        }
        if received.time != stored.time {
            return Ok(Precedence::of_winner(received.time > stored.time));
        }
    }

    let contributions = Contributions::load_with(draft.rows(), row.record, &row.key, added)?;
    let against_tombstone = |plain: &PlainWrite, tombstone: HybridTime, is_plain_received: bool| {
        if contributions.fate().removals.is_empty() {
            // It is a tombstone of 0.1.x.
            Precedence::ByRank
        } else if role == CopyRole::Device && contributions.fate().knows(plain.generation) {
            // A member takes no change to a purged record.
            Precedence::ByRank
        } else if !contributions.has_ended(plain) {
            Precedence::of_winner(is_plain_received)
        } else if tombstone > plain.times().rest() {
            Precedence::of_winner(!is_plain_received)
        } else {
            // It has purged an earlier record, so this one stays in the trash.
            Precedence::ByRank
        }
    };

    Ok(match (PlainWrite::of_row(row), PlainWrite::of_stored(draft.rows(), stored)) {
        (Some(received), Some(stored)) if contributions.fate().has_merged(received.generation, stored.generation) => {
            Precedence::ByField
        }
        (Some(received), Some(stored)) => {
            match (contributions.has_ended(&received), contributions.has_ended(&stored)) {
                (false, false) => {
                    let known = [received.generation, stored.generation]
                        .into_iter()
                        .filter(|it| contributions.fate().knows(*it));
                    known.max().map_or(Precedence::ByField, Precedence::ByFieldAs)
                }
                (true, true) => Precedence::ByRank,
                (_, has_stored_ended) => Precedence::of_winner(has_stored_ended),
            }
        }
        (Some(received), None) if stored.original.is_none() => {
            against_tombstone(&received, stored.timestamp.time, true)
        }
        (None, Some(stored)) if row.content == Content::Removal => {
            against_tombstone(&stored, row.timestamp.time, false)
        }
        _ => Precedence::ByRank,
    })
}

fn without_merged_fields(draft: &CopyDraft<'_>, row: &Row, stored: &CurrentWrite) -> Result<Precedence> {
    let received_times = valid_times(row).cloned().unwrap_or(FieldTimes::all(row.timestamp.time));
    let stored_times = stored.times(stored_times(draft.rows(), stored)?);
    let is_stored_record =
        || Ok::<_, crate::error::Error>(read_content(draft.rows(), row.record, &row.key, stored)?.value().is_some());

    // A tombstone of 0.1.x does not state what it has seen, so it wins by its time.
    Ok(match (received_times.is_of_removal(), stored_times.is_of_removal()) {
        (true, true) => Precedence::Removals(FieldTimes::of_removal(&received_times.join(&stored_times))),
        (true, false) if is_stored_record()? => against_tombstone(&stored_times, &received_times, false),
        (false, true) if row.content != Content::Removal => against_tombstone(&received_times, &stored_times, true),
        (false, false) if row.content == Content::Removal => Precedence::ByRank,
        (false, false) if stored_times.has_replaced(&received_times) => Precedence::Stored,
        (false, false) if received_times.has_replaced(&stored_times) => Precedence::Received,
        (false, false) => Precedence::ByField,
        _ => Precedence::ByRank,
    })
}

fn against_tombstone(record: &FieldTimes, tombstone: &FieldTimes, is_record_received: bool) -> Precedence {
    let has_other_creator = *tombstone.ending() == Ending::UndoneInsert
        && (record.rest() != tombstone.rest() || record.creation().is_none());
    let stays = tombstone.has_missed(record) || tombstone.is_undone_by(record) || has_other_creator;
    if stays && !tombstone.has_replaced(record) {
        Precedence::of_winner(is_record_received)
    } else if tombstone.open_removals(record) != tombstone.open_removals(tombstone) {
        // The record returns if the other removers undo theirs, too.
        Precedence::Removals(tombstone.clone().with_withdrawals_of(record))
    } else {
        Precedence::of_winner(!is_record_received)
    }
}
