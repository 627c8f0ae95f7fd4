use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(since = 2)] // mistake
struct Account {
    #[netabase(key)]
    id: u64,
}

fn main() {}
