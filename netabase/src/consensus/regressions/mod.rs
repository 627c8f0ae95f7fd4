//! Regression tests of consensus: lost writes that the prototypes had, and the rules D1 to D14 that prevent them.
//!
//! Each test fails when its rule is removed from the code (`tests/sabotage`). Most of them run one real node among
//! voters whose messages the test writes itself ([`scripted_peer`]), so a test controls the order of promises, syncs
//! and answers. They run on virtual time, except those that hold a sync and a few that also check real threads.
//!
//! The lost writes ("losses") came from paxakos used without Netabase's rules:
//!
//! - **Loss 1**: a restarted node campaigned under a ballot that it had used before, so two entries were accepted in
//!   one round under one ballot (`ballots`).
//! - **Loss 2**: a snapshot replaced the entries that a voter had accepted (`ballots`, `far_behind`).
//! - **Losses 3 and 7**: a cluster of one acknowledged and showed writes before they were durable (`leader`).
//! - **Loss 4**: a node without its log voted again after a second crash (`learner`).
//! - **Loss 5**: one ballot had two elections while an append was in flight (`election`).
//! - **Loss 6**: a node without its log broke a promise that it had forgotten (`learner`).

mod ballots;
mod catch_up;
mod directory;
mod disk;
mod election;
mod epochs;
mod far_behind;
mod fast_writer;
mod handover;
mod harness;
mod integrity;
mod large_records;
mod leader;
mod learner;
mod outcome;
mod reads;
mod safety_checker;
mod scripted_peer;
mod strangers;
mod votes;
