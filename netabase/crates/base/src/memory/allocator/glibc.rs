//! Calls `malloc_trim` when the process has grown, and lets that call reach the arenas of our threads.
//!
//! ```text
//! the heap of an arena   │ used │ free │ used │ free                     │   only the first free part is given back
//! with a fence           │ used │ free │ used │ free             │ fence │   both are
//! ```
//! `malloc_trim` skips the free end of each arena but that of the main thread. `free` shortens that end only above a threshold, which
//! rises to twice the largest block that the process has ever freed. So after one `Vec` of 10 MiB, ten arenas can keep 200 MiB. A
//! *fence* is a block that is never used or freed. It takes one page of memory, and the rest of its heap only takes addresses.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ffi::c_int;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

use crate::sync::lock;

/// A release takes longer in a program with a large heap of its own. There, the next one waits this many times as long.
const PAUSE_FACTOR: u32 = 10;

/// The size and the alignment of a heap, with addresses of 64 bits. With 32, it has only 1 MiB, and needs no fence.
const HEAP_BYTES: usize = 64 << 20;
/// From 128 KiB on, a block may get a mapping of its own.
const BLOCK_BYTES: usize = 120 << 10;
const BLOCKS_BEFORE_FENCE: usize = 480;

static LAST_RELEASE: Mutex<Release> = Mutex::new(Release { resident_bytes: 0, pause_end: None });
/// A program without large work gets no fences.
static HAS_RELEASED: AtomicBool = AtomicBool::new(false);
/// By the number of their heap.
static FENCES: Mutex<BTreeMap<usize, Vec<u8>>> = Mutex::new(BTreeMap::new());

thread_local! {
    static IS_PREPARED: Cell<bool> = const { Cell::new(false) };
}

struct Release {
    /// The least memory that the process has had since.
    resident_bytes: usize,
    pause_end: Option<Instant>,
}

#[expect(unsafe_code, reason = "the function takes no pointer, and any thread may call it at any time")]
unsafe extern "C" {
    safe fn malloc_trim(kept_bytes: usize) -> c_int;
}

/// Gives the arena of this thread a fence, once there has been large work. Later calls cost next to nothing.
pub fn prepare_thread() {
    if cfg!(target_pointer_width = "64") && HAS_RELEASED.load(Relaxed) && !IS_PREPARED.replace(true) {
        set_fence();
    }
}

fn set_fence() {
    let heap_of = |block: &Vec<u8>| block.as_ptr().addr() / HEAP_BYTES;
    let first = Vec::with_capacity(BLOCK_BYTES);
    let heap = heap_of(&first);
    // An arena outlasts its thread, and a later thread gets it.
    let mut fences = lock(&FENCES);
    if fences.contains_key(&heap) {
        return;
    }

    let mut blocks = vec![first];
    blocks.resize_with(BLOCKS_BEFORE_FENCE, || Vec::with_capacity(BLOCK_BYTES));
    let last = blocks.into_iter().filter(|block| heap_of(block) == heap).max_by_key(|block| block.as_ptr());
    fences.extend(last.map(|fence| (heap, fence)));
}

pub(in crate::memory) fn release() {
    if let Ok(mut last) = LAST_RELEASE.try_lock() {
        *last = trim();
    }
}

/// Releases if the process has grown by `bytes` since the last time.
pub(in crate::memory) fn release_after_growth(bytes: usize, budget_bytes: usize) {
    // Otherwise another thread is at it.
    let Ok(mut last) = LAST_RELEASE.try_lock() else { return };
    let has_large_heap = last.resident_bytes > budget_bytes;
    if has_large_heap && last.pause_end.is_some_and(|end| Instant::now() < end) {
        return;
    }

    let Some(resident_bytes) = resident_bytes() else { return };
    last.resident_bytes = last.resident_bytes.min(resident_bytes);
    if resident_bytes - last.resident_bytes >= bytes {
        *last = trim();
    }
}

fn trim() -> Release {
    let began = Instant::now();
    malloc_trim(0);
    HAS_RELEASED.store(true, Relaxed);

    let pause_end = Some(Instant::now() + PAUSE_FACTOR * began.elapsed());
    Release { resident_bytes: resident_bytes().unwrap_or(0), pause_end }
}

/// Returns the resident memory of the process, without that of files.
fn resident_bytes() -> Option<usize> {
    let counters = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = counters.split(' ').skip(1).map(str::parse::<usize>);
    let resident = pages.next()?.ok()?;
    let of_files = pages.next()?.ok()?;
    Some(resident.saturating_sub(of_files) * rustix::param::page_size())
}
