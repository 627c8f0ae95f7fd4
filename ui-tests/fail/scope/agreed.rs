use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Note {
    #[netabase(key, scope)] // mistake
    team: u64,
    #[netabase(key)]
    id: u64,
}

fn main() {}
