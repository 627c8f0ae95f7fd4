//! The difference between two byte strings: the new one consists of parts of the old one, and of new bytes.

use std::cell::OnceCell;
use std::collections::HashMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A common part is found if it contains a whole block of the old bytes.
const BLOCK_BYTES: usize = 16;
/// Within this distance from the end of a common part, the next one is only searched near that end of the old bytes.
const NEAR_BYTES: usize = 32;
/// After more new bytes than this, they are an insertion, and the next part begins exactly there.
const REPLACED_BYTES_MAX: usize = 8;
/// The approximate size of an encoded step, without its new bytes.
const STEP_BYTES: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Patch(Vec<Step>);

/// Appends new bytes, and then a part of the old ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Step {
    inserted: Bytes,
    start: u64,
    length: u64,
}

/// The old bytes of one or more patches.
pub struct Base {
    bytes: Bytes,
    /// Where each block begins. Small changes do not need it.
    blocks: OnceCell<HashMap<[u8; BLOCK_BYTES], usize>>,
}

impl Base {
    pub fn new(bytes: Bytes) -> Self {
        Base { bytes, blocks: OnceCell::new() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the patch that gives these new bytes. `None` if it would take more than about `bytes_max`.
    pub fn patch_to(&self, new: &Bytes, bytes_max: usize) -> Option<Patch> {
        let old = &self.bytes[..];
        let (mut steps, mut done, mut at, mut old_end, mut bytes) = (Vec::new(), 0, 0, 0_usize, 0);
        while let Some(block) = new[at..].first_chunk::<BLOCK_BYTES>() {
            let part = |start: usize| (common_prefix(&old[start..], &new[at..]), start);
            let longest = if at - done < NEAR_BYTES {
                // In a repetitive text, the first equal block can have a short continuation.
                let reach = if at - done <= REPLACED_BYTES_MAX { NEAR_BYTES } else { 0 };
                let near = old_end.saturating_sub(reach)..old.len().min(old_end + reach + 1);
                near.filter(|start| old[*start..].first_chunk() == Some(block)).map(part).max()
            } else {
                self.find(block).map(part)
            };
            if let Some((after, start)) = longest {
                let before = old[..start].iter().rev().zip(new[done..at].iter().rev());
                let before = before.take_while(|(old, new)| old == new).count();
                let inserted = new.slice(done..at - before);
                bytes += STEP_BYTES + inserted.len();
                steps.push(Step { inserted, start: (start - before) as u64, length: (before + after) as u64 });
                at += after;
                (done, old_end) = (at, start + after);
            } else {
                at += 1;
            }
            if bytes + at - done > bytes_max {
                return None;
            }
        }
        if done < new.len() {
            steps.push(Step { inserted: new.slice(done..), start: 0, length: 0 });
        }
        Some(Patch(steps))
    }

    /// Returns where the first equal block begins.
    fn find(&self, block: &[u8; BLOCK_BYTES]) -> Option<usize> {
        let blocks = self.blocks.get_or_init(|| {
            let blocks = self.bytes.as_chunks().0.iter().enumerate().rev();
            blocks.map(|(index, block)| (*block, index * BLOCK_BYTES)).collect()
        });
        blocks.get(block).copied()
    }
}

impl Patch {
    /// Returns the patch that gives these bytes, whatever the old ones are.
    pub(super) fn inserting(new: Bytes) -> Patch {
        Patch(vec![Step { inserted: new, start: 0, length: 0 }])
    }

    /// Returns the patch that changes nothing in this many bytes.
    pub(super) fn keeping(bytes: usize) -> Patch {
        Patch(vec![Step { inserted: Bytes::new(), start: 0, length: bytes as u64 }])
    }

    /// Returns the new bytes. `None` if the old ones are too few, or if there would be more than `bytes_max`.
    pub fn apply(&self, old: &[u8], bytes_max: usize) -> Option<Bytes> {
        let (mut parts, mut bytes_left) = (Vec::with_capacity(2 * self.0.len()), bytes_max);
        for Step { inserted, start, length } in &self.0 {
            let copied = old.get(usize::try_from(*start).ok()?..)?.get(..usize::try_from(*length).ok()?)?;
            bytes_left = bytes_left.checked_sub(inserted.len())?.checked_sub(copied.len())?;
            parts.extend([&inserted[..], copied]);
        }
        Some(parts.concat().into())
    }
}

/// Returns with how many equal bytes both lists begin.
fn common_prefix(old: &[u8], new: &[u8]) -> usize {
    const CHUNK_BYTES: usize = 256;
    let chunks = old.chunks_exact(CHUNK_BYTES).zip(new.chunks_exact(CHUNK_BYTES));
    let at = CHUNK_BYTES * chunks.take_while(|(old, new)| old == new).count();
    at + old[at..].iter().zip(&new[at..]).take_while(|(old, new)| old == new).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::codec;
    use crate::testing::Random;

    #[test]
    fn a_patch_gives_the_new_bytes_within_its_limits() {
        for seed in 0..200 {
            let mut random = Random::new(seed);
            let old: Vec<u8> = (0..random.index(900)).map(|_| random.below(1 + seed % 4) as u8).collect();
            let mut new = old.clone();
            for _ in 0..random.index(4) {
                let at = random.index(new.len() + 1);
                new.splice(at..new.len().min(at + random.index(90)), vec![random.below(5) as u8; random.index(90)]);
            }
            let (base, new) = (Base::new(old.clone().into()), Bytes::from(new));
            let patch = base.patch_to(&new, usize::MAX).expect("there is no limit");
            assert_eq!(patch.apply(&old, new.len()), Some(new.clone()), "seed {seed}");
            assert!(new.is_empty() || patch.apply(&old, new.len() - 1).is_none(), "seed {seed}");
            assert_eq!(base.patch_to(&vec![9; 200].into(), 100), None, "seed {seed}");
            let mut damaged = codec::encode(&patch).expect("it can be encoded");
            let at = random.index(damaged.len());
            damaged[at] ^= 1 << random.index(8);
            let applied = codec::decode::<Patch>(&damaged).ok().and_then(|patch| patch.apply(&old, 1_000));
            assert!(applied.is_none_or(|applied| applied.len() <= 1_000), "seed {seed}");
        }
    }
}
