//! The life of an app: its devices write while members lose writes, links are slow, and both sides are upgraded in any order.
//!
//! At the end, each acknowledged write of a device must be on the members, replaced by a later one, or handed back to its app. Each
//! device must show the records of the members, as far as its program has their fields.

mod ledger;
mod programs;
mod world;

use std::time::Duration;

use netabase::testing::Simulation;

fn check(simulation: Simulation) {
    for run in simulation.time_limit(Duration::from_secs(7_200)).runs(world::run) {
        assert!(run.failure.is_none(), "{run}");
    }
}

/// In 10, a page replaces an unsent contribution before a restore. In 29, a member with the old program cannot read an uploaded
/// record. In 403310042, an old app must combine its lost write with one that it cannot read. In 757 and 1434, it repeats the lost write
/// of a newer program. In 954, a restore loses the write that has overruled an upload.
#[test]
fn the_seeds_that_have_found_faults_pass() {
    [10, 29, 757, 954, 1_434, 403_310_042].map(Simulation::of_seed).into_iter().for_each(check);
}

#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn no_write_of_a_device_is_lost() {
    check(Simulation::seeds(20));
}
