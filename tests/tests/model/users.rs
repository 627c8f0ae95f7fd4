//! Users are apart: Eve repeats the request ids, the sessions and the keys of Ada and of the backend, through clients, devices and HTTP.
//!
//! Each text that is hidden from Eve has a marker, which must be in none of her results and errors. Each call of the others must succeed, and
//! each accepted write must be there at the end, once. Meanwhile, tokens are renewed, and one node after the other gets the next release.

mod app;
mod steps;
mod teams;
mod way;

use netabase::testing::Simulation;

#[test]
fn users_are_apart() {
    Simulation::seeds(16).run(steps::run);
}
