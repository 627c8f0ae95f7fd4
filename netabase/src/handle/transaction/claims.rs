//! The names under which the transactions of a handle find each other: records, and the ends of ranges.

use std::collections::BTreeSet;

use crate::command::{Read, RecordKey, Transaction, Write};
use crate::schema::Catalog;

/// Of each kind. A transaction that loses on a further read gets its turn from the cluster.
const CLAIMS_MAX: usize = 256;

/// The claims of one run.
#[derive(Default)]
pub(super) struct Claims {
    /// The records that it has read and changed, and its ranges in the types that it has changed.
    pub(super) changed: Vec<RecordKey>,
    /// Those that it has only read.
    pub(super) read: Vec<RecordKey>,
}

impl Claims {
    pub(super) fn of(Transaction { reads, writes, computed, .. }: &Transaction, catalog: &Catalog) -> Claims {
        // A key costs the decoding of its record, so skip the types of which no record was read.
        let read_types = BTreeSet::from_iter(reads.iter().filter_map(|read| match read {
            Read::Record { record, .. } | Read::Hidden { record, .. } => Some(*record),
            _ => None,
        }));
        let candidates = writes.iter().enumerate().filter(|(_, write)| read_types.contains(&write.record()));
        let key_of = |(position, write): (usize, &Write)| {
            let known = computed.as_ref().and_then(|computed| computed.key_of(position));
            Some((write.record(), known.or_else(|| write.key(catalog))?))
        };
        let changed_keys = BTreeSet::from_iter(candidates.take(CLAIMS_MAX).filter_map(key_of));
        let changed_types = BTreeSet::from_iter(writes.iter().map(Write::record));

        let mut claims = Claims::default();
        for read in reads {
            for claim in read.claims() {
                let is_changed = match read {
                    Read::Range(range) => changed_types.contains(&range.record),
                    _ => changed_keys.contains(&claim),
                };
                let list = if is_changed { &mut claims.changed } else { &mut claims.read };
                if list.len() < CLAIMS_MAX {
                    list.push(claim);
                }
            }
        }
        claims
    }
}
