//! Records that need no agreement.
//!
//! **Owns** the local copy of eventually consistent records, and their exchange between nodes, clients and devices.
//!
//! **May use** `netabase-base`, `netabase-schema`, `netabase-store` and `netabase-network`. It runs without consensus.
//!
//! This crate has no stable interface: use `netabase`. A module has the same path in each crate that uses it.

#![allow(missing_docs, reason = "most exports are for the other crates of Netabase")]
#![cfg_attr(not(feature = "native"), allow(dead_code, unreachable_pub, unused_imports, reason = "nodes use the rest"))]

pub mod eventual;

#[cfg(test)]
use netabase_base::sealing;
use netabase_base::{batch_size, clock, collections, entropy, error, memory, sync, tasks, timing};
use netabase_network::network;
use netabase_schema::schema;
#[cfg(feature = "native")]
use netabase_store::directory;
use netabase_store::{command, event, machine, storage};
#[cfg(test)]
use {
    netabase_macros::NetabaseSchema,
    netabase_schema::__private,
    schema::merge::{Counter, Text},
};

#[cfg(test)]
mod testing {
    pub(crate) use netabase_base::testing::*;
    pub(crate) use netabase_network::testing::*;
    pub(crate) use netabase_store::testing::*;
}
