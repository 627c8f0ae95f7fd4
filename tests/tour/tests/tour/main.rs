//! A tour of the everyday features, through the public API, with real sockets and killed processes.
//!
//! Plain `cargo test` runs it, with the cargo features of the examples. Tests that need others, wide matrices and long runs are in
//! `tests/tests`.

mod bank;
mod clients;
mod cluster;
mod contention;
mod converting;
mod crash;
mod joining;
mod locks;
mod merging;
mod migrating;
mod modelling;
mod private_network;
mod progress;
mod prototypes;
mod recovering;
mod reordering;
mod request_ids;
mod transactions;
mod watches;
