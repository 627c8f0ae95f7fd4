use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_due", with = due))] // mistake
pub struct Issue {
    #[netabase(key)]
    id: u64,
}

pub fn due(issue: &Issue) -> Option<u64> {
    Some(issue.id)
}

fn main() {}
