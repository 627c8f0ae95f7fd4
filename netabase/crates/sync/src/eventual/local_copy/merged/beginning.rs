//! Decides with which merged fields a record begins if its key has none.
//!
//! | The write | The record |
//! | --- | --- |
//! | restores a record whose contributions this copy still has | gets them back, also those that the writer has never seen |
//! | imports or moves a record that equals a removed one | the same |
//! | is another restore, import or move, or has values that were read elsewhere | starts from a *base*, whose author is the hash of its content. So equal copies count once |
//! | has values that the app has built | gets them as changes of this copy |

use bytes::Bytes;

use super::contributions::Contributions;
use super::fate::{Fate, Removal};
use super::join::Join;
use super::merges::check_size;
use super::own_fates::store_fate;
use crate::command::{LossOfChanges, Refusal};
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::local_copy::device::subscription::{Subscription, store_unsent};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::program::Program;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::tombstones::is_recent;
use crate::eventual::row::{Content, Contribution, CurrentWrite, Generation, HybridTime, Row, Timestamp, WriterId};
use crate::eventual::scopes::{ScopeId, WriterSecret};
use crate::schema::merge::{JoinedFields, NewMergedFields, OwnWrite};
use crate::schema::{RecordId, merge};

/// How many of the last removals of a key an import compares with its record.
const UNDOABLE_MAX: usize = 8;
/// Each unsent base is a writer of its device, and makes each upload slower. Further copies get no shared base.
const UNSENT_WRITERS_MAX: usize = 64;

/// A write to a key without a record.
pub(crate) struct Creation<'c> {
    pub(crate) fields: NewMergedFields,
    pub(crate) record: RecordId,
    pub(crate) key: &'c Bytes,
    pub(crate) replaced: Option<&'c CurrentWrite>,
    pub(crate) time: HybridTime,
    pub(crate) written: &'c Bytes,
}

/// Nothing of it is stored before [`store`](Self::store), so the write can still be refused.
#[derive(Clone)]
pub(crate) struct Beginning {
    generation: Generation,
    /// They include the fate and the base.
    contributions: Contributions,
    fate: Fate,
    base: Option<(WriterSecret, Row)>,
    /// Whether the write must add its values as changes of its own.
    pub(crate) lacks_values: bool,
}

impl Creation<'_> {
    pub(crate) fn begin(&self, parts: &Parts<'_>, basis: &Basis) -> Result<Result<Beginning, Refusal>> {
        let mut beginning = self.empty(parts)?;
        let was_removed = self
            .replaced
            .is_some_and(|write| write.generation.is_none() && is_recent(&parts.draft, write.timestamp.time));
        let undo = match basis {
            Basis::Restore(identity) if was_removed => {
                identity.generation.and_then(|generation| self.undo_of(parts, &beginning, generation))
            }
            Basis::Import | Basis::Move { .. } => self.undo_of_equal(parts, &beginning),
            _ => None,
        };
        if let Some(undo) = undo {
            return Ok(Ok(undo));
        }
        // Others may still be editing the record that has left this key, and the new one would hide their changes.
        if was_removed && matches!(basis, Basis::Move { .. }) {
            return Ok(Err(Refusal::WouldLose { record: self.record, loss: LossOfChanges::MoveToRemovedKey }));
        }

        let is_copy = *basis != Basis::Nothing || merge::has_changes(self.fields, self.written) == Ok(false);
        let has_base = is_copy && self.has_room_for_base(parts)? && self.add_base(parts, &mut beginning).is_some();
        Ok(Ok(Beginning { lacks_values: !has_base, ..beginning }))
    }

    fn empty(&self, parts: &Parts<'_>) -> Result<Beginning> {
        let mut contributions = Contributions::load(parts.draft.rows(), self.record, self.key)?;
        let tombstone = self.replaced.filter(|write| write.generation.is_none());
        let fate = tombstone.map(|write| contributions.rest_of_removal(write.timestamp.time)).unwrap_or_default();
        contributions.add_fate(&fate);

        let generation = self.replaced.map(CurrentWrite::next_generation).unwrap_or_default();
        Ok(Beginning { generation, contributions, fate, base: None, lacks_values: false })
    }

    /// Undoes the removals that have ended a generation. Returns `None` unless all that they have ended then counts.
    fn undo_of(&self, parts: &Parts<'_>, empty: &Beginning, generation: Generation) -> Option<Beginning> {
        let has_ended = |removal: &Removal| removal.ended.iter().any(|(time, _)| *time == generation.time);
        let mut undo = Beginning { generation, ..empty.clone() };
        undo.fate.opened.insert(generation.time);
        undo.contributions.add_fate(&undo.fate);

        for (time, removal) in empty.contributions.fate().standing_removals().filter(|(_, it)| has_ended(it)) {
            let is_kept = removal.ended.iter().all(|(_, author)| undo.contributions.sequence_of(*author).is_some());
            if !is_kept || !is_recent(&parts.draft, time) {
                return None;
            }
            undo = self.undo(&undo, time, removal)?;
        }

        // After a loss, this copy may have the tombstone without the record.
        let is_empty = undo.contributions.counting(undo.generation).next().is_none();
        let has_values =
            merge::as_changes(self.fields, self.written).and_then(|it| merge::has_changes(self.fields, &it));
        (!is_empty || has_values == Ok(false)).then_some(undo)
    }

    /// Undoes the removal of the last record whose merged fields equal the written ones.
    fn undo_of_equal(&self, parts: &Parts<'_>, empty: &Beginning) -> Option<Beginning> {
        let shown = merge::shown_fields(self.fields, self.written).ok()?;
        let removals = empty.contributions.fate().standing_removals().rev().take(UNDOABLE_MAX);
        let undos = removals
            .filter(|(time, _)| is_recent(&parts.draft, *time))
            .filter_map(|(time, removal)| self.undo(empty, time, removal));

        // The fate of another undo can arrive before its plain fields.
        let undone = empty.contributions.counting(empty.generation).next().map(|_| empty.clone());
        undone.into_iter().chain(undos).find(|undo| {
            // An old app cannot compare the newer fields.
            let mut counting = undo.contributions.counting(undo.generation);
            !counting.any(|(_, _, it)| merge::changes_later_fields(self.fields, &it.changes))
                && undo.join(self.fields).fields.value(&[]).is_ok_and(|it| it == shown)
        })
    }

    /// Returns `None` if a later record has replaced a contribution that the removal has ended.
    fn undo(&self, empty: &Beginning, removed_at: HybridTime, removal: &Removal) -> Option<Beginning> {
        let mut contributions = empty.contributions.clone();
        let generations = removal.ended.iter().filter_map(|(time, author)| {
            contributions.generation_of(*author).map(|it| (it.time == *time).then_some(it))
        });
        // Without a fate, a copy shows only the generation of the plain fields.
        let generation = generations.collect::<Option<Vec<_>>>()?.into_iter().max().unwrap_or(empty.generation);

        let mut fate = contributions.undo(removed_at, removal, self.time);
        fate.opened.insert(generation.time);
        // The members may have lost the fates that have opened these.
        fate.opened.extend(contributions.counting(empty.generation).map(|(_, _, it)| it.generation.time));
        fate.join(&empty.fate);
        contributions.add_fate(&fate);
        Some(Beginning { generation, contributions, fate, base: None, lacks_values: false })
    }

    fn has_room_for_base(&self, parts: &Parts<'_>) -> Result<bool> {
        let Some(scope) = parts.draft.program().scope_of(self.record, self.key) else { return Ok(true) };
        Ok(Subscription::unsent_writers(parts.draft.rows(), scope)? < UNSENT_WRITERS_MAX)
    }

    fn add_base(&self, parts: &Parts<'_>, beginning: &mut Beginning) -> Option<()> {
        let whole = merge::as_changes(self.fields, self.written).ok()?;
        let changes = JoinedFields::new(self.fields).contribute(&whole, OwnWrite { writer: 0, sequence: 1 }).ok()??;
        check_size(Some(&changes)).ok()?;

        let generation = beginning.generation;
        let base = Contribution { generation, changes };
        let (secret, author) = base_author(parts.draft.program(), self.record, self.key, &base);

        let contributions = &mut beginning.contributions;
        contributions.fate().verdict().counts(generation, generation, author).then_some(())?;
        if let Some(sequence) = contributions.sequence_of(author) {
            return (sequence == 1).then_some(());
        }

        contributions.add(author, 1, &base);
        let timestamp = Timestamp { time: HybridTime::default(), writer: author };
        beginning.base =
            Some((secret, Row::new(self.record, self.key.clone(), timestamp, 1, Content::Contribution(base))));
        Some(())
    }
}

/// Returns the author that a contribution has if it is a base. A device proves its authors with their secrets, so the hash is the secret.
pub(crate) fn base_author(
    program: &Program,
    record: RecordId,
    key: &[u8],
    base: &Contribution,
) -> (WriterSecret, WriterId) {
    let name = [&record.0.to_be_bytes()[..], &base.generation.time.0.to_be_bytes(), key, &base.changes].concat();
    let secret = WriterSecret::of_base(&name);
    (secret, secret.writer(program.scope_of(record, key).unwrap_or(ScopeId::of(&[]))))
}

impl Beginning {
    pub(crate) fn has_base(&self) -> bool {
        self.base.is_some()
    }

    pub(crate) fn join(&self, fields: NewMergedFields) -> Join {
        Join::of(&self.contributions, fields, self.generation)
    }

    pub(crate) fn store(self, parts: &mut Parts<'_>, record: RecordId, key: &Bytes) -> Result<()> {
        match self.base {
            Some((secret, base)) if parts.writes.scopes().role() == CopyRole::Device => {
                store_unsent(parts, &base, secret)?
            }
            Some((_, base)) => parts.own.relay(&mut parts.draft, parts.writes, base)?,
            None => {}
        }
        store_fate(parts, record, key, self.fate)
    }
}
