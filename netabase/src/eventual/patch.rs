//! The difference between two byte strings: the new one consists of parts of the old one, and of new bytes.

use std::collections::HashMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A common part is found if it contains a whole block of the old bytes.
const BLOCK_BYTES: usize = 16;
/// Within this distance from the end of a common part, the next one is also searched at every position.
const NEAR_BYTES: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Patch {
    steps: Vec<Step>,
    /// Of the new bytes. It shows whether the patch was applied to the right old ones.
    hash: [u8; 8],
}

/// Appends new bytes, and then a part of the old ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Step {
    inserted: Bytes,
    start: u64,
    length: u64,
}

impl Patch {
    /// Returns the patch from `old` to `new`, in time that grows with their lengths.
    pub(super) fn between(old: &[u8], new: &Bytes) -> Patch {
        // Of equal blocks, the first one stays.
        let blocks = old.chunks_exact(BLOCK_BYTES).enumerate().rev();
        let blocks: HashMap<&[u8], usize> = blocks.map(|(index, block)| (block, index * BLOCK_BYTES)).collect();
        let (mut steps, mut done, mut at, mut old_end) = (Vec::new(), 0, 0, 0_usize);
        while let Some(block) = new.get(at..at + BLOCK_BYTES) {
            // In a repetitive text, the first equal block can have a short continuation.
            let near =
                if at - done < NEAR_BYTES { old_end.saturating_sub(NEAR_BYTES)..old_end + NEAR_BYTES } else { 0..0 };
            let near = near.filter(|start| old.get(*start..start + BLOCK_BYTES) == Some(block));
            let starts = near.chain(blocks.get(block).copied());
            let longest = starts.map(|start| (common(old[start..].iter(), new[at..].iter()), start)).max();
            let Some((after, start)) = longest else {
                at += 1;
                continue;
            };
            let before = common(old[..start].iter().rev(), new[done..at].iter().rev());
            let inserted = new.slice(done..at - before);
            steps.push(Step { inserted, start: (start - before) as u64, length: (before + after) as u64 });
            at += after;
            (done, old_end) = (at, start + after);
        }
        if done < new.len() {
            steps.push(Step { inserted: new.slice(done..), start: 0, length: 0 });
        }
        Patch { steps, hash: hash(new) }
    }

    /// Returns the new bytes. `None` if the patch was made for other old ones, or if there would be more than `bytes_max`.
    pub(super) fn apply(&self, old: &[u8], bytes_max: usize) -> Option<Bytes> {
        let mut new = Vec::new();
        for Step { inserted, start, length } in &self.steps {
            let copied = old.get(usize::try_from(*start).ok()?..)?.get(..usize::try_from(*length).ok()?)?;
            if new.len() + inserted.len() + copied.len() > bytes_max {
                return None;
            }
            new.extend_from_slice(inserted);
            new.extend_from_slice(copied);
        }
        (hash(&new) == self.hash).then(|| new.into())
    }

    /// The approximate size in a message.
    pub(super) fn bytes(&self) -> usize {
        const STEP_BYTES: usize = 12;
        self.steps.iter().map(|step| STEP_BYTES + step.inserted.len()).sum::<usize>() + self.hash.len()
    }
}

/// Returns with how many equal bytes both lists begin.
fn common<'b>(old: impl Iterator<Item = &'b u8>, new: impl Iterator<Item = &'b u8>) -> usize {
    old.zip(new).take_while(|(old, new)| old == new).count()
}

fn hash(bytes: &[u8]) -> [u8; 8] {
    let mut hash = [0; 8];
    blake3::Hasher::new().update(bytes).finalize_xof().fill(&mut hash);
    hash
}
