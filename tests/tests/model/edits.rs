//! Nothing typed is lost: apps on nodes, clients, copies and devices make the calls of real apps, while links fail and backups return.
//!
//! Each edit inserts a word of its own into a text and a set, and adds a bit of its own to a counter. At the end, it must be there
//! once, or a user has removed it or its record, or an app has got it back. A removal that was undone excuses nothing. Then the apps
//! retry what they have got back, and each edit must be there once. The checker uses only what the calls return.

mod card;
mod ledger;
mod steps;
mod world;

use std::time::Duration;

use netabase::testing::Simulation;
use netabase_tests::draw_level;

#[test]
fn nothing_typed_is_lost() {
    Simulation::seeds(16).time_limit(Duration::from_secs(14_400)).run(async |random| {
        draw_level(&random, 2);
        steps::run(random).await
    });
}

#[test]
fn an_editor_saves_the_beginning_of_a_contribution_that_a_removal_has_discarded() {
    Simulation::of_seed(2_970).time_limit(Duration::from_secs(14_400)).run(steps::run);
}

#[test]
fn forgetting_the_history_takes_nothing_from_live_records() {
    Simulation::seeds(6).time_limit(Duration::from_secs(14_400)).run(steps::run_with_erasures);
}
