//! Reads the unsent writes of a device for an upload, and replaces them by the rows that the member has afterwards.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Subscription;
use crate::error::Result;
use crate::eventual::local_copy::Batch;
use crate::eventual::local_copy::pages::written_row;
use crate::eventual::local_copy::stored::contribution_by;
use crate::eventual::row::{HybridTime, Row, WriterId};
use crate::eventual::scopes::{Decided, Decision, ScopeId, Slot, Upload};
use crate::schema::RecordId;
use crate::storage::Rows;

/// Returns the rows of a record that these writers of the device have made, and no member has accepted.
pub(super) fn unsent_rows(rows: &dyn Rows, record: RecordId, key: &Bytes, own: &[WriterId]) -> Result<Vec<Row>> {
    let mut unsent = Vec::from_iter(written_row(rows, record, key)?);
    for writer in own {
        unsent.extend(contribution_by(rows, record, key, *writer)?);
    }
    unsent.retain(|row| own.contains(&row.timestamp.writer));
    Ok(unsent)
}

impl Subscription {
    /// Returns the first records with unsent writes, apart from `skipped`. `None` if there are none. Rows later than `time_max` are sent without a
    /// time, so that a clock that is ahead loses no write.
    pub(in crate::eventual) fn upload(
        rows: &dyn Rows,
        scope: ScopeId,
        skipped: &BTreeSet<(RecordId, Bytes)>,
        bytes_max: usize,
        time_max: HybridTime,
    ) -> Result<Option<Upload>> {
        let Some(subscription) = Subscription::load(rows, scope)?.filter(|it| !it.is_clearing()) else {
            return Ok(None);
        };
        let (own, mut seen) = (subscription.writers_of(&subscription.secrets), skipped.clone());
        let (mut records, mut bytes) = (Vec::new(), 0);
        for write in subscription.unsent(rows)? {
            let (_, record, key) = write?;
            if bytes >= bytes_max {
                break;
            }
            if seen.insert((record, key.clone())) {
                let mut unsent = unsent_rows(rows, record, &key, &own)?;
                for row in unsent.iter_mut().filter(|row| row.timestamp.time > time_max) {
                    row.timestamp.time = HybridTime::default();
                }
                bytes += unsent.iter().map(Row::bytes).sum::<usize>();
                records.extend((!unsent.is_empty()).then_some(unsent));
            }
        }
        if records.is_empty() {
            return Ok(None);
        }
        let mut above = subscription.vector(rows)?;
        subscription.settled.iter().for_each(|(writer, sequence)| _ = above.raise(writer, sequence));
        Ok(Some(Upload { scope: subscription.scope, secrets: subscription.secrets, above, records }))
    }
}

impl Batch<'_> {
    /// Applies the decisions of a member about an upload.
    pub(in crate::eventual) fn settle(&mut self, upload: &Upload, decided: Decided) -> Result<()> {
        let Some(mut subscription) = self.subscription(ScopeId::of(&upload.scope))? else { return Ok(()) };
        let (own, mut accepted) = (subscription.writers_of(&subscription.secrets), BTreeSet::new());
        for (sent, decision) in upload.records.iter().zip(decided.decisions) {
            let Some(Decision { refusal, slots }) = decision.filter(|it| it.slots.len() == sent.len()) else {
                continue;
            };
            let (record, key) = (sent[0].record, &sent[0].key);
            let unsent = unsent_rows(&self.draft, record, key, &own)?;
            let is_refused = refusal.is_some();
            if let Some(reason) = refusal {
                // A later write contains the refused one. The member decides about both with the next upload.
                if !unsent.iter().map(Row::position).eq(sent.iter().map(Row::position)) {
                    continue;
                }
                if unsent.iter().any(|row| !subscription.handed_over.contains(&row.position())) {
                    self.hand_over(record, key, reason)?;
                }
                // Another member may have accepted the contribution, so its writer must make no other one in its place.
                self.scopes.retire(subscription.id());
            }
            for (row, slot) in sent.iter().zip(slots) {
                let is_unsent = unsent.iter().any(|unsent| unsent.position() == row.position());
                let replacement = match slot {
                    Slot::Sent(position) => {
                        accepted.insert(position);
                        Some(row.accepted_as(position))
                    }
                    _ if !is_unsent => continue,
                    other => {
                        // The unsent row may have replaced one that this member lacks.
                        subscription.writers.iter().for_each(|writer| self.lower(*writer, decided.vector.get(*writer)));
                        if let Slot::Other(row) = other { Some(row) } else { None }
                    }
                };
                if let Some((writer, sequence)) = replacement.as_ref().map(Row::position) {
                    subscription.writers.insert(writer);
                    subscription.settled.raise(writer, sequence);
                }
                if is_unsent {
                    subscription.handed_over.remove(&row.position());
                    if let Some(replacement) = replacement.as_ref().filter(|_| !is_refused) {
                        self.hand_over_if_hidden(&mut subscription, replacement)?;
                    }
                    self.replace_unsent(row, replacement)?;
                }
            }
        }
        // This saves their download. The first write of a writer is its declaration, which a device does not need.
        for (writer, sequence) in accepted {
            if sequence == self.vector.get(writer).max(1) + 1 {
                self.raise(writer, sequence);
            }
        }
        self.store_subscription(subscription)
    }

    fn replace_unsent(&mut self, unsent: &Row, replacement: Option<Row>) -> Result<()> {
        if let Some(row) = replacement {
            let replaced = self.replaced_by(unsent)?;
            if let Ok(mut effect) = self.counted_effect(&row, replaced.as_ref())? {
                effect.skip_if_unchanged();
                self.store(&row, replaced, effect);
                return Ok(());
            }
        }
        self.remove_write(unsent.position(), unsent.record, &unsent.key).map(drop)
    }
}
