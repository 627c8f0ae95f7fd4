//! Requests and answers between peers.
//!
//! **Owns** identities, transports, framing, the limits for each peer, relays and discovery.
//!
//! **May use** `netabase-base`. A payload is plain bytes here: this crate has no records and no log.
//!
//! This crate has no stable interface: use `netabase`. A module has the same path in each crate that uses it.

#![allow(missing_docs, reason = "most exports are for the other crates of Netabase")]
#![cfg_attr(not(feature = "native"), allow(dead_code, unreachable_pub, unused_imports, reason = "nodes use the rest"))]

pub mod network;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use netabase_base::error::Error;
#[cfg(any(test, feature = "testing"))]
use netabase_base::simulated;
use netabase_base::{clock, collections, entropy, error, sealing, sync, system, tasks};
