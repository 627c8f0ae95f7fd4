//! Tests of whole nodes against a hostile voter, and the helpers that they share with the regressions.

pub(super) mod fake_voter;
pub(super) mod founders;
mod hostile;
