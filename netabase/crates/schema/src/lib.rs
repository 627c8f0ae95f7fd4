//! What the derives describe, and what follows from it without a store.
//!
//! **Owns** record types and their versions, the bytes of keys and values, query plans, merged fields, and the JSON form of records.
//!
//! **May use** `netabase-base`. It opens no file and starts no task.
//!
//! This crate has no stable interface: use `netabase`. A module has the same path in each crate that uses it.

#![allow(missing_docs, reason = "most exports are for the other crates of Netabase")]

#[doc(hidden)]
#[path = "private.rs"]
pub mod __private;
pub mod schema;

#[cfg(feature = "json")]
use netabase_base::sync;
use netabase_base::{entropy, error};
#[cfg(test)]
use {
    netabase_base::testing,
    netabase_macros::{NetabaseKey, NetabaseSchema},
};
