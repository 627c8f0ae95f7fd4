//! Lets glibc give freed memory back to the system.
//!
//! glibc gives each thread an arena, and an arena keeps the pages that were freed in it. One thread reads a page into the cache and
//! another one evicts it, so each arena would grow to the size of the cache. The allocators of other systems give such pages back by
//! themselves. If the program has chosen another allocator, glibc has nothing to give back.
//!
//! The allocator belongs to the process, so all nodes of a process share the state of this module.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod glibc;

#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub use self::glibc::prepare_thread;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub(super) use self::glibc::{release, release_after_growth};

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn prepare_thread() {}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(super) fn release() {}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(super) fn release_after_growth(_bytes: usize, _budget_bytes: usize) {}
