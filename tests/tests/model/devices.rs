//! The life of an app: its devices write while members lose writes, links are slow, and both sides are upgraded in any order.
//!
//! At the end, each acknowledged write of a device must be on the members, replaced by a later one, or handed back to its app. Each
//! device must show the records of the members, as far as its program has their fields.
//!
//! Half of the seeds have rules, and change the rights of the users. Then no member may store a write that the rules forbid, and no
//! device may keep a scope that its user cannot read.

mod cases;
mod ledger;
mod programs;
mod steps;
mod world;

use std::time::Duration;

use netabase::testing::{Random, Simulation};

use crate::Checked;

fn check(seeds: u64, test: impl AsyncFn(Random) -> Checked) {
    for run in Simulation::seeds(seeds).time_limit(Duration::from_secs(7_200)).runs(test) {
        assert!(run.failure.is_none(), "{run}");
    }
}

#[test]
fn no_write_of_a_device_is_lost() {
    check(6, steps::run);
}
