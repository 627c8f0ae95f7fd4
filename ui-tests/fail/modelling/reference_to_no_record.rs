use netabase::prelude::*;
use serde::{Deserialize, Serialize};

pub struct Project;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Issue {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Project))] // mistake
    project: u64,
}

fn main() {}
