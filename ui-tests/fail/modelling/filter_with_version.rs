use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Issue {
    #[netabase(key)]
    id: u64,
    #[netabase(filter(since = 2))] // mistake
    priority: u8,
}

fn main() {}
