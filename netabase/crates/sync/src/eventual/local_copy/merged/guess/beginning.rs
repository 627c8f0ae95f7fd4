//! Decides with which merged fields a record begins if its key has none, or another one than the writer has read.
//!
//! | The merged fields of the write | The record |
//! | --- | --- |
//! | were read from a record that was removed since | gets its contributions back, also those that the writer has never seen |
//! | were read elsewhere | starts from a *base*, whose author is the hash of its content. So equal copies count once |
//! | have only changes | starts empty |
//!
//! The stamp of the read says which removals to undo. Without one, that is the last removal, unless an earlier record is equal.

use bytes::Bytes;

use super::moves::has_moved_to;
use crate::error::Result;
use crate::eventual::local_copy::device::subscription::{Subscription, store_unsent};
use crate::eventual::local_copy::merged::contributions::Contributions;
use crate::eventual::local_copy::merged::fate::{Fate, Removal, plain_hash, was_read};
use crate::eventual::local_copy::merged::join::Join;
use crate::eventual::local_copy::merged::merges::check_size;
use crate::eventual::local_copy::merged::own_fates::store_fate;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::program::Program;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::tombstones::is_recent;
use crate::eventual::row::{Content, Contribution, CurrentWrite, Generation, HybridTime, Row, Timestamp, WriterId};
use crate::eventual::scopes::{ScopeId, WriterSecret};
use crate::schema::merge::{JoinedFields, Mark, NewMergedFields, OwnWrite, Stamp};
use crate::schema::{RecordId, merge};

/// How many of the last removals of a key an undo without a stamp compares with its record.
const UNDOABLE_MAX: usize = 8;
/// Each unsent base is a writer of its device, and makes each upload slower. Further copies get no shared base.
const UNSENT_WRITERS_MAX: usize = 64;

/// A write that may need other contributions than those which count now.
pub(crate) struct Creation<'c> {
    pub(crate) fields: NewMergedFields,
    pub(crate) record: RecordId,
    pub(crate) key: &'c Bytes,
    pub(crate) replaced: Option<&'c CurrentWrite>,
    pub(crate) time: HybridTime,
    pub(crate) plain: &'c Bytes,
    /// The merged fields of the write before their changes.
    pub(crate) read: Bytes,
    /// Whether they were read under this key. Otherwise only an equal value is an undo.
    pub(crate) was_read_here: bool,
    /// That of this read.
    pub(crate) stamp: Option<&'c Stamp>,
}

/// Nothing of it is stored before [`store`](Self::store), so the write can still be refused.
#[derive(Clone)]
pub(crate) struct Beginning {
    generation: Generation,
    /// They include the fate and the base.
    contributions: Contributions,
    fate: Fate,
    base: Option<(WriterSecret, Row)>,
    /// Whether the write must add the part that it has read as a change of its own.
    pub(crate) lacks_read_part: bool,
    /// If the record moves back, the merged fields from which that change starts.
    pub(crate) before_move: Option<Bytes>,
}

impl Creation<'_> {
    /// For a key without a record.
    pub(crate) fn begin(&self, parts: &Parts<'_>, copied_from: Option<u64>) -> Result<Beginning> {
        let mut beginning = self.empty(parts)?;
        if let Some(mut undo) = self.stamped_undo(parts, &beginning).or_else(|| self.unstamped_undo(parts, &beginning))
        {
            // No contribution names the generation of an empty record. In another one, it would not combine with concurrent writes.
            if undo.contributions.iter().next().is_none()
                && let Some(remains) = parts.writes.remains().get(&parts.draft, self.record, self.key)?
                && !remains.is_key_reused
            {
                undo.generation = remains.generation.unwrap_or(undo.generation);
            }
            return Ok(undo);
        }
        if let Some(source) = copied_from
            && has_moved_to(parts, self.record, self.key, source)?
            && let Some(undo) = self.move_back(parts, &beginning)
        {
            return Ok(undo);
        }

        // The removed record may have had other readers. No fate has opened this generation, so it hides all earlier ones, also
        // the edits and the undos that have not arrived yet.
        let follows_removal = self.replaced.is_some_and(|write| write.generation.is_none());
        if follows_removal && parts.draft.program().has_read_rule(self.record) {
            beginning.generation.time = beginning.generation.time.next(0);
        }

        self.copy_into(parts, beginning)
    }

    /// Others may still be editing the record under this key, so it must return with its own contributions.
    fn move_back(&self, parts: &Parts<'_>, empty: &Beginning) -> Option<Beginning> {
        let (removed_at, removal) = empty.contributions.fate().standing_removals().next_back()?;
        if !is_recent(&parts.draft, removed_at) || !self.keeps_readers(parts, removal) {
            return None;
        }

        let undo = self.undo(empty, removed_at, removal)?;
        let before_move = undo.join(self.fields).fields.value(&[]).ok()?;
        Some(Beginning { lacks_read_part: true, before_move: Some(before_move), ..undo })
    }

    fn has_read(&self, stored: &Bytes) -> bool {
        merge::read_part(self.fields, stored).is_ok_and(|shown| shown == self.read)
    }

    fn copy_into(&self, parts: &Parts<'_>, mut beginning: Beginning) -> Result<Beginning> {
        if merge::has_read_part(self.fields, &self.read) == Ok(true) {
            beginning.lacks_read_part =
                !self.has_room_for_base(parts)? || self.add_base(parts, &mut beginning).is_none();
        }
        Ok(beginning)
    }

    /// For a key whose record has the value `stored`. A concurrent write, or an app that creates missing records, may have brought it
    /// back after a removal. Returns `None` if the put stores only its changes.
    pub(crate) fn resume(&self, parts: &Parts<'_>, stored: &Bytes) -> Result<Option<Beginning>> {
        let current = self.empty(parts)?;
        let counting = Vec::from_iter(current.contributions.counting_marks(current.generation));
        let Some(stamp) = self.stamp else {
            if !counting.is_empty() || merge::has_read_part(self.fields, &self.read) != Ok(true) {
                return Ok(None);
            }
            // Nobody has written into this record, so the read is that of a removed one.
            let refill = self.unstamped_undo(parts, &current).map_or_else(|| self.copy_into(parts, current), Ok)?;
            return Ok(Some(refill));
        };

        let is_same_record = stamp.names(Mark::of_empty_record(current.generation.time.0))
            || counting.iter().any(|mark| stamp.names(*mark));

        // An equal record is a copy of the removed one, so an undo would double it.
        let was_removed = current.contributions.fate().verdict().ended_sources().any(|source| was_read(stamp, source));
        if !was_removed || self.has_read(stored) {
            return Ok(None);
        }
        Ok(match self.stamped_undo(parts, &current) {
            Some(undo) => Some(undo),
            None if is_same_record => None,
            None => Some(self.copy_into(parts, current)?),
        })
    }

    fn empty(&self, parts: &Parts<'_>) -> Result<Beginning> {
        let mut contributions = Contributions::load(parts.draft.rows(), self.record, self.key)?;
        let tombstone = self.replaced.filter(|write| write.generation.is_none());
        let fate = tombstone.map(|write| contributions.rest_of_removal(write.timestamp.time)).unwrap_or_default();
        contributions.add_fate(&fate);

        let generation = self.replaced.map(CurrentWrite::next_generation).unwrap_or_default();
        Ok(Beginning { generation, contributions, fate, base: None, lacks_read_part: false, before_move: None })
    }

    /// Undoes the removals that have ended the record with the stamp. Returns `None` unless all that was read then counts.
    fn stamped_undo(&self, parts: &Parts<'_>, empty: &Beginning) -> Option<Beginning> {
        let stamp = self.stamp?;
        let standing = || empty.contributions.fate().standing_removals();
        let mut removals =
            Vec::from_iter(standing().filter(|(_, it)| it.ended.iter().any(|source| was_read(stamp, *source))));
        if stamp.contributions().next().is_none() {
            // The record was empty when it was read. Others may have typed into its generation since.
            let filled =
                standing().rfind(|(_, it)| it.ended.iter().any(|(time, _)| stamp.names(Mark::of_empty_record(time.0))));
            removals.push(filled.or_else(|| standing().next_back().filter(|(_, it)| it.ended.is_empty()))?);
        }
        // The fate of another undo can arrive before its plain fields.
        if removals.is_empty() && !self.keeps_readers(parts, &Removal::default()) {
            return None;
        }

        let mut undo = empty.clone();
        for (time, removal) in removals {
            if !is_recent(&parts.draft, time) || !self.keeps_readers(parts, removal) {
                return None;
            }
            undo = self.undo(&undo, time, removal)?;
        }

        let counting = Vec::from_iter(undo.contributions.counting_marks(undo.generation));
        let is_whole = stamp.contributions().all(|read| counting.iter().any(|mark| mark.covers(read)));
        is_whole.then_some(undo)
    }

    /// An undo can show more than its writer has sent. Under a read rule, that needs the plain fields of the removed record, and so
    /// its readers.
    fn keeps_readers(&self, parts: &Parts<'_>, removal: &Removal) -> bool {
        !parts.draft.program().has_read_rule(self.record) || removal.plain == Some(plain_hash(self.plain))
    }

    /// Undoes the removal of the last record that equals what was read. For a read under this key that has no stamp, the last
    /// removal is the second choice.
    fn unstamped_undo(&self, parts: &Parts<'_>, empty: &Beginning) -> Option<Beginning> {
        let fate = Some(empty.contributions.fate()).filter(|fate| !fate.removals.is_empty())?;
        let has_read_part = merge::has_read_part(self.fields, &self.read) == Ok(true);
        let takes_last = self.was_read_here && self.stamp.is_none();
        if !has_read_part && !takes_last {
            return None;
        }

        let removals =
            fate.standing_removals().rev().take(UNDOABLE_MAX).filter(|(time, _)| is_recent(&parts.draft, *time));
        let mut undos =
            Vec::from_iter(removals.filter_map(|(time, removal)| Some((self.undo(empty, time, removal)?, removal))));
        // Otherwise the right record may be none of the candidates, or may lack a part.
        let mut ended = fate.standing_removals().flat_map(|(_, removal)| &removal.ended);
        let has_all = undos.len() == fate.standing_removals().count()
            && empty.contributions.erased().is_empty()
            && ended.all(|(_, author)| empty.contributions.sequence_of(*author).is_some());
        // Up to 0.1.3, members stored no fate, and discarded the changes that arrived together with a removal.
        let has_fate = empty.fate.opened.is_empty();

        // The fate of another undo can arrive before its plain fields.
        let undone = Removal::default();
        if empty.contributions.counting(empty.generation).next().is_some() {
            undos.insert(0, (empty.clone(), &undone));
        }

        let is_equal =
            |undo: &Beginning| undo.join(self.fields).fields.value(&[]).is_ok_and(|value| value == self.read);
        let mut chosen = undos.iter().position(|(undo, _)| has_read_part && is_equal(undo));
        if chosen.is_none() && takes_last && has_fate && has_all {
            chosen = undos.iter().position(|(_, removal)| self.keeps_readers(parts, removal));
        }
        Some(undos.swap_remove(chosen?).0)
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
        Some(Beginning { generation, contributions, fate, base: None, lacks_read_part: false, before_move: None })
    }

    fn has_room_for_base(&self, parts: &Parts<'_>) -> Result<bool> {
        let Some(scope) = parts.draft.program().scope_of(self.record, self.key) else { return Ok(true) };
        Ok(Subscription::unsent_writers(parts.draft.rows(), scope)? < UNSENT_WRITERS_MAX)
    }

    fn add_base(&self, parts: &Parts<'_>, beginning: &mut Beginning) -> Option<()> {
        let whole = merge::as_changes(self.fields, &self.read, None).ok()?;
        let changes = JoinedFields::new(self.fields)
            .contribute(&whole, OwnWrite { writer: 0, sequence: 1, is_update: false })
            .ok()??;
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
