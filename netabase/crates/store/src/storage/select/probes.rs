//! Checks an equality in its index before a record is read.
//!
//! The rows of one index key are small and next to each other, so they are usually in the cache when the records are not. Of the 100 orders
//! of a customer, `and(by_state("open"))` then reads only the 20 open ones.

use std::cell::Cell;

use bytes::Bytes;

use super::cover::Cover;
use crate::error::Result;
use crate::schema::RecordId;
use crate::storage::Rows;

/// A probe gains one for each record that it excludes, and loses one for each other. At zero it costs more than it saves, and ends.
const FIRST_CREDIT: u8 = 3;
const CREDIT_MAX: u8 = 32;

#[derive(Default)]
pub(super) struct Probes(Vec<Probe>);

struct Probe {
    /// The row of a record has its key after this.
    prefix: Bytes,
    credit: Cell<u8>,
}

impl Probes {
    /// Each record of the result must have a row in each of these covers.
    pub(super) fn in_all<'c>(record: RecordId, covers: impl Iterator<Item = &'c Cover>) -> Probes {
        let prefixes = covers.filter_map(|cover| cover.prefix_of_only_key(record));
        Probes(prefixes.map(|prefix| Probe { prefix, credit: Cell::new(FIRST_CREDIT) }).collect())
    }

    /// Returns `true` only if the record with this key lacks one of the rows.
    #[inline]
    pub(super) fn exclude<R: Rows + ?Sized>(&self, source: &R, key: &[u8]) -> Result<bool> {
        for Probe { prefix, credit } in self.0.iter().filter(|probe| probe.credit.get() > 0) {
            if source.get(&[prefix, key].concat())?.is_none() {
                credit.set(CREDIT_MAX.min(credit.get() + 1));
                return Ok(true);
            }
            credit.set(credit.get() - 1);
        }
        Ok(false)
    }
}
