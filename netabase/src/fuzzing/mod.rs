//! The fuzz targets of `fuzz/`; a test runs them over their corpus. Not part of the public API: this module has its own
//! feature, is hidden, and may change at any time.
//!
//! ```text
//! bytes of the fuzzer, or of a corpus ──▶ target ──▶ the code under test ──▶ assertions
//! ```
//! Invariants:
//! - A target depends on its bytes alone: no clock, no randomness, no threads that outlive it.
//! - A target panics exactly if something is wrong.
//! - Where the code under test checks a hash or a signature, the target computes a valid one, so that the code after
//!   the check is reached.
//! - If a target needs private names of a module, that module has a file `fuzz.rs`.

mod archive;
mod chunks;
mod disk_bytes;
mod input;
mod invite;
mod json;
mod keys;
mod operations;
mod oracle;
mod peer_bytes;
mod records;
mod sample;
mod seeds;
mod texts;

pub use self::archive::archive;
pub use self::chunks::chunks;
pub use self::disk_bytes::disk_bytes;
pub use self::invite::invite;
pub use self::json::json;
pub use self::keys::keys;
pub use self::operations::operations;
pub use self::peer_bytes::peer_bytes;
pub use self::records::records;
pub use self::seeds::{Seed, seeds};
pub use self::texts::texts;

/// A fuzz target. It panics if something is wrong.
pub type Target = fn(&[u8]);

/// All targets, by the name of their file in `fuzz/fuzz_targets` and in `fuzz/corpus`.
pub const TARGETS: &[(&str, Target)] = &[
    ("archive", archive),
    ("chunks", chunks),
    ("disk_bytes", disk_bytes),
    ("invite", invite),
    ("json", json),
    ("keys", keys),
    ("operations", operations),
    ("peer_bytes", peer_bytes),
    ("records", records),
    ("texts", texts),
];
