use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Note {
    #[netabase(key)]
    id: u64,
    #[netabase(key, scope)] // mistake
    team: u64,
}

fn main() {}
