//! The sectors of the journal. Each has a checksum of its own, and names the group to which it belongs.
//!
//! ```text
//! │ checksum 8 │ id 8 │ generation 8 │ start of the group 4 │ length of its payload 4 │ 480 bytes of the payload │
//! ```

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64;

use super::JournalMark;

/// A disk writes this much completely or not at all.
pub const SECTOR_BYTES: usize = 512;
/// The operating system writes this much for any change in it.
pub const BLOCK_BYTES: usize = 4 << 10;
const CHECKSUM_BYTES: usize = 8;
const HEADER_BYTES: usize = 32;
pub(super) const PAYLOAD_BYTES: usize = SECTOR_BYTES - HEADER_BYTES;

/// The same in all sectors of a group. Blank sectors and the head have only the id, and so the generation 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Label {
    pub(super) id: u64,
    pub(super) generation: u64,
    pub(super) start: usize,
    pub(super) payload_bytes: usize,
}

/// A sector with a valid checksum.
#[derive(Clone, Copy)]
pub(super) struct Sector<'f> {
    pub(super) label: Label,
    pub(super) payload: &'f [u8],
}

/// The generations that redb may name. Each sector of the first block has a copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head {
    pub(super) id: u64,
    /// redb has committed this generation.
    pub(super) confirmed: u64,
    /// redb has committed no later one.
    pub(super) announced: u64,
}

impl Head {
    pub(super) fn decode(sector: Sector<'_>) -> Option<Head> {
        let (confirmed, rest) = sector.payload.split_first_chunk()?;
        let announced = rest.first_chunk()?;
        Some(Head {
            id: sector.label.id,
            confirmed: u64::from_be_bytes(*confirmed),
            announced: u64::from_be_bytes(*announced),
        })
    }
}

/// Returns the size of the whole blocks that hold this payload.
pub(super) fn group_bytes(payload_bytes: usize) -> usize {
    (payload_bytes.div_ceil(PAYLOAD_BYTES).max(1) * SECTOR_BYTES).next_multiple_of(BLOCK_BYTES)
}

/// Encodes sectors so that they are valid only for their owner, and only at their offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct SectorCodec {
    salt: u64,
}

impl SectorCodec {
    pub(super) fn new(salt: u64) -> Self {
        SectorCodec { salt }
    }

    /// Reuses the memory of `buffer`.
    pub(super) fn encode_group(self, mark: JournalMark, start: usize, payload: &[u8], buffer: Vec<u8>) -> Vec<u8> {
        let label = Label { id: mark.id, generation: mark.generation, start, payload_bytes: payload.len() };
        self.encode(label, start..start + group_bytes(payload.len()), payload.chunks(PAYLOAD_BYTES), buffer)
    }

    pub(super) fn encode_head(self, head: Head) -> Vec<u8> {
        let payload = [head.confirmed.to_be_bytes(), head.announced.to_be_bytes()].concat();
        self.encode(
            Label { id: head.id, ..Label::default() },
            0..BLOCK_BYTES,
            std::iter::repeat(&payload[..]),
            Vec::new(),
        )
    }

    pub(super) fn encode_blank(self, id: u64, place: Range<usize>) -> Vec<u8> {
        self.encode(Label { id, ..Label::default() }, place, std::iter::empty(), Vec::new())
    }

    fn encode<'p>(
        self,
        label: Label,
        place: Range<usize>,
        mut payloads: impl Iterator<Item = &'p [u8]>,
        mut bytes: Vec<u8>,
    ) -> Vec<u8> {
        // The ring has 4 MiB, so its offsets and lengths fit into 32 bits.
        let header = [
            &label.id.to_be_bytes()[..],
            &label.generation.to_be_bytes(),
            &(label.start as u32).to_be_bytes(),
            &(label.payload_bytes as u32).to_be_bytes(),
        ]
        .concat();

        bytes.clear();
        bytes.resize(place.len(), 0);
        for (at, sector) in place.step_by(SECTOR_BYTES).zip(bytes.chunks_exact_mut(SECTOR_BYTES)) {
            let payload = payloads.next().unwrap_or_default();
            sector[CHECKSUM_BYTES..HEADER_BYTES].copy_from_slice(&header);
            sector[HEADER_BYTES..][..payload.len()].copy_from_slice(payload);
            let (checksum, checked) = sector.split_at_mut(CHECKSUM_BYTES);
            checksum.copy_from_slice(&self.checksum(at, checked));
        }
        bytes
    }

    /// Returns `None` if the sector at this offset is invalid.
    pub(super) fn decode(self, at: usize, sector: &[u8]) -> Option<Sector<'_>> {
        let (checksum, checked) = sector.split_first_chunk()?;
        let (id, rest) = checked.split_first_chunk()?;
        let (generation, rest) = rest.split_first_chunk()?;
        let (start, rest) = rest.split_first_chunk()?;
        let (payload_bytes, payload) = rest.split_first_chunk()?;
        let label = Label {
            id: u64::from_be_bytes(*id),
            generation: u64::from_be_bytes(*generation),
            start: u32::from_be_bytes(*start) as usize,
            payload_bytes: u32::from_be_bytes(*payload_bytes) as usize,
        };
        (*checksum == self.checksum(at, checked)).then_some(Sector { label, payload })
    }

    fn checksum(self, at: usize, checked: &[u8]) -> [u8; CHECKSUM_BYTES] {
        (xxh3_64(checked) ^ self.salt ^ at as u64).to_be_bytes()
    }
}
