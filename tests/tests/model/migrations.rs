//! Migration steps must give the records that the same migrations give in SQLite.
//!
//! `releases` has six releases of one application, and `sqlite` has them in SQL. `paths` goes from each release to each later one.
//! `faults` goes from the first to the last in a cluster, with crashes, new leaders, a failing step and concurrent writes.
//! `atomic` has an application of its own, whose records may not fit the later releases.

mod atomic;
mod database;
mod faults;
mod paths;
mod releases;
mod sqlite;
mod steps;
mod writes;

use netabase::testing::Simulation;

#[test]
fn a_store_matches_sqlite_from_each_release_to_each_later_one() {
    for path in paths::all() {
        Simulation::of_seed(0).run(async |_| paths::follow_in_store(&path).await);
    }
}

#[test]
fn a_node_matches_sqlite_from_each_release_to_each_later_one() {
    for path in paths::all() {
        Simulation::of_seed(0).run(async |_| paths::follow_on_node(&path).await);
    }
}

#[test]
fn each_step_counts_once_under_faults() {
    for run in Simulation::seeds(5).runs(faults::run) {
        assert!(run.failure.is_none(), "{run}");
    }
}

#[test]
fn the_upgrade_of_a_store_is_atomic() {
    atomic::check(atomic::Place::Store, 40);
}

#[test]
fn the_upgrade_of_a_single_node_is_atomic() {
    atomic::check(atomic::Place::SingleNode, 20);
}

#[test]
fn a_cluster_switches_only_if_the_whole_upgrade_passes() {
    atomic::check(atomic::Place::Cluster, 6);
}
