use netabase::NetabaseSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(ttl = "expires")]
struct Account {
    #[netabase(key)]
    id: u64,
    #[netabase(since = 2)]
    expires: u64, // mistake
}

fn main() {}
