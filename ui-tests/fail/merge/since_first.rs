use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Post {
    #[netabase(key)]
    id: u64,
    #[netabase(merge, since = 2)] // mistake
    likes: netabase::Counter,
}

fn main() {
    let _ = Post::range(1..2);
}
