//! What a store and all its views use of the memory budget.

use std::sync::{Condvar, Mutex, PoisonError};

use super::scratch::ScratchFolder;
use super::select::Readings;
use crate::memory::{Memory, Part, Share};
use crate::sync::lock;

/// About the memory of a sort of as many records as a query may sort.
const LARGE_SORT_BYTES: usize = 16 << 20;

pub(super) struct StoreMemory {
    pub(super) memory: Memory,
    /// Takes the rows that exceed their share. Without it, they stay in memory.
    pub(super) scratch_folder: Option<ScratchFolder>,
    pub(super) unflushed: Share,
    pub(super) flushing: Share,
    pub(super) readings: Readings,
    large_sorts: Mutex<usize>,
    sort_ended: Condvar,
}

impl StoreMemory {
    pub(super) fn new(memory: &Memory, scratch_folder: Option<ScratchFolder>) -> Self {
        StoreMemory {
            memory: memory.clone(),
            scratch_folder,
            unflushed: memory.share(Part::WriteBuffer),
            flushing: memory.share(Part::WriteBuffer),
            readings: Readings::new(memory.share(Part::Queries)),
            large_sorts: Mutex::new(0),
            sort_ended: Condvar::new(),
        }
    }

    /// Blocks until there is room for another large sort. Each of them ends without waiting for anything else.
    pub(super) fn wait_for_large_sort(&self) -> LargeSort<'_> {
        let sorts_max = (self.memory.budget().bytes_of(Part::Queries) / LARGE_SORT_BYTES).max(1);
        let sorts = self.sort_ended.wait_while(lock(&self.large_sorts), |sorts| *sorts >= sorts_max);
        *sorts.unwrap_or_else(PoisonError::into_inner) += 1;
        LargeSort(self)
    }
}

/// The place of a running sort.
pub(super) struct LargeSort<'m>(&'m StoreMemory);

impl Drop for LargeSort<'_> {
    fn drop(&mut self) {
        *lock(&self.0.large_sorts) -= 1;
        self.0.sort_ended.notify_one();
    }
}
