use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_due", fields(due, id), with = due, key_type = u64))] // mistake
pub struct Issue {
    #[netabase(key)]
    id: u64,
    due: u64,
}

fn main() {}
