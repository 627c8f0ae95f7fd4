//! The records of one node.
//!
//! ```text
//! command ──▶ machine ──▶ storage ──▶ event
//!                            └──────▶ directory
//! ```
//!
//! **Owns** the commands of the log, the state machine that applies them, the rows and their engines, watches, and the data directory.
//!
//! **May use** `netabase-base` and `netabase-schema`. It sends no message, and does not decide the order of commands.
//!
//! This crate has no stable interface: use `netabase`. A module has the same path in each crate that uses it.

#![allow(missing_docs, reason = "most exports are for the other crates of Netabase")]
#![cfg_attr(not(feature = "native"), allow(dead_code, unreachable_pub, unused_imports, reason = "nodes use the rest"))]

pub mod command;
#[cfg(feature = "native")]
pub mod directory;
#[cfg(feature = "tasks")]
pub mod event;
pub mod machine;
pub mod storage;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use netabase_base::error::Error;
#[cfg(any(test, feature = "testing"))]
use netabase_base::simulated;
#[cfg(feature = "tasks")]
use netabase_base::tasks;
use netabase_base::{batch_size, clock, collections, entropy, error, level, memory, receipt, sealing, sync, system};
use netabase_schema::schema;
#[cfg(test)]
use {netabase_macros::NetabaseSchema, netabase_schema::__private};
