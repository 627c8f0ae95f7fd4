//! Checks of the source code, its documentation and its dependencies.

mod architecture;
mod determinism;
mod licences;
mod log_targets;
mod manual;
