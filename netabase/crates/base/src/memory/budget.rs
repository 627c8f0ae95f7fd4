//! Divides the memory budget. It is pure, except that a default reads the limits of the machine.
//!
//! 32 MiB are fixed: threads, the journals, the caches of the log and of the spilled changes, the steps of copies, and what one large
//! sort needs beyond a small part. The rest has 32 units:
//!
//! | Part | Units | At most | What draws on it | When it is full |
//! | --- | --- | --- | --- | --- |
//! | cache | 10, and what the others leave | | the pages of the agreed and of the eventual records | pages are read again |
//! | write buffer | 8 | 128 MiB | the rows that wait for a flush, and those of the running one | writes wait |
//! | queues | 3 | 48 MiB | the leader's queue, commands of clients, bulk calls, unread messages, votes that wait for the store | senders wait |
//! | queries | 3 | 128 MiB | sorts, their results between two pages, and the rows of an index that is not built yet | sorts wait or read values again, and rows move to a file |
//! | sync | 2 | 128 MiB | joins, bases of patches, the lists and vectors of devices, the rights of watches, the rows for the next increment of a backup | they are read or sent again |
//! | allocator | 6 | | memory that is freed, but not given back yet, and pages that are partly in use | it is given back |

use super::machine;
use crate::error::{Error, Result};

/// The rows that a copy, a compaction or a replay has in memory at a time. Small rows take several times their size.
pub const STEP_BYTES: usize = MIB;
/// The cache of a file that is written or read once, from its start to its end.
pub const SMALL_CACHE_BYTES: usize = 2 * MIB;
pub const LOG_CACHE_BYTES: usize = 4 * MIB;

const MIB: usize = 1 << 20;
const FIXED_BYTES: usize = 32 * MIB;
const UNITS: usize = 32;

/// The smallest budget has this size, and room for the open rounds with one of the largest records each.
const BASE_BYTES_MIN: usize = 48 * MIB;
const RECORDS_MIN: usize = 16;
const USUAL_RECORD_BYTES_MAX: usize = MIB;

/// By default, the program gets two thirds of the machine or the container.
const DEFAULT_PARTS: usize = 3;
/// The write buffer then has its largest size.
pub const NODE_DEFAULT_BYTES_MAX: usize = 640 * MIB;
/// For a client, a `Store`, and a node on a machine of unknown size.
const MODEST_BYTES: usize = 192 * MIB;

/// Writes that are durable only after their flush gain nothing from larger ones.
const BATCH_BYTES_MAX: usize = 8 * MIB;

/// Two full rounds.
const COLLECTED_BYTES_MIN: usize = 8 * MIB;

/// A part of the budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Cache,
    WriteBuffer,
    Queues,
    Queries,
    Sync,
}

impl Part {
    pub const ALL: [Part; 5] = [Part::Cache, Part::WriteBuffer, Part::Queues, Part::Queries, Part::Sync];
}

/// The size of each part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    bytes: usize,
    /// The files with records, which divide the cache.
    stores: usize,
    /// What a test has set, instead of a share of the budget.
    cache_bytes: Option<usize>,
    write_buffer_bytes: Option<usize>,
}

/// The same on every machine, for tools and tests.
impl Default for Budget {
    fn default() -> Self {
        Budget { bytes: MODEST_BYTES, stores: 1, cache_bytes: None, write_buffer_bytes: None }
    }
}

impl Budget {
    /// Returns the budget that the program has chosen for a node, or else the default.
    pub fn of_node(chosen_bytes: Option<usize>, record_bytes_max: usize) -> Result<Budget> {
        let default = |limit: usize| (limit / DEFAULT_PARTS).min(NODE_DEFAULT_BYTES_MAX);
        Budget::choose(chosen_bytes, record_bytes_max, || machine::limit_bytes().map_or(MODEST_BYTES, default))
    }

    /// The same for a client or a `Store`.
    pub fn of_app(chosen_bytes: Option<usize>) -> Result<Budget> {
        let default = |limit: usize| (limit / DEFAULT_PARTS).min(MODEST_BYTES);
        Budget::choose(chosen_bytes, USUAL_RECORD_BYTES_MAX, || machine::limit_bytes().map_or(MODEST_BYTES, default))
    }

    fn choose(chosen_bytes: Option<usize>, record_bytes_max: usize, default: impl FnOnce() -> usize) -> Result<Budget> {
        let bytes_min = BASE_BYTES_MIN + RECORDS_MIN * record_bytes_max.max(USUAL_RECORD_BYTES_MAX);
        let bytes = chosen_bytes.unwrap_or_else(|| default().max(bytes_min));
        if bytes >= bytes_min {
            return Ok(Budget { bytes, ..Budget::default() });
        }

        let mib_min = bytes_min.div_ceil(MIB);
        let mut reason =
            format!("{bytes} bytes are too few: set at least {mib_min} MiB, as `memory_bytes({mib_min} << 20)`");
        if record_bytes_max > USUAL_RECORD_BYTES_MAX {
            reason += &format!(", since a record may have {record_bytes_max} bytes");
        }
        Err(Error::Configuration { option: "memory_bytes", reason })
    }

    /// Divides the cache between the agreed and the eventually consistent records, if the schema has both.
    #[must_use]
    pub fn with_two_stores(self, has_both: bool) -> Self {
        Budget { stores: if has_both { 2 } else { 1 }, ..self }
    }

    /// Gives each store a cache of this size.
    #[must_use]
    pub fn with_cache_bytes(self, cache_bytes: Option<usize>) -> Self {
        Budget { cache_bytes, ..self }
    }

    #[must_use]
    pub fn with_write_buffer_bytes(self, write_buffer_bytes: Option<usize>) -> Self {
        Budget { write_buffer_bytes, ..self }
    }

    pub fn bytes(self) -> usize {
        self.bytes
    }

    pub fn bytes_of(self, part: Part) -> usize {
        match (part, self.cache_bytes, self.write_buffer_bytes) {
            (Part::Cache, Some(bytes), _) => bytes.saturating_mul(self.stores),
            (Part::WriteBuffer, _, Some(bytes)) => bytes.saturating_mul(2),
            _ => self.share_of(part),
        }
    }

    fn share_of(self, part: Part) -> usize {
        match part {
            Part::Cache => {
                let others: usize = Part::ALL[1..].iter().map(|other| self.share_of(*other)).sum();
                self.bytes - FIXED_BYTES - self.allocator_bytes() - others
            }
            // A larger buffer would make a start after a crash slower.
            Part::WriteBuffer => self.units(8).min(128 * MIB),
            Part::Queues => self.units(3).min(48 * MIB),
            Part::Queries => self.units(3).min(128 * MIB),
            Part::Sync => self.units(2).min(128 * MIB),
        }
    }

    fn units(self, units: usize) -> usize {
        (self.bytes - FIXED_BYTES) / UNITS * units
    }

    pub(super) fn allocator_bytes(self) -> usize {
        self.units(6)
    }

    /// Returns the size of the cache of one store.
    pub fn cache_bytes(self) -> usize {
        self.bytes_of(Part::Cache) / self.stores
    }

    /// Returns the size at which a node flushes its agreed rows. It gathers the next ones meanwhile.
    pub fn write_buffer_bytes(self) -> usize {
        self.bytes_of(Part::WriteBuffer) / 2
    }

    /// Returns the size of the rows in one commit of a `Store`, or of eventually consistent records.
    pub fn batch_bytes(self) -> usize {
        (self.share_of(Part::WriteBuffer) / 4).min(BATCH_BYTES_MAX)
    }

    /// Returns the size of the changed rows that one store may keep for a continuous backup.
    pub fn collected_bytes(self) -> usize {
        (self.share_of(Part::Sync) / self.stores).max(COLLECTED_BYTES_MIN)
    }

    /// Returns the size of the records that one bulk call, or the pushes to one peer, may have in flight. They exist in three forms:
    /// as commands, in entries, and as messages.
    pub fn in_flight_bytes(self) -> usize {
        self.share_of(Part::Queues) / 3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_add_up_to_the_budget() {
        for mib in [64, 192, 512, 3_000] {
            let budget = Budget::of_app(Some(mib * MIB)).unwrap();
            let parts: usize = Part::ALL.into_iter().map(|part| budget.bytes_of(part)).sum();
            assert_eq!(FIXED_BYTES + parts + budget.allocator_bytes(), mib * MIB);
            assert!(budget.cache_bytes() >= mib * MIB / 8 && budget.in_flight_bytes() >= MIB, "{mib} MiB");
        }
    }

    #[test]
    fn an_option_replaces_only_its_share() {
        let usual = Budget::default().with_two_stores(true);
        let tuned = usual.with_cache_bytes(Some(MIB)).with_write_buffer_bytes(Some(3 * MIB));
        assert_eq!(usual.cache_bytes(), Budget::default().cache_bytes() / 2);
        assert_eq!([tuned.cache_bytes(), tuned.write_buffer_bytes()], [MIB, 3 * MIB]);
        assert_eq!(tuned.bytes_of(Part::Queues), usual.bytes_of(Part::Queues));
    }

    #[test]
    fn a_budget_has_room_for_the_largest_records() {
        let error = Budget::of_node(Some(192 * MIB), 16 * MIB).unwrap_err();
        assert!(error.to_string().contains("`memory_bytes(304 << 20)`"), "{error}");
        assert!(Budget::of_node(Some(304 * MIB), 16 * MIB).is_ok());
        assert_eq!(Budget::choose(None, 16 * MIB, || MIB).unwrap().bytes(), 304 * MIB);
    }
}
