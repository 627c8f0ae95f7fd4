//! Reads of records whose lease may be renewed during a transaction, such as the check of a lock.
//!
//! A renewal writes the record, so the commit has a conflict. But the closure depends only on a condition, such as the
//! holder. If the new record meets it, too, the same writes are sent again with a read of the new record.
//!
//! Invariants:
//! - The log checks each commit as usual, so the condition holds in the round in which the writes are applied.
//! - If the closure has also read the record in the usual way, or the condition was not met, every change of it is a
//!   conflict.

use std::sync::Arc;

use super::Run;
use crate::command::{Read, Transaction};
use crate::error::Result;
use crate::handle::{Origin, Tx};
use crate::read::StoredType;
use crate::read::typed::decode_found;
use crate::schema::{Key, RecordId, RecordOf, Schema};
use crate::sync::lock;

/// The renewable reads of one run.
#[derive(Default)]
pub(super) struct RenewableReads {
    reads: Vec<RenewableRead>,
    /// The expiring records that were read in the usual way.
    excluded: Vec<(RecordId, Vec<u8>)>,
}

struct RenewableRead {
    record: StoredType,
    key: Vec<u8>,
    condition: Condition,
}

/// Returns whether a stored value meets the condition of a read.
type Condition = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

impl<S: Schema> Tx<S> {
    /// Reads an expiring record. A later write of it is no conflict if both records meet the condition.
    #[cfg_attr(not(feature = "coordination"), allow(dead_code, reason = "only locks are renewed"))]
    pub(crate) async fn get_renewable<R: RecordOf<S>>(
        &self,
        key: &R::Key,
        condition: impl Fn(&R) -> bool + Send + Sync + 'static,
    ) -> Result<Option<R>> {
        let record = StoredType::of::<S, R>();
        let key = key.to_bytes();
        let found = decode_found::<R>(self.run.snapshot.get(record, key.clone()).await?)?;
        let mut renewable = lock(&self.run.renewable_reads);
        if found.as_ref().is_some_and(&condition) {
            let condition = Box::new(move |value: &[u8]| R::__decode(value).is_ok_and(|record| condition(&record)));
            renewable.reads.push(RenewableRead { record, key, condition });
        } else {
            renewable.exclude(record.id, &key);
        }
        Ok(found)
    }
}

impl RenewableReads {
    /// Returns their record type, which is that of locks.
    pub(super) fn record(&self) -> Option<RecordId> {
        self.reads.first().map(|read| read.record.id)
    }

    pub(super) fn exclude(&mut self, record: RecordId, key: &[u8]) {
        self.excluded.push((record, key.to_vec()));
    }

    /// Reads the records again after a conflict. If they were only renewed, replaces their reads in the transaction, and
    /// returns `true`.
    pub(super) async fn renew(&self, origin: &Origin, transaction: &mut Arc<Transaction>) -> bool {
        if self.reads.is_empty() {
            return false;
        }
        // After an error, the closure runs again, and gets the error itself.
        let renewed = self.read_again(origin).await.unwrap_or_default();
        let mut has_changed = false;
        let transaction = Arc::make_mut(transaction);
        transaction.computed = None;
        for read in &mut transaction.reads {
            let Read::Record { record, key, round } = read else { continue };
            let new_round = renewed.iter().find_map(|new| match new {
                Read::Record { record: of, key: at, round } if (*of, at) == (*record, &*key) => Some(*round),
                _ => None,
            });
            let is_excluded = || self.excluded.iter().any(|(of, at)| of == record && *at == *key);
            if let Some(new_round) = new_round.filter(|new_round| *new_round != *round && !is_excluded()) {
                (*round, has_changed) = (new_round, true);
            }
        }
        has_changed
    }

    /// Returns the new reads, or none if a record does not meet its condition.
    async fn read_again(&self, origin: &Origin) -> Result<Vec<Read>> {
        let run = Run::begin(origin, &Arc::default()).await?;
        let mut are_met = true;
        for RenewableRead { record, key, condition } in &self.reads {
            are_met &= run.snapshot.get(*record, key.clone()).await?.is_some_and(|value| condition(&value));
        }
        let ended = run.snapshot.end(are_met, true).await?;
        Ok(if are_met && !ended.again { ended.transaction.reads } else { Vec::new() })
    }
}
