//! Decides with which generation and which merged fields a new record begins.
//!
//! | The write | The record |
//! | --- | --- |
//! | is an import, a move or another copy, has values that were read elsewhere, or is a put at a member | starts from a *base*, whose author is the hash of its content. So equal copies are one record, also if a client repeats its put at another member |
//! | has values that the app has built | gets them as changes of this copy |

use bytes::Bytes;

use super::contributions::Contributions;
use super::fate::Fate;
use super::join::Join;
use super::merges::check_size;
use super::own_fates::store_fate;
use super::plain_write::PlainWrite;
use super::verdict::Life;
use crate::command::Write;
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::local_copy::device::subscription::{Subscription, store_unsent};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::row::{Content, Contribution, CurrentWrite, Generation, HybridTime, Row, Timestamp, WriterId};
use crate::eventual::scopes::{ScopeId, WriterSecret};
use crate::schema::merge::{JoinedFields, NewMergedFields, OwnWrite};
use crate::schema::{RecordId, merge};

/// Each unsent base is a writer of its device, and makes each upload slower. Further copies get no shared base.
const UNSENT_WRITERS_MAX: usize = 64;

/// A write to a key without a record.
pub(crate) struct Creation<'c> {
    pub(crate) fields: NewMergedFields,
    pub(crate) key: &'c Bytes,
    pub(crate) replaced: Option<&'c CurrentWrite>,
    pub(crate) write: &'c Write,
    pub(crate) basis: &'c Basis,
}

/// Nothing of it is stored before [`store`](Self::store), so the write can still be refused.
pub(crate) struct Beginning {
    generation: Generation,
    /// They include the base.
    contributions: Contributions,
    fate: Fate,
    base: Option<(WriterSecret, Row)>,
    /// Whether the write must add its values as changes of its own.
    pub(crate) lacks_values: bool,
}

struct Base {
    secret: WriterSecret,
    author: WriterId,
    changes: Bytes,
}

impl Creation<'_> {
    pub(crate) fn begin(&self, parts: &Parts<'_>) -> Result<Beginning> {
        let record = self.write.record();
        let mut contributions = Contributions::load(parts.draft.rows(), record, self.key)?;
        let fate = contributions.last_removal_again();

        // This program cannot show such a record, so the write continues it.
        let unshown = self.replaced.and_then(|write| write.generation);
        let continued = unshown.filter(|_| contributions.verdict().life == Life::Live);
        let epoch = continued.map_or_else(|| contributions.next_epoch(self.replaced), |generation| generation.time);

        let base = if self.is_copy(parts) && self.has_room_for_base(parts)? { self.base(parts, epoch) } else { None };
        let base = base.filter(|base| contributions.sequence_of(base.author).is_none_or(|sequence| sequence == 1));
        let writer = base.as_ref().map_or_else(WriterId::new, |base| base.author);
        let generation = continued.unwrap_or(Generation { time: epoch, writer });

        let lacks_values = base.is_none();
        let new_base = base.filter(|base| contributions.sequence_of(base.author).is_none());
        let base = new_base.map(|Base { secret, author, changes }| {
            let base = Contribution { generation, changes };
            contributions.add(author, 1, &base);
            let timestamp = Timestamp { time: HybridTime::default(), writer: author };
            (secret, Row::new(record, self.key.clone(), timestamp, 1, Content::Contribution(base)))
        });

        let plain = PlainWrite { generation, time: HybridTime::MAX, carried_times: None };
        Ok(Beginning { generation, contributions: contributions.with_plain(Some(plain)), fate, base, lacks_values })
    }

    fn is_copy(&self, parts: &Parts<'_>) -> bool {
        let is_put_at_member =
            matches!(self.write, Write::Put { .. }) && parts.writes.scopes().role() == CopyRole::Member;
        let was_read = merge::has_changes(self.fields, self.write.payload()) == Ok(false);
        *self.basis != Basis::Nothing || is_put_at_member || was_read
    }

    fn has_room_for_base(&self, parts: &Parts<'_>) -> Result<bool> {
        let Some(scope) = parts.draft.program().scope_of(self.write.record(), self.key) else { return Ok(true) };
        Ok(Subscription::unsent_writers(parts.draft.rows(), scope)? < UNSENT_WRITERS_MAX)
    }

    /// Returns `None` if the merged fields are empty or invalid.
    fn base(&self, parts: &Parts<'_>, epoch: HybridTime) -> Option<Base> {
        let record = self.write.record();
        let whole = merge::as_changes(self.fields, self.write.payload()).ok()?;
        let changes = JoinedFields::new(self.fields).contribute(&whole, OwnWrite { writer: 0, sequence: 1 }).ok()??;
        check_size(Some(&changes)).ok()?;

        // Two programs may read the same file with other defaults. But only an equal put is a repetition.
        let plain = if *self.basis == Basis::Nothing { merge::plain(self.write.payload())? } else { Bytes::new() };
        let name = [&record.0.to_be_bytes()[..], &epoch.0.to_be_bytes(), self.key, &changes, &plain].concat();

        // A device proves its authors with their secrets, so the hash is the secret.
        let secret = WriterSecret::of_base(&name);
        let author = secret.writer(parts.draft.program().scope_of(record, self.key).unwrap_or(ScopeId::of(&[])));
        Some(Base { secret, author, changes })
    }
}

impl Beginning {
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
