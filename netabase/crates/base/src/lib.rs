//! What all parts of Netabase stand on.
//!
//! **Owns** the error type, receipts, the protocol levels, the memory budget, the keys of encrypted files, and each source of nondeterminism: clocks, random numbers, tasks and the order of
//! hash maps. A simulation replaces those here, so the other crates run in it unchanged.
//!
//! **May use** no other crate of Netabase, and neither libp2p nor a store engine.
//!
//! This crate has no stable interface: use `netabase`. A module has the same path in each crate that uses it.

#![allow(missing_docs, reason = "most exports are for the other crates of Netabase")]

pub mod batch_size;
pub mod clock;
pub mod collections;
pub mod entropy;
pub mod error;
pub mod level;
pub mod memory;
pub mod receipt;
pub mod sealing;
#[cfg(feature = "testing")]
pub mod simulated;
pub mod sync;
pub mod system;
#[cfg(feature = "tasks")]
pub mod tasks;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(feature = "tasks")]
pub mod timing;
