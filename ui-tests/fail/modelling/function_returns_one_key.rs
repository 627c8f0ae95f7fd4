use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_due", with = due, key_type = u64))] // mistake
pub struct Issue {
    #[netabase(key)]
    id: u64,
}

fn due(issue: &Issue) -> u64 {
    issue.id
}

fn main() {}
