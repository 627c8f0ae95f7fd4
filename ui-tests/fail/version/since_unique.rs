use netabase::NetabaseSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Account {
    #[netabase(key)]
    id: u64,
    #[netabase(unique, since = 2)]
    nickname: String, // mistake
}

fn main() {}
