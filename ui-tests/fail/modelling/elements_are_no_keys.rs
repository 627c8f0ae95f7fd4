use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
pub struct Label(String);

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Issue {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    labels: Vec<Label>, // mistake
}

fn main() {}
