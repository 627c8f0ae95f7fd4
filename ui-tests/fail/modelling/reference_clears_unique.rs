use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Project {
    #[netabase(key)]
    id: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(unique(name = "by_title", fields(project, title)))]
pub struct Issue {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Project, clear))] // mistake
    project: Option<u64>,
    title: String,
}

fn main() {}
