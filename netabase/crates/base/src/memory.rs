//! The memory of one node, client or `Store`: its budget, and how much of each part is in use.
//!
//! ```text
//! machine ─▶ budget ─▶ Memory ─┬─▶ Share: a cache or a queue reports its size, and asks for its limit
//!                              └─▶ allocator: gives freed memory back to the system
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

pub use self::allocator::prepare_thread;
pub use self::budget::{Budget, LOG_CACHE_BYTES, NODE_DEFAULT_BYTES_MAX, Part, SMALL_CACHE_BYTES, STEP_BYTES};

mod allocator;
mod budget;
mod machine;

/// A share keeps this fraction of its part, however much the others take.
const SHARES_PER_PART: usize = 8;
/// The process may grow by this part of the allocator's share between two releases. The rest is for pages that are partly in use.
const SLACK_PARTS: usize = 3;
/// The memory of the process is measured this often while that much is allocated.
const MEASUREMENTS_PER_SLACK: usize = 4;

/// A budget and its use. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Memory(Arc<Usage>);

#[derive(Debug, Default)]
struct Usage {
    budget: Budget,
    used_bytes: [AtomicUsize; Part::ALL.len()],
    /// All bytes that were reported to `on_allocated`. It may wrap.
    allocated_bytes: AtomicUsize,
    /// Its value at the last call of `release_if_idle`, and at the last release by that call.
    checked_bytes: AtomicUsize,
    released_bytes: AtomicUsize,
}

impl Memory {
    pub fn new(budget: Budget) -> Self {
        Memory(Arc::new(Usage { budget, ..Usage::default() }))
    }

    pub fn budget(&self) -> Budget {
        self.0.budget
    }

    pub fn share(&self, part: Part) -> Share {
        Share { memory: self.clone(), part, used_bytes: AtomicUsize::new(0) }
    }

    /// Returns the sum over the shares of a part.
    pub fn used_bytes(&self, part: Part) -> usize {
        self.0.used_bytes[part as usize].load(Relaxed)
    }

    /// Reports memory that replaces other memory, such as a page of a cache. The thread that frees the old one is often another
    /// thread, so the process grows until the allocator gives that back. This call may do so, which takes milliseconds.
    pub fn on_allocated(&self, bytes: usize) {
        let slack_bytes = self.budget().allocator_bytes() / SLACK_PARTS;
        let interval = slack_bytes / MEASUREMENTS_PER_SLACK;
        let before = self.0.allocated_bytes.fetch_add(bytes, Relaxed);
        if before % interval + bytes >= interval {
            allocator::release_after_growth(slack_bytes, self.budget().bytes());
        }
    }

    /// Gives freed memory back if much was allocated before the last call, and nothing since.
    pub fn release_if_idle(&self) {
        let allocated = self.0.allocated_bytes.load(Relaxed);
        let is_idle = allocated.wrapping_sub(self.0.checked_bytes.swap(allocated, Relaxed)) < STEP_BYTES / 4;
        let has_worked = allocated.wrapping_sub(self.0.released_bytes.load(Relaxed)) >= self.budget().allocator_bytes();
        if is_idle && has_worked {
            self.0.released_bytes.store(allocated, Relaxed);
            allocator::release();
        }
    }
}

/// What one cache, buffer or queue uses of a part. Dropping it frees that.
#[derive(Debug)]
pub struct Share {
    memory: Memory,
    part: Part,
    used_bytes: AtomicUsize,
}

impl Share {
    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Returns what the other shares leave of the part at the moment, but never so little that this one cannot work.
    pub fn bytes_max(&self) -> usize {
        let part_bytes = self.memory.budget().bytes_of(self.part);
        let others_bytes = self.memory.used_bytes(self.part).saturating_sub(self.used_bytes());
        part_bytes.saturating_sub(others_bytes).max(part_bytes / SHARES_PER_PART)
    }

    pub fn has_room_for(&self, bytes: usize) -> bool {
        self.used_bytes().saturating_add(bytes) <= self.bytes_max()
    }

    pub fn is_exceeded(&self) -> bool {
        !self.has_room_for(0)
    }

    pub fn used_bytes(&self) -> usize {
        self.used_bytes.load(Relaxed)
    }

    pub fn add(&mut self, bytes: usize) {
        self.set_used_bytes(self.used_bytes() + bytes);
    }

    pub fn subtract(&mut self, bytes: usize) {
        self.set_used_bytes(self.used_bytes() - bytes);
    }

    /// Counts the used bytes in another budget from now on.
    pub fn move_to(&mut self, memory: &Memory) {
        let moved = memory.share(self.part);
        moved.set_used_bytes(self.used_bytes());
        *self = moved;
    }

    pub fn set_used_bytes(&self, bytes: usize) {
        let before = self.used_bytes.swap(bytes, Relaxed);
        if before != bytes {
            self.memory.0.used_bytes[self.part as usize].fetch_add(bytes.wrapping_sub(before), Relaxed);
        }
    }
}

/// A share for sync in a budget of its own, for a cache that exists before it is [moved](Share::move_to) to that of its node.
impl Default for Share {
    fn default() -> Self {
        Memory::default().share(Part::Sync)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set_used_bytes(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_take_what_the_others_leave() {
        let memory = Memory::default();
        let part_bytes = memory.budget().bytes_of(Part::Sync);
        let first = memory.share(Part::Sync);
        let second = memory.share(Part::Sync);

        first.set_used_bytes(1_000);
        assert_eq!([first.bytes_max(), second.bytes_max()], [part_bytes, part_bytes - 1_000]);
        first.set_used_bytes(part_bytes);
        assert_eq!(second.bytes_max(), part_bytes / SHARES_PER_PART);

        second.set_used_bytes(7);
        drop(first);
        assert_eq!([memory.used_bytes(Part::Sync), memory.used_bytes(Part::Cache)], [7, 0]);
    }
}
