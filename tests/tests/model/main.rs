//! The model test: random calls through every kind of handle must do what one plain reference model does.
//!
//! ```text
//!                        ┌─▶ ways ─▶ the library, in a simulation ─▶ outcome, records, watches ─┐
//! seed ─▶ generate ─▶ call                                                                      ├─▶ checker
//!                        └─▶ reference: an ordered map and full scans ──────────────────────────┘
//! ```
//! After each write, the stored records must equal those of the model. So a refused call has changed nothing, and there is no
//! duplicate and no orphan. Each open watch and live query must arrive at the same records, and show none that the rules hide.
//! Between the calls, nodes crash, and one program after the other gets the next release of the application.
//!
//! To add a call, give it an `Op` in `call`, a `Kind` in `generate`, a meaning in `reference`, and a line in each of the `ways`.
//!
//! A failure prints its calls and its seed. `NETABASE_SEED` repeats it, and `NETABASE_SEEDS` sets the number of seeds.

mod call;
mod checker;
mod coverage;
mod devices;
mod edits;
mod generate;
mod lists;
mod migrations;
mod observers;
mod reference;
mod rules;
mod schema;
mod steps;
mod upgrades;
mod users;
mod ways;
mod world;
mod year;

use netabase::testing::Simulation;

use crate::ways::Place;

const SEEDS: u64 = 100;

/// The error ends the run of a seed.
type Checked<T = ()> = Result<T, Box<dyn std::error::Error>>;

#[test]
fn every_call_on_every_handle_matches_the_model() {
    let public_calls = coverage::public_calls();
    let mut seeds = 0;
    for run in Simulation::seeds(SEEDS).runs(steps::run) {
        assert!(run.failure.is_none(), "{run}");
        seeds += 1;
    }
    // A single seed repeats a failure.
    if seeds == 1 {
        return;
    }

    // The random seeds may have missed a rare call by chance.
    for seed in 0..4 * SEEDS {
        let places: Vec<Place> = coverage::missing(&public_calls).into_iter().map(|(place, _)| place).collect();
        if places.is_empty() {
            break;
        }
        Simulation::of_seed(seed).run(async |random| steps::run_at_one_place(random, &places).await);
    }
    let missing = coverage::missing(&public_calls);
    assert!(missing.is_empty(), "these calls never ran: add them to the model, or to `OTHER_CALLS`: {missing:#?}");
}

#[test]
fn many_calls_at_one_place_match_the_model() {
    for run in Simulation::seeds(2).runs(async |random| steps::run_at_one_place(random, Place::ALL).await) {
        assert!(run.failure.is_none(), "{run}");
    }
}

#[test]
fn a_seed_of_the_model_repeats() {
    for simulation in (0..6).map(Simulation::of_seed) {
        assert_eq!(simulation.runs(steps::run).next(), simulation.runs(steps::run).next());
    }
}
