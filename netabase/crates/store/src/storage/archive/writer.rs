//! Encodes rows as an archive, in batches.
//!
//! ```text
//! head | batch | batch | … | tail        an index has the head, the tail, and the key at which each batch begins
//! ```
//! The same rows always give the same batches. So after one pass for the hashes, any part can be encoded again without a file.

use std::io;
use std::ops::Bound;

use bytes::Bytes;
use redb::StorageBackend;

use super::{
    ArchiveError, ArchiveId, ArchiveSource, CHECKSUM_MISMATCH, CHUNK_BYTES, END, FORMAT, HASH_BYTES, Header, MAGIC,
    ROW_BYTES_MAX,
};
use crate::schema::codec;
use crate::storage::layout;
use crate::storage::sum::Sum;
use crate::storage::view::Rows;

/// While a file is written, it is synced after this many bytes.
const SYNC_BYTES: u64 = 16 << 20;

/// Gets each chunk of an archive, with its offset.
type ChunkSink<'s> = &'s mut dyn FnMut(u64, &[u8]) -> io::Result<()>;

/// The id and the chunk hashes of an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrittenArchive {
    pub id: ArchiveId,
    /// The blake3 hash of each chunk of [`CHUNK_BYTES`].
    pub chunks: Vec<[u8; HASH_BYTES]>,
}

/// An archive that is read from the rows of a store. It takes about 150 bytes of memory for each chunk.
#[derive(Debug)]
pub struct IndexedArchive {
    pub written: WrittenArchive,
    source: ArchiveSource,
    left_out: Vec<u8>,
    head: Vec<u8>,
    batches: Vec<BatchStart>,
    tail: Vec<u8>,
}

#[derive(Debug)]
struct BatchStart {
    offset: u64,
    lower: Bound<Bytes>,
}

/// Whole rows, of at least the size of a chunk unless they are the last ones.
struct Batch {
    bytes: Vec<u8>,
    /// Where the next batch begins, if there is one.
    next: Option<Bound<Bytes>>,
}

impl ArchiveSource {
    /// Writes all rows to an empty file and syncs it. Calls `should_continue` before each row, and stops if it returns
    /// `false`.
    pub fn pack(
        &self,
        cluster: [u8; 16],
        file: &dyn StorageBackend,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<WrittenArchive, ArchiveError> {
        let archive = self.encode(&[], cluster, &mut |at, chunk| write_chunk(file, at, chunk), should_continue)?;
        file.sync_data()?;
        Ok(archive.written)
    }

    /// Like [`pack`](Self::pack), but passes the chunks to a function. The result can read them again. The archive is that of a store
    /// which never had the key spaces in `left_out`.
    pub fn encode(
        &self,
        left_out: &[u8],
        cluster: [u8; 16],
        sink: ChunkSink<'_>,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<IndexedArchive, ArchiveError> {
        let header = self.header(left_out, cluster)?;
        let head = head_of(&header)?;
        let mut writer = ChunkWriter::new(sink);
        writer.write(&head)?;

        let mut rows = 0_u64;
        let mut sum = Sum::default();
        let mut batches = Vec::new();
        let mut next = Some(Bound::Unbounded);
        while let Some(lower) = next {
            let batch = self.batch(left_out, &lower, |key, value| {
                rows += 1;
                if Sum::covers(key) {
                    sum.add(key, value);
                }
                should_continue()
            })?;
            batches.push(BatchStart { offset: writer.offset(), lower });
            writer.write(&batch.bytes)?;
            next = batch.next;
        }
        if sum != header.sum {
            return Err(ArchiveError::Damaged(CHECKSUM_MISMATCH));
        }

        let mut tail = [&END.to_be_bytes()[..], &rows.to_be_bytes()].concat();
        writer.write(&tail)?;
        let written = writer.finish(self.round)?;
        tail.extend_from_slice(&written.id.hash);
        Ok(IndexedArchive { written, source: self.clone(), left_out: left_out.to_vec(), head, batches, tail })
    }

    fn header(&self, left_out: &[u8], cluster: [u8; 16]) -> Result<Header, ArchiveError> {
        let layers = self.layers()?;
        let descriptor = layers.get(&layout::meta_key(layout::META_DESCRIPTOR))?.unwrap_or_default().to_vec();

        let mut sum = self.sum;
        for &space in left_out.iter().filter(|space| Sum::covers(&[**space])) {
            for row in layers.scan_prefix(&[space])? {
                let (key, value) = row?;
                sum.subtract(&key, &value);
            }
        }
        Ok(Header { rows: layout::FORMAT, cluster, round: self.round, descriptor, sum })
    }

    /// Encodes the batch that begins at `lower`. `on_row` returns whether to continue.
    fn batch(
        &self,
        left_out: &[u8],
        lower: &Bound<Bytes>,
        mut on_row: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<Batch, ArchiveError> {
        let layers = self.layers()?;
        let mut rows = layers.scan(lower.as_ref().map(|key| &key[..]), Bound::Unbounded, false)?;
        let mut bytes = Vec::new();
        while let Some((key, value)) = rows.advance()? {
            if layout::is_meta(key) || key.first().is_some_and(|space| left_out.contains(space)) {
                continue;
            }
            if !self.has_history && matches!(key, [layout::SPACE_CHANGE, _, ..]) {
                continue;
            }
            if !on_row(key, value) {
                return Err(ArchiveError::Stopped);
            }
            bytes.extend_from_slice(&length(key)?);
            bytes.extend_from_slice(&length(value)?);
            bytes.extend_from_slice(key);
            bytes.extend_from_slice(value);

            if bytes.len() >= CHUNK_BYTES {
                // A damaged key could lead back to the same batches for ever.
                if matches!(lower, Bound::Excluded(before) if key <= &before[..]) {
                    return Err(ArchiveError::Damaged(CHECKSUM_MISMATCH));
                }
                return Ok(Batch { bytes, next: Some(Bound::Excluded(Bytes::copy_from_slice(key))) });
            }
        }
        Ok(Batch { bytes, next: None })
    }
}

impl IndexedArchive {
    /// Fills `out` with the bytes that the file would have at this offset. They must lie within it.
    pub fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), ArchiveError> {
        let end = offset + out.len() as u64;
        let mut copy_overlap = |at: u64, part: &[u8]| {
            let from = at.max(offset);
            let to = end.min(at + part.len() as u64);
            if from < to {
                let overlap = &part[(from - at) as usize..(to - at) as usize];
                out[(from - offset) as usize..][..overlap.len()].copy_from_slice(overlap);
            }
        };

        copy_overlap(0, &self.head);
        let first = self.batches.partition_point(|start| start.offset <= offset).saturating_sub(1);
        for start in self.batches[first..].iter().take_while(|start| start.offset < end) {
            copy_overlap(start.offset, &self.source.batch(&self.left_out, &start.lower, |_, _| true)?.bytes);
        }
        copy_overlap(self.written.id.bytes - self.tail.len() as u64, &self.tail);
        Ok(())
    }
}

fn head_of(header: &Header) -> Result<Vec<u8>, ArchiveError> {
    let header = codec::encode(header).map_err(|error| ArchiveError::Foreign(error.to_string()))?;
    Ok([&MAGIC[..], &FORMAT.to_be_bytes(), &length(&header)?, &header].concat())
}

fn length(of: &[u8]) -> Result<[u8; 4], ArchiveError> {
    match u32::try_from(of.len()) {
        Ok(length) if of.len() <= ROW_BYTES_MAX => Ok(length.to_be_bytes()),
        _ => Err(ArchiveError::Foreign(format!("a row has {} bytes, more than any valid row", of.len()))),
    }
}

/// Writes the next chunk of an archive to its file.
pub fn write_chunk(file: &dyn StorageBackend, at: u64, chunk: &[u8]) -> io::Result<()> {
    super::write(file, at, chunk)?;
    // Syncing everything at the end would keep the disk busy for seconds, and writes to the log would have to wait.
    if (at + chunk.len() as u64).is_multiple_of(SYNC_BYTES) {
        file.sync_data()?;
    }
    Ok(())
}

/// Cuts an archive into chunks, and hashes it.
struct ChunkWriter<'s> {
    sink: ChunkSink<'s>,
    chunk: Vec<u8>,
    written: u64,
    hasher: blake3::Hasher,
    chunks: Vec<[u8; HASH_BYTES]>,
}

impl<'s> ChunkWriter<'s> {
    fn new(sink: ChunkSink<'s>) -> Self {
        let chunk = Vec::with_capacity(CHUNK_BYTES);
        ChunkWriter { sink, chunk, written: 0, hasher: blake3::Hasher::new(), chunks: Vec::new() }
    }

    fn offset(&self) -> u64 {
        self.written + self.chunk.len() as u64
    }

    fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        self.hasher.update(bytes);
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(bytes.len().min(CHUNK_BYTES - self.chunk.len()));
            self.chunk.extend_from_slice(now);
            bytes = later;
            if self.chunk.len() == CHUNK_BYTES {
                self.end_chunk()?;
            }
        }
        Ok(())
    }

    fn end_chunk(&mut self) -> io::Result<()> {
        self.chunks.push(*blake3::hash(&self.chunk).as_bytes());
        (self.sink)(self.written, &self.chunk)?;
        self.written += self.chunk.len() as u64;
        self.chunk.clear();
        Ok(())
    }

    fn finish(mut self, round: u64) -> io::Result<WrittenArchive> {
        let hash = *self.hasher.finalize().as_bytes();
        self.write(&hash)?;
        if !self.chunk.is_empty() {
            self.end_chunk()?;
        }
        Ok(WrittenArchive { id: ArchiveId { round, hash, bytes: self.written }, chunks: self.chunks })
    }
}
