//! Lets the transactions of one handle queue up at the records that they both read and write.
//!
//! Of 32 checkouts that add to the revenue of one shop, only one can commit in a round. The others would all lose, sleep and try again, and
//! some would lose 64 times. So each waits for the place of the shop, in the order of arrival, and then runs its closure again.
//!
//! Invariants:
//! - Places only delay transactions, and no outcome depends on them.
//! - A transaction takes its places in the order of their keys, so no two wait for each other.

use std::collections::{BTreeMap, BTreeSet};

use crate::client::nesting::is_nested;
use crate::cluster::TakenPlace;
use crate::command::{Read, RecordKey, Transaction, Write};
use crate::error::Result;
use crate::handle::Origin;
use crate::schema::Catalog;

/// A transaction with more writes takes no places. Finding their keys would cost more than it is likely to save.
const WRITES_MAX: usize = 16;

/// The places of one transaction. It keeps them from run to run.
#[derive(Default)]
pub(super) struct Places {
    taken: BTreeMap<RecordKey, TakenPlace>,
    /// A transaction waits only once. If each run changes another record, such as the first job of a queue, waiting would not help it.
    has_waited: bool,
}

impl Places {
    /// Takes the places of these records, and leaves all others. Returns whether it has waited for another transaction, which has
    /// probably changed one of them.
    pub(super) async fn move_to(&mut self, origin: &Origin, keys: BTreeSet<RecordKey>) -> Result<bool> {
        self.taken.retain(|key, _| keys.contains(key));
        if self.has_waited || self.taken.len() == keys.len() {
            return Ok(false);
        }

        self.taken.clear();
        for key in keys {
            let place = origin.submitter()?.turns.local_place(&key, is_nested());
            self.has_waited |= !place.is_free();
            self.taken.insert(key, place.take().await);
        }
        Ok(self.has_waited)
    }
}

/// Returns the records that a transaction reads by their keys, and then replaces or removes.
pub(super) fn changed_records(transaction: &Transaction, catalog: &Catalog) -> BTreeSet<RecordKey> {
    let changed = |write: &Write| {
        let (record, key) = key_of(write, catalog)?;
        let is_its_read = |read: &Read| matches!(read, Read::Record { record: of, key: read_key, .. } if *of == record && *read_key == key);
        transaction.reads.iter().any(is_its_read).then_some((record, key))
    };

    if transaction.reads.is_empty() || transaction.writes.len() > WRITES_MAX {
        return BTreeSet::new();
    }
    transaction.writes.iter().filter_map(changed).collect()
}

/// Returns the record that a write replaces or removes.
pub(in crate::handle) fn key_of(write: &Write, catalog: &Catalog) -> Option<RecordKey> {
    match write {
        Write::Put { record, value } => Some((*record, catalog.record(*record)?.stored_rows(value).ok()?.1.key.into())),
        Write::Remove { record, key } => Some((*record, key.clone())),
        _ => None,
    }
}
