use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_rank", fields(project, priority)))]
pub struct Issue {
    #[netabase(key)]
    id: u64,
    project: u64,
    priority: u8,
}

fn main() {
    let _ = Issue::by_rank(leading(1).then("high")); // mistake
}
