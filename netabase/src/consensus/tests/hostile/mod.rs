//! Two honest nodes against a hostile third voter, or against strangers.
//!
//! Tests of frames, floods and strangers use real sockets. The others run on virtual time.
//!
//! After each hostile input the tests check the honest nodes: they have a leader, both accept a write in time, neither
//! has panicked or lost its vote, and their memory has not grown. At the end, both hold the same state.
//!
//! A voter is trusted about which entries were *chosen* (SAFETY.md). So no test forges that, except
//! `a_false_commit_is_applied_without_harm`.

mod answers;
mod ballots;
mod cluster;
mod floods;
mod greetings;
mod pulses;
mod rounds;
mod strangers;
mod voter;
