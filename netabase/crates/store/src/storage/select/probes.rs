//! Checks an equality in its index before a record is read.
//!
//! The rows of one index key are small and next to each other, so they are usually in the cache when the records are not. Of the 100 orders
//! of a customer, `and(by_state("open"))` then reads only the 20 open ones.

use std::cell::Cell;

use bytes::Bytes;

use super::candidates::Candidates;
use super::cover::{CheckSet, Part, first_key};
use crate::error::Result;
use crate::schema::{Bounds, RecordId};
use crate::storage::{Rows, layout};

/// A probe gains one for each record that it excludes, and loses one for each other. At zero it costs more than it saves, and ends.
const FIRST_CREDIT: u8 = 3;
const CREDIT_MAX: u8 = 32;

#[derive(Default)]
pub(super) struct Probes {
    all: Vec<Probe>,
    /// Whether they decide all conditions, together with the rows that the query reads.
    pub(super) decide: bool,
}

struct Probe {
    /// The row of a record has its key after this.
    prefix: Bytes,
    keys: Bounds,
    credit: Cell<u8>,
}

impl Probes {
    /// The rows that the query reads have `met` some checks already.
    pub(super) fn new(record: RecordId, candidates: &Candidates, mut met: CheckSet) -> Probes {
        let mut all = Vec::new();
        for cover in &candidates.covers {
            if let Some((Part { index: Some(index), keys: Some(keys), .. }, bounds)) = cover.only_range()
                && !met.includes(cover.meets)
            {
                let prefix = layout::index_key_prefix(record, *index, first_key(bounds));
                all.push(Probe { prefix, keys: keys.clone(), credit: Cell::new(FIRST_CREDIT) });
                met = met.with(cover.meets);
            }
        }
        Probes { all, decide: met == candidates.all_checks }
    }

    /// Returns the probe for the rows of one side of an `or`.
    pub(super) fn of_side(record: RecordId, part: &Part) -> Probes {
        let prefixes = part.also.iter().map(|(index, key)| layout::index_key_prefix(record, *index, key));
        let probe = |prefix| Probe { prefix, keys: Bounds::everything(), credit: Cell::new(FIRST_CREDIT) };
        Probes { all: prefixes.map(probe).collect(), decide: false }
    }

    /// Returns `true` only if the record with this key lacks one of the rows. With `asks_all`, it always does so then.
    #[inline]
    pub(super) fn exclude<R: Rows + ?Sized>(&self, source: &R, key: &[u8], asks_all: bool) -> Result<bool> {
        for Probe { prefix, keys, credit } in self.all.iter().filter(|probe| asks_all || probe.credit.get() > 0) {
            if !keys.contains(key) || source.get(&[prefix, key].concat())?.is_none() {
                credit.set(CREDIT_MAX.min(credit.get() + 1));
                return Ok(true);
            }
            credit.set(credit.get().saturating_sub(1));
        }
        Ok(false)
    }
}
