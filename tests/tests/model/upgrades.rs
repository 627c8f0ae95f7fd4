//! A cluster goes through the five releases of `netabase_tests::chain`, with trials, rollbacks and crashes.
//!
//! Each answer must equal that of the model, by the schema of the program that asks. The model has the constraints of exactly one
//! release. It switches when the cluster does, which must not happen with a violation, an old node or an unfinished trial.

mod generate;
mod reference;
mod rollout;
mod world;

use netabase::testing::Simulation;

#[test]
fn five_releases_match_the_model() {
    for run in Simulation::seeds(6).runs(rollout::run) {
        assert!(run.failure.is_none(), "{run}");
    }
}

/// The switch overtook the put of an old client, at a member that the client had not greeted since its restart.
#[test]
fn a_restarted_member_lets_an_old_client_repeat_an_outdated_put() {
    Simulation::of_seed(5237).run(rollout::run);
}
