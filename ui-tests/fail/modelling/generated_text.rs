use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Issue {
    #[netabase(key, generated)]
    id: String, // mistake
}

fn main() {}
