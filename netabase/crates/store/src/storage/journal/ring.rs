//! Reads the file of the journal, and tells a torn write from damage.
//!
//! Take a group of generation 7 that was written over sectors of generation 6:
//!
//! ```text
//! 7 7 7 7 7 7 7 7    complete
//! 6 6 6 6 6 6 6 6    never written: the journal ends here
//! 7 7 6 7 6 6 7 7    torn: its sync never returned, so it was never answered
//! 7 7 ? 7 7 7 7 7    damaged: it may have been answered
//! ? ? ? ? ? ? ? ?    damaged, zeroed or cut off: there may have been a group
//! ```

use std::ops::Range;

use serde::de::DeserializeOwned;

use super::sector::{BLOCK_BYTES, Head, Label, PAYLOAD_BYTES, SECTOR_BYTES, Sector, SectorCodec, group_bytes};
use super::{JournalFile, JournalMark, JournalOwner};
use crate::schema::codec;
use crate::storage::StoreError;

/// The sectors of a file.
pub struct Ring<'f> {
    /// Invalid ones are `None`.
    sectors: Vec<Option<Sector<'f>>>,
    file: &'f JournalFile,
    owner: JournalOwner,
}

/// The generation that redb names.
pub(super) struct Contents<G> {
    /// The generation that the head confirms.
    pub(super) confirmed: u64,
    pub(super) groups: Vec<G>,
    /// Where the sectors with the payload of the last group are.
    pub(super) last_group: Option<Range<usize>>,
    pub(super) has_torn_tail: bool,
}

impl<'f> Ring<'f> {
    /// `bytes` are those of [`JournalFile::read_ring`].
    pub fn new(file: &'f JournalFile, bytes: &'f [u8], owner: JournalOwner) -> Self {
        let codec = SectorCodec::new(owner.salt);
        let sectors = bytes.chunks_exact(SECTOR_BYTES).enumerate();
        Ring {
            sectors: sectors.map(|(index, sector)| codec.decode(index * SECTOR_BYTES, sector)).collect(),
            file,
            owner,
        }
    }

    /// Returns whether a journal of the current format has written to this file.
    pub fn is_used(&self) -> bool {
        self.sectors.iter().any(Option::is_some)
    }

    /// Returns the complete groups of all generations, also those after damage, in the order in which they were written.
    pub fn salvage<G: DeserializeOwned>(&self) -> Vec<G> {
        let mut labels: Vec<Label> =
            self.labels(BLOCK_BYTES..usize::MAX).filter(|label| label.generation > 0).collect();
        labels.sort_by_key(|label| (label.generation, label.start));
        labels.dedup();
        labels.into_iter().filter_map(|label| self.group(label)).collect()
    }

    /// Returns the groups of this generation up to the first one that is not complete, whatever the reason.
    pub(in crate::storage) fn leading_groups<G: DeserializeOwned>(&self, mark: JournalMark) -> Vec<G> {
        let is_current = |label: &Label| label.id == mark.id && label.generation == mark.generation;
        let mut end = BLOCK_BYTES;
        let next_group = || {
            let label = self.labels(end..end + BLOCK_BYTES).find(is_current)?;
            end += group_bytes(label.payload_bytes);
            self.group(label)
        };
        std::iter::from_fn(next_group).collect()
    }

    /// Fails if something that was synced may be missing, here or in redb.
    pub(super) fn read<G: DeserializeOwned>(&self, mark: JournalMark) -> Result<Contents<G>, StoreError> {
        let confirmed = self.check_generation(mark)?;
        let mut contents = Contents { confirmed, groups: Vec::new(), last_group: None, has_torn_tail: false };
        let is_current = |label: &Label| label.generation == mark.generation;
        let is_begun =
            contents.confirmed == mark.generation || self.labels(0..usize::MAX).any(|label| is_current(&label));
        if !mark.is_open || !is_begun {
            return Ok(contents);
        }

        let mut end = BLOCK_BYTES;
        let tail = loop {
            let Some(label) = self.labels(end..end + BLOCK_BYTES).find(is_current) else {
                break end..end + BLOCK_BYTES;
            };
            let place = end..end + group_bytes(label.payload_bytes);
            let Some(group) = self.group(label) else { break place };
            contents.groups.push(group);
            contents.last_group = Some(payload_place(label));
            end = place.end;
        };

        let is_unanswered = self.labels(tail).any(|label| !is_current(&label));
        let remains: Vec<Label> = self.labels(end..usize::MAX).filter(is_current).collect();
        if !is_unanswered || remains.iter().any(|label| label.start != end) {
            let journal = self.owner.journal;
            let damage = format!("`{journal}` is truncated or does not match its checksum after byte {end}");
            return Err(StoreError::Damaged(damage));
        }
        Ok(Contents { has_torn_tail: !remains.is_empty(), ..contents })
    }

    /// Returns why [`read`](Self::read) would fail.
    pub(in crate::storage) fn damage<G: DeserializeOwned>(&self, mark: JournalMark) -> Option<String> {
        if let Err(StoreError::Damaged(what) | StoreError::OldCopy(what)) = self.read::<G>(mark) {
            Some(what)
        } else {
            None
        }
    }

    /// Checks that both files are of the same time. Returns the generation that the head confirms.
    fn check_generation(&self, mark: JournalMark) -> Result<u64, StoreError> {
        let JournalOwner { journal, database, .. } = self.owner;
        let damaged = |what| Err(StoreError::Damaged(what));
        if self.labels(0..usize::MAX).any(|label| label.id != mark.id) {
            return damaged(format!("`{journal}` belongs to another `{database}`"));
        }

        // If the copies differ, their write was torn. Then each of them is true.
        let head = self.sectors(0..BLOCK_BYTES).find_map(Head::decode);
        let confirmed = head.map_or(0, |head| head.confirmed);
        if confirmed > mark.generation || self.labels(0..usize::MAX).any(|label| label.generation > mark.generation) {
            return Err(StoreError::OldCopy(format!("`{database}` is older than `{journal}`")));
        }
        match head {
            _ if !mark.is_open => Ok(confirmed),
            None => damaged(format!("`{journal}` is missing, or its first block does not match its checksum")),
            Some(head) if head.announced < mark.generation => {
                Err(StoreError::OldCopy(format!("`{journal}` is older than `{database}`")))
            }
            Some(_) => Ok(confirmed),
        }
    }

    /// Returns `None` unless every sector with a part of the payload is valid.
    fn group<G: DeserializeOwned>(&self, label: Label) -> Option<G> {
        let sectors = self.sectors(payload_place(label)).filter(|sector| sector.label == label);
        let mut stored = sectors.map(|sector| sector.payload).collect::<Vec<_>>().concat();
        codec::decode(self.file.unseal(label, stored.get_mut(..label.payload_bytes)?)?).ok()
    }

    /// Returns the valid sectors in this part of the file.
    fn sectors(&self, place: Range<usize>) -> impl Iterator<Item = Sector<'f>> {
        self.sectors.iter().take(place.end / SECTOR_BYTES).skip(place.start / SECTOR_BYTES).flatten().copied()
    }

    fn labels(&self, place: Range<usize>) -> impl Iterator<Item = Label> {
        self.sectors(place).map(|sector| sector.label)
    }
}

fn payload_place(label: Label) -> Range<usize> {
    label.start..label.start + label.payload_bytes.div_ceil(PAYLOAD_BYTES) * SECTOR_BYTES
}
