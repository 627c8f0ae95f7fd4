use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_title", fields(words(title), project)))] // mistake
pub struct Issue {
    #[netabase(key)]
    id: u64,
    project: u64,
    title: String,
}

fn main() {}
