use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Post {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    likes: netabase::Counter,
    #[serde(flatten)] // mistake
    rest: std::collections::BTreeMap<String, u8>,
}

fn main() {}
