//! A tour of the features that the README names, through the public API. It has real sockets, killed processes, and the stored files
//! of each release. Plain `cargo test` runs it, so keep wide matrices and long runs in `tests/tests`.

mod bank;
mod clients;
mod cluster;
mod contention;
mod converting;
mod crash;
mod directories;
mod http;
mod joining;
mod locks;
mod merging;
mod migrating;
mod modelling;
mod monitoring;
mod private_network;
mod progress;
mod prototypes;
mod recovering;
mod reordering;
mod request_ids;
mod transactions;
mod watches;
mod websocket;
