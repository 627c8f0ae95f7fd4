//! At every moment of an upgrade, each read is right by the schema of the program that asks.

mod cases;
mod expiry;
mod mistakes;
mod old_apps;
mod old_clients;
mod outlived_switch;
mod pages;
mod rollout;
mod transactions;
mod trial;

use std::time::Duration;

use netabase::testing::Cluster;
use netabase::{Schema, Tuning};
use netabase_tests::{impl_from, record};

record!(Old(name = "event") {
    /// In seconds.
    #[netabase(index)] at: u64,
    #[netabase(index)] room: u64,
    #[netabase(index)] tags: Vec<u64>,
});

// Changes all keys of `at`, none of `room`, and some of `tags`.
record!(Converted(name = "event", version = 2, from = Old, into = Old) {
    /// In milliseconds.
    #[netabase(index)] at: u64,
    #[netabase(index)] room: u64,
    #[netabase(index)] tags: Vec<u64>,
});
impl_from!(Old => Converted, |Old { id, at, room, tags }| {
    Converted { id, at: at * 1_000, room, tags: tags.into_iter().map(|tag| tag % 10).collect() }
});
impl_from!(Converted => Old, |Converted { id, at, room, tags }| Old { id, at: at / 1_000, room, tags });

// The name `room` passes from one index to another.
record!(Renamed(name = "event") {
    #[netabase(index, renamed(2, from = "at"))] room: u64,
    #[netabase(index, renamed(2, from = "room"))] hall: u64,
    #[netabase(index, renamed(2, from = "tags"))] labels: Vec<u64>,
});

fn event(id: u64) -> Old {
    Old { id, at: 1 + id * 7 % 9, room: id % 4, tags: vec![id % 3, id % 7] }
}

async fn single_node<S: Schema>() -> netabase::Result<Cluster<S>> {
    Cluster::start(1).tuning(Tuning::default().upgrade_trial(true)).await
}

/// Returns `None` if the future stays pending.
async fn soon<T>(future: impl Future<Output = T>) -> Option<T> {
    tokio::time::timeout(Duration::from_secs(1), future).await.ok()
}
