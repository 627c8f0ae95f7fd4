use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Issue {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    labels: Box<[String]>, // mistake
}

fn main() {}
