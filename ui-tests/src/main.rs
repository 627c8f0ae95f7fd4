//! Runs the files in `pass/`, which `build.rs` has made into modules. It is a program because rustc skips the lint
//! `missing_docs` in a test.

#![deny(future_incompatible)]
#![allow(
    dead_code,
    missing_docs,
    unreachable_pub,
    rust_2018_idioms,
    clippy::all,
    clippy::unwrap_used,
    reason = "each file chooses its own lints"
)]

use std::process::ExitCode;

include!(concat!(env!("OUT_DIR"), "/programs.rs"));

fn main() {
    for (file, run) in PROGRAMS {
        assert_eq!(run(), ExitCode::SUCCESS, "{file} has failed");
    }
}
