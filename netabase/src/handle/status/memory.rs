//! The memory budget in the status.

use crate::memory::{Memory, Part};

/// The [memory budget](crate::docs::sizing#memory) of a node or a client, and the use of its parts.
///
/// The parts do not add up to the budget: the rest is for threads, journals, and memory that the allocator has not given back yet.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct MemoryStatus {
    /// The value of `memory_bytes`, or its default.
    pub budget_bytes: u64,
    /// The pages of the files of the records. Their use is an estimate, and 0 with fjall and sled.
    pub cache: MemoryPart,
    /// The writes that are not flushed to those files yet.
    pub write_buffer: MemoryPart,
    /// The commands that wait for the leader.
    pub queues: MemoryPart,
    /// Sorts, their results between two pages, and the rows of an index that is not built yet.
    pub queries: MemoryPart,
    /// What makes merged fields, devices and the watches of clients cheaper.
    pub sync: MemoryPart,
}

/// A part of a [`MemoryStatus`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct MemoryPart {
    /// Its size. One large record or result can exceed it.
    pub bytes_max: u64,
    /// How much of it is in use.
    pub used_bytes: u64,
}

impl MemoryStatus {
    pub(in crate::handle) fn of(memory: &Memory) -> Self {
        let part = |part| MemoryPart {
            bytes_max: memory.budget().bytes_of(part) as u64,
            used_bytes: memory.used_bytes(part) as u64,
        };
        // The estimate includes small caches, which belong to the rest of the budget.
        let cache = part(Part::Cache);
        let cache = MemoryPart { used_bytes: cache.used_bytes.min(cache.bytes_max), ..cache };

        MemoryStatus {
            budget_bytes: memory.budget().bytes() as u64,
            cache,
            write_buffer: part(Part::WriteBuffer),
            queues: part(Part::Queues),
            queries: part(Part::Queries),
            sync: part(Part::Sync),
        }
    }

    /// Returns each part with the name of its field.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, MemoryPart)> + use<> {
        let MemoryStatus { cache, write_buffer, queues, queries, sync, .. } = *self;
        [("cache", cache), ("write_buffer", write_buffer), ("queues", queues), ("queries", queries), ("sync", sync)]
            .into_iter()
    }
}
