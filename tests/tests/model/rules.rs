//! Each kind of copy must do what the rules for eventually consistent records say. `history` has those rules.
//!
//! The apps make their calls offline, and one after the other syncs with the node. After each call and each sync, the records, the
//! trash and the refused writes must be those of the model. In between, clocks are wrong, devices lose power, 60 days pass, and the node
//! returns to a backup.
//!
//! The rules leave a few results open, such as the winner of two changes at one time. For such a key, the copies must still agree, and no
//! typed word may be lost.

mod app;
mod history;
mod run;
mod world;

use std::time::Duration;

use netabase::testing::{Simulation, in_own_process};

#[test]
fn each_kind_of_copy_follows_the_rules() {
    // The wrong clocks and the days change the clock of the process.
    if in_own_process() {
        Simulation::seeds(24).time_limit(Duration::from_secs(86_400)).run(run::run);
    }
}
