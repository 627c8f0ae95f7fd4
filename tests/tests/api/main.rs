//! Tests of the public API, with nodes and clients in this process.

mod bad_input;
mod clients;
mod cluster;
mod connecting;
mod converting;
mod directories;
mod events;
mod eventual;
mod handover;
mod identity;
mod joining;
mod key_types;
mod linearizable;
mod membership;
mod monitoring;
mod one_cluster;
mod private_network;
mod queries;
mod recovering;
mod starting;
mod transactions;
mod types;
mod upgrading_eventual;
mod watches;
mod websocket;
mod wide;
