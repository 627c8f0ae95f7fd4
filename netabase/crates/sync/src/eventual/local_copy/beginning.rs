//! Decides with which merged fields a record begins if its key has none.
//!
//! | The merged fields of the write | The record |
//! | --- | --- |
//! | were read from a record that was removed since | gets its contributions back, also those that the writer has never seen |
//! | were read elsewhere | starts from a *base*, whose author is the hash of its content. So equal copies count once |
//! | have only changes | starts empty |

use bytes::Bytes;

use super::contributions::Contributions;
use super::device::subscription::{Subscription, store_unsent};
use super::fate::{Fate, Removal, plain_hash};
use super::join::Join;
use super::merged::check_size;
use super::own_fates::store_fate;
use super::parts::Parts;
use super::scope_writers::CopyRole;
use super::tombstones::is_recent;
use crate::error::Result;
use crate::eventual::row::{Content, Contribution, CurrentWrite, Generation, HybridTime, Row, Timestamp};
use crate::eventual::scopes::{ScopeId, WriterSecret};
use crate::schema::merge::{JoinedFields, NewMergedFields, OwnWrite};
use crate::schema::{RecordId, merge};

/// How many of the last removals of a key an undo compares with its record.
const UNDOABLE_MAX: usize = 8;
/// Each unsent base is a writer of its device, and makes each upload slower. Further copies get no shared base.
const UNSENT_WRITERS_MAX: usize = 64;

/// A write to a key without merged fields.
pub(super) struct Creation<'c> {
    pub(super) fields: NewMergedFields,
    pub(super) record: RecordId,
    pub(super) key: &'c Bytes,
    pub(super) replaced: Option<&'c CurrentWrite>,
    pub(super) time: HybridTime,
    pub(super) plain: &'c Bytes,
    /// The merged fields of the write before their changes.
    pub(super) read: Bytes,
    /// Whether they were read under this key. Otherwise only an equal value is an undo.
    pub(super) was_read_here: bool,
}

/// Nothing of it is stored before [`store`](Self::store), so the write can still be refused.
#[derive(Clone)]
pub(super) struct Beginning {
    generation: Generation,
    /// They include the fate and the base.
    contributions: Contributions,
    fate: Fate,
    base: Option<(WriterSecret, Row)>,
    /// Whether the write must add the part that it has read as a change of its own.
    pub(super) lacks_read_part: bool,
}

/// A removed record that a write may mean.
struct Candidate {
    undo: Beginning,
    /// Its merged fields.
    value: Bytes,
    /// Whether those lack more than half of what was read.
    lacks_most: bool,
}

impl Creation<'_> {
    pub(super) fn begin(&self, parts: &Parts<'_>) -> Result<Beginning> {
        let mut beginning = self.empty(parts)?;
        if let Some(Candidate { mut undo, value, lacks_most }) = self.best_undo(parts, &beginning) {
            // Others have rewritten the text, or it is that of another record. The user must not lose what the put shows.
            let words = lacks_most.then(|| merge::missing_words(self.fields, &self.read, &value).ok()).flatten();
            let words = words.filter(|words| merge::has_read_part(self.fields, words) == Ok(true));
            if words.is_none_or(|words| self.add_base(parts, &mut undo, &words).is_some()) {
                return Ok(undo);
            }
        }

        // The removed record may have had other readers. No fate has opened this generation, so it hides all earlier ones, also
        // the edits and the undos that have not arrived yet.
        let follows_removal = self.replaced.is_some_and(|write| write.generation.is_none());
        if follows_removal && parts.draft.program().has_read_rule(self.record) {
            beginning.generation.time = beginning.generation.time.next(0);
        }

        self.copy_into(parts, beginning)
    }

    fn copy_into(&self, parts: &Parts<'_>, mut beginning: Beginning) -> Result<Beginning> {
        if merge::has_read_part(self.fields, &self.read) == Ok(true) {
            beginning.lacks_read_part =
                !self.has_room_for_base(parts)? || self.add_base(parts, &mut beginning, &self.read).is_none();
        }
        Ok(beginning)
    }

    /// For a record that exists, but lacks most of what was read. A concurrent write, or an app that creates missing records, may have
    /// brought it back after a removal.
    pub(super) fn refill(&self, parts: &Parts<'_>, stored: &Bytes) -> Result<Option<Beginning>> {
        let Some((size, missing)) = self.size().zip(self.missing_in(stored)) else { return Ok(None) };
        if 2 * missing <= size {
            return Ok(None);
        }

        let empty = self.empty(parts)?;
        let current: Vec<_> = empty.contributions.counting(empty.generation).map(|(author, ..)| author).collect();
        let undo = self.best_undo(parts, &empty).filter(|best| !best.lacks_most).map(|best| best.undo);
        // Nobody has written into this record, so the read is that of a removed one.
        if current.is_empty() {
            return undo.map_or_else(|| self.copy_into(parts, empty), Ok).map(Some);
        }

        // The read may also be that of this record, before others have rewritten it. So no text may return that it lacks. And counters
        // alone do not tell one record from another.
        let equals_read = |undo: &Beginning| {
            let mut revived = undo.join(self.fields).fields;
            current.iter().for_each(|author| revived.exclude(author.0, u64::MAX));
            revived.value(&[]).is_ok_and(|value| value == self.read || self.has_same_texts(&value))
        };
        Ok(undo.filter(|undo| size > (self.fields)().len() && equals_read(undo)))
    }

    fn has_same_texts(&self, value: &Bytes) -> bool {
        let has_more = |one: &[u8], other: &[u8]| {
            merge::missing_words(self.fields, one, other).and_then(|words| merge::has_read_part(self.fields, &words))
        };
        let has_text = JoinedFields::new(self.fields).value(&[]).and_then(|empty| has_more(value, &empty));
        has_text == Ok(true) && has_more(value, &self.read) == Ok(false) && has_more(&self.read, value) == Ok(false)
    }

    fn missing_in(&self, value: &Bytes) -> Option<usize> {
        merge::missing_in(self.fields, &self.read, value).ok()
    }

    fn size(&self) -> Option<usize> {
        self.missing_in(&JoinedFields::new(self.fields).value(&[]).ok()?)
    }

    fn empty(&self, parts: &Parts<'_>) -> Result<Beginning> {
        let mut contributions = Contributions::load(parts.draft.rows(), self.record, self.key)?;
        let tombstone = self.replaced.filter(|write| write.generation.is_none());
        let fate = tombstone.map(|write| contributions.rest_of_removal(write.timestamp.time)).unwrap_or_default();
        contributions.add_fate(&fate);

        let generation = self.replaced.map(CurrentWrite::next_generation).unwrap_or_default();
        Ok(Beginning { generation, contributions, fate, base: None, lacks_read_part: false })
    }

    /// A key can have had several records. This returns the last one that equals what was read, or else lacks the least of it.
    fn best_undo(&self, parts: &Parts<'_>, empty: &Beginning) -> Option<Candidate> {
        let fate = Some(empty.contributions.fate()).filter(|fate| !fate.removals.is_empty())?;
        let size = self.size().filter(|size| *size > 0 || self.was_read_here)?;

        let removals =
            fate.standing_removals().rev().take(UNDOABLE_MAX).filter(|(time, _)| is_recent(&parts.draft, *time));
        // An undo can show more than its writer has sent. Under a read rule, that needs the plain fields of the removed record, and
        // so its readers.
        let plain = parts.draft.program().has_read_rule(self.record).then(|| plain_hash(self.plain));
        let keeps_readers = |removal: &Removal| plain.is_none() || removal.plain == plain;
        let undos: Vec<_> = removals
            .filter_map(|(time, removal)| Some((self.undo(empty, time, removal)?, keeps_readers(removal))))
            .collect();
        // Otherwise the right record may be none of the candidates, or may lack a part.
        let mut ended = fate.standing_removals().flat_map(|(_, removal)| &removal.ended);
        let has_all = undos.len() == fate.standing_removals().count()
            && empty.contributions.erased().is_empty()
            && ended.all(|(_, author)| empty.contributions.sequence_of(*author).is_some());
        // The fate of another undo can arrive before its plain fields.
        let is_undone = empty.contributions.counting(empty.generation).next().is_some();
        // A member of 0.1.3 stores no fate, and discards the changes that arrive together with a removal.
        let has_fate = empty.fate.opened.is_empty();

        let candidates = undos.into_iter().chain(is_undone.then(|| (empty.clone(), plain.is_none()))).filter_map(
            |(undo, keeps_readers)| {
                let value = undo.join(self.fields).fields.value(&[]).ok()?;
                let missing = self.missing_in(&value)?;
                let may_be_later =
                    self.was_read_here && keeps_readers && ((has_fate && has_all) || (missing == 0 && size > 0));
                let distance = (missing, size > 0 && value != self.read);
                (may_be_later || value == self.read)
                    .then_some((distance, Candidate { undo, value, lacks_most: 2 * missing > size }))
            },
        );
        candidates.min_by_key(|(distance, _)| *distance).map(|(_, best)| best)
    }

    /// Returns `None` if a later record has replaced a contribution that the removal has ended.
    fn undo(&self, empty: &Beginning, removed_at: HybridTime, removal: &Removal) -> Option<Beginning> {
        let mut contributions = empty.contributions.clone();
        let generations = removal.ended.iter().filter_map(|(time, author)| {
            contributions.generation_of(*author).map(|it| (it.time == *time).then_some(it))
        });
        // Peers of 0.1.3 show only the generation of the plain fields.
        let generation = generations.collect::<Option<Vec<_>>>()?.into_iter().max().unwrap_or(empty.generation);

        let mut fate = contributions.undo(removed_at, removal, self.time);
        fate.opened.insert(generation.time);
        // The members may have lost the fates that have opened these.
        fate.opened.extend(contributions.counting(empty.generation).map(|(_, _, it)| it.generation.time));
        fate.join(&empty.fate);
        contributions.add_fate(&fate);
        Some(Beginning { generation, contributions, fate, base: None, lacks_read_part: false })
    }

    fn has_room_for_base(&self, parts: &Parts<'_>) -> Result<bool> {
        let Some(scope) = parts.draft.program().scope_of(self.record, self.key) else { return Ok(true) };
        Ok(Subscription::unsent_writers(parts.draft.rows(), scope)? < UNSENT_WRITERS_MAX)
    }

    fn add_base(&self, parts: &Parts<'_>, beginning: &mut Beginning, value: &Bytes) -> Option<()> {
        let whole = merge::as_changes(self.fields, value, None).ok()?;
        let changes = JoinedFields::new(self.fields)
            .contribute(&whole, OwnWrite { writer: 0, sequence: 1, is_update: false })
            .ok()??;
        check_size(Some(&changes)).ok()?;

        // A device proves its authors with their secrets, so the hash is the secret.
        let generation = beginning.generation;
        let name = [&self.record.0.to_be_bytes()[..], &generation.time.0.to_be_bytes(), self.key, &changes].concat();
        let secret = WriterSecret::of_base(&name);
        let author = secret.writer(parts.draft.program().scope_of(self.record, self.key).unwrap_or(ScopeId::of(&[])));

        let base = Contribution { generation, changes };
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

impl Beginning {
    pub(super) fn has_base(&self) -> bool {
        self.base.is_some()
    }

    pub(super) fn join(&self, fields: NewMergedFields) -> Join {
        Join::of(&self.contributions, fields, self.generation)
    }

    pub(super) fn store(self, parts: &mut Parts<'_>, record: RecordId, key: &Bytes) -> Result<()> {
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
