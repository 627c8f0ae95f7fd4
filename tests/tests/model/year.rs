//! Two users keep checklists on four devices for a year, in an app that was written from the signatures of the API alone.
//!
//! Devices go offline for weeks and lose power, the app gets an update, and the server is restored from a backup. Each word names the
//! line into which it was typed. At the end it must be there once and whole, unless a user has deleted it, or the trash was emptied
//! with the word in it. The checker uses only what the calls return.

mod app;
mod ledger;
mod world;

use std::time::Duration;

use netabase::testing::{Simulation, in_own_process};

#[test]
fn a_year_of_two_users_loses_doubles_and_moves_no_word() {
    // The days pass on the clock of the process.
    if in_own_process() {
        Simulation::seeds(1).time_limit(Duration::from_secs(86_400)).run(world::play_year);
    }
}
