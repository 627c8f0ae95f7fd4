//! Reads the journal of a log of format 2, and raises a log of format 1 or 2 to the current one.
//!
//! That journal has one checksum for each group, and none for its unused blocks. So damage to its end looks like a torn write.

use redb::Database;
use serde::Deserialize;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::layout::{JournalRecord, META_JOURNAL};
use super::open::old_copy;
use super::open::{self, LogOwner, damaged};
use super::tables;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::schema::codec;
use crate::storage::journal::JournalFile;
use crate::storage::journal::Ring;

const BLOCK_BYTES: usize = 4 << 10;
/// The id (16), the checksum of the rest (8), the generation (8), and the length of the records (4).
const HEADER_BYTES: usize = 36;
const CHECKED_FROM: usize = 24;

/// The row `journal`. Only a log that was not closed has it.
#[derive(Deserialize)]
struct Mark {
    id: [u8; 16],
    generation: u64,
    /// The file has at least this length.
    file_bytes: usize,
}

/// A group with a valid checksum.
struct Group<'f> {
    generation: u64,
    records: &'f [u8],
}

/// Takes over the journal and raises the format, in one commit.
pub(super) fn upgrade(database: &Database, journal: &JournalFile, owner: LogOwner) -> Result<()> {
    let ring = open::read_journal(journal)?;
    if Ring::new(journal, &ring, owner.of_journal()).is_used() {
        return Err(old_copy("`log.redb` is older than `log.journal`"));
    }

    let mut records = Vec::new();
    read_records(database, &ring, &mut records)?;
    let mut mirror = open::load(database, open::last_epoch(database)?)?;
    open::replay(&mut mirror, records)?;
    tables::initialize(database, owner, mirror).map_err(|error| Error::storage("cannot write the consensus log", error))
}

/// Adds the records that redb has not taken over. After an error, `records` has those before the damage.
pub(super) fn read_records(database: &Database, ring: &[u8], records: &mut Vec<JournalRecord>) -> Result<()> {
    let Some(mark) = open::meta::<Mark>(database, META_JOURNAL)? else { return Ok(()) };
    let mut end = 0;
    for at in (0..ring.len()).step_by(BLOCK_BYTES) {
        let Some(group) = group_at(ring, at, &mark.id) else { continue };
        if group.generation > mark.generation {
            return Err(old_copy("`log.redb` is older than `log.journal`"));
        }
        if group.generation < mark.generation {
            if at == 0 && group.generation + 1 < mark.generation {
                return Err(old_copy("`log.journal` is older than `log.redb`"));
            }
            continue;
        }
        if at != end {
            return Err(damaged("a group in `log.journal` does not match its checksum"));
        }
        records.extend(codec::decode::<Vec<JournalRecord>>(group.records).map_err(damaged)?);
        end = (at + HEADER_BYTES + group.records.len()).next_multiple_of(BLOCK_BYTES);
    }

    if !ring.starts_with(&mark.id) || ring.len() < mark.file_bytes {
        return Err(damaged("`log.journal` is missing or truncated, or belongs to another `log.redb`"));
    }
    if ring.get(end..).is_some_and(|tail| tail.starts_with(&mark.id)) && group_at(ring, end, &mark.id).is_none() {
        tracing::warn!("dropped an invalid write at the end of `log.journal`, which Netabase 0.1.2 has written");
    }
    Ok(())
}

/// Returns the group of this journal that starts at `at`. The id is random, so no record of a user looks like a group.
fn group_at<'f>(ring: &'f [u8], at: usize, id: &[u8; 16]) -> Option<Group<'f>> {
    let (checksum, checked) = ring.get(at..)?.strip_prefix(id)?.split_first_chunk()?;
    let (generation, rest) = checked.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let records = rest.get(..usize::try_from(u32::from_be_bytes(*length)).ok()?)?;
    let checked = &checked[..HEADER_BYTES - CHECKED_FROM + records.len()];
    let is_intact = xxh3_64_with_seed(checked, at as u64) == u64::from_be_bytes(*checksum);
    is_intact.then_some(Group { generation: u64::from_be_bytes(*generation), records })
}
