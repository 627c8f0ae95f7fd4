//! Nothing typed is lost: apps on nodes, clients, copies and devices make the calls of real apps, while links fail and backups return.
//!
//! Each edit inserts a word of its own into a text and a set, and adds an amount of its own to a counter. The words are similar, and
//! several people may type theirs at once. At the end, each must be there once and whole, or a user has removed it or its
//! record, or an app has got it back. A removal that was undone excuses nothing, and a removed record returns whole or not at all. Then
//! the apps retry what they have got back, and each edit must be there once. The checker uses only what the calls return.

mod card;
mod cases;
mod ledger;
mod steps;
mod world;

use std::time::Duration;

use netabase::testing::Simulation;

#[test]
fn nothing_typed_is_lost() {
    Simulation::seeds(16).time_limit(Duration::from_secs(14_400)).run(steps::run_with_typists);
}

#[test]
fn forgetting_the_history_takes_nothing_from_live_records() {
    Simulation::seeds(6).time_limit(Duration::from_secs(14_400)).run(steps::run_with_erasures);
}
