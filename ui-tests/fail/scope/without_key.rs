use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Note {
    #[netabase(scope)] // mistake
    team: u64,
    #[netabase(key)]
    id: u64,
}

fn main() {}
