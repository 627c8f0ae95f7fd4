use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Account {
    #[netabase(key, retyped(2, from = u32))] // mistake
    id: u64,
    #[netabase(since = 2, retyped(2, from = u32))] // mistake
    visits: u64,
    #[netabase(retired = 2, retyped(3, from = u32))] // mistake
    #[serde(skip)]
    fax: u64,
    #[netabase(since = 2, retyped(3, from = u32))] // mistake
    #[serde(default = "u64::default")]
    points: u64,
}

fn main() {}
