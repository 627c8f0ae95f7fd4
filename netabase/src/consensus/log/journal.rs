//! The journal in front of `log.redb`: a ring of groups, each made durable with one write and one sync.
//!
//! ```text
//! │ group │ group         │ group │ groups of earlier generations, or zeros …
//! 0       4 KiB           12 KiB  ▲ end
//! ```
//!
//! A commit of redb writes a dozen pages, however small its change. So acceptances and chosen entries go here first. A commit of
//! redb takes over all groups and names the next generation, which starts at the beginning of the ring again.
//!
//! Invariants:
//! - A group starts at a block, so writing it cannot tear an earlier one.
//! - A group is written only after the previous one was synced. So only the last one can be torn, and it was never answered.
//! - From the moment at which redb names a journal, its first bytes are its id.

use std::io;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::layout::{JournalMark, JournalRecord};
use super::open::damaged;
use crate::entropy;
use crate::error::{Error, Result, is_disk_full};
use crate::machine::RandomAccessFile;
use crate::schema::codec;

const BLOCK_BYTES: usize = 4 << 10;
/// Votes fill the second half while the first one is copied to redb.
const RING_BYTES: usize = 4 << 20;
/// A sync that makes the file longer is slow. So the file grows in steps of this size, which are filled with zeros.
const GROWTH_BYTES: usize = 64 << 10;
/// The id (16), the checksum of the rest (8), the generation (8), and the length of the records (4).
const HEADER_BYTES: usize = 36;
const CHECKED_FROM: usize = 24;

#[derive(Debug)]
pub(super) struct Journal {
    file: RandomAccessFile,
    file_bytes: usize,
    /// The generation that redb names. `None` if redb has everything, and the file does not count.
    mark: Option<JournalMark>,
    /// Where the next group starts.
    end: usize,
}

/// A group with a valid checksum.
struct Group<'f> {
    generation: u64,
    records: &'f [u8],
}

impl Journal {
    /// Opens the journal that redb names, and returns its records. They are durable then.
    ///
    /// # Errors
    /// [`Error::DataDirectory`] if records that were synced may be missing.
    pub(super) fn open(file: RandomAccessFile, mark: Option<JournalMark>) -> Result<(Journal, Vec<JournalRecord>)> {
        let unreadable = |source| Error::storage("cannot read the journal of the consensus log", source);
        let file_bytes = usize::try_from(file.len().map_err(unreadable)?).unwrap_or(usize::MAX).min(RING_BYTES);
        let journal = Journal { file, file_bytes, mark, end: 0 };
        let Some(mark) = mark else { return Ok((journal, Vec::new())) };
        let mut ring = vec![0; file_bytes];
        journal.file.read(0, &mut ring).map_err(unreadable)?;
        let (records, end) = read_records(&ring, mark)?;
        // After a kill or a failed sync, the last group and the length may be only in the cache of the operating system.
        let written = journal.write(0, &ring[..end.min(file_bytes)]);
        written.map_err(|source| Error::storage("cannot write the consensus log", source))?;
        Ok((Journal { end, ..journal }, records))
    }

    /// The generation that redb names. `None` if the journal is not in use.
    pub(super) fn mark(&self) -> Option<JournalMark> {
        self.mark
    }

    pub(super) fn is_half_full(&self) -> bool {
        self.end >= RING_BYTES / 2
    }

    /// Writes and syncs a group. Returns `false`, and does nothing, if the ring has no room for it.
    pub(super) fn append(&mut self, records: &[JournalRecord]) -> io::Result<bool> {
        let Some(mark) = self.mark else { return Ok(false) };
        let group = encode_group(mark, self.end, records)?;
        let end = self.end + group.len();
        if end > RING_BYTES {
            return Ok(false);
        }
        match self.grow(end) {
            // redb may still have free pages.
            Err(error) if is_disk_full(&error) => return Ok(false),
            grown => grown?,
        }
        self.write(self.end, &group)?;
        self.end = end;
        Ok(true)
    }

    /// Returns the mark for the next commit of redb, which must take over all groups. Call [`restart`](Self::restart) after it.
    pub(super) fn next_mark(&mut self) -> io::Result<JournalMark> {
        match self.mark {
            Some(mark) if self.end == 0 => Ok(mark),
            Some(mark) => Ok(JournalMark { generation: mark.generation + 1, file_bytes: self.file_bytes, ..mark }),
            None => {
                self.grow(BLOCK_BYTES)?;
                let mark = JournalMark { id: entropy::bytes(), generation: 0, file_bytes: self.file_bytes };
                self.write(0, &encode_group(mark, 0, &[])?)?;
                Ok(JournalMark { generation: 1, ..mark })
            }
        }
    }

    /// Empties the ring, after a commit of redb has stored this mark.
    pub(super) fn restart(&mut self, mark: JournalMark) {
        (self.mark, self.end) = (Some(mark), 0);
    }

    /// Call [`write`](Self::write) next, which syncs the new length.
    fn grow(&mut self, bytes_min: usize) -> io::Result<()> {
        if bytes_min > self.file_bytes {
            let bytes = bytes_min.next_multiple_of(GROWTH_BYTES);
            self.file.write(self.file_bytes as u64, &vec![0; bytes - self.file_bytes])?;
            self.file_bytes = bytes;
        }
        Ok(())
    }

    fn write(&self, at: usize, bytes: &[u8]) -> io::Result<()> {
        self.file.write(at as u64, bytes)?;
        // `ErrorKind::Other` keeps a failed sync from counting as a full disk: it is unknown what was lost.
        self.file.sync_data().map_err(|error| io::Error::other(format!("fsync failed: {error}")))
    }
}

/// Returns whole blocks. The checksum depends on their offset `at`.
fn encode_group(mark: JournalMark, at: usize, records: &[JournalRecord]) -> io::Result<Vec<u8>> {
    let body_bytes: usize = records.iter().map(JournalRecord::body_bytes).sum();
    let mut group = Vec::with_capacity(body_bytes + 2 * BLOCK_BYTES);
    group.resize(HEADER_BYTES, 0);
    codec::encode_into(&records, &mut group).map_err(io::Error::other)?;
    let length = u32::try_from(group.len() - HEADER_BYTES).map_err(io::Error::other)?;
    group[..16].copy_from_slice(&mark.id);
    group[CHECKED_FROM..32].copy_from_slice(&mark.generation.to_be_bytes());
    group[32..HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
    let checksum = xxh3_64_with_seed(&group[CHECKED_FROM..], at as u64);
    group[16..CHECKED_FROM].copy_from_slice(&checksum.to_be_bytes());
    group.resize(group.len().next_multiple_of(BLOCK_BYTES), 0);
    Ok(group)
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

/// Returns the records of the generation of `mark`, in their order, and where its groups end.
fn read_records(ring: &[u8], mark: JournalMark) -> Result<(Vec<JournalRecord>, usize)> {
    if !ring.starts_with(&mark.id) || ring.len() < mark.file_bytes {
        return Err(damaged("`log.journal` is missing or truncated, or belongs to another `log.redb`"));
    }
    let (mut records, mut end) = (Vec::new(), 0);
    for at in (0..ring.len()).step_by(BLOCK_BYTES) {
        let Some(group) = group_at(ring, at, &mark.id) else { continue };
        if group.generation > mark.generation {
            return Err(damaged("`log.redb` is older than `log.journal`"));
        }
        if group.generation < mark.generation {
            if at == 0 && group.generation + 1 < mark.generation {
                return Err(damaged("`log.journal` is older than `log.redb`"));
            }
            continue;
        }
        if at != end {
            return Err(damaged("a group in `log.journal` does not match its checksum"));
        }
        records.extend(codec::decode::<Vec<JournalRecord>>(group.records).map_err(damaged)?);
        end = (at + HEADER_BYTES + group.records.len()).next_multiple_of(BLOCK_BYTES);
    }
    Ok((records, end))
}

#[cfg(test)]
mod tests;
