use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Issue {
    #[netabase(key, generated)]
    id: u64, // mistake
}

fn main() {}
