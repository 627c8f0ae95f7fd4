use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Account {
    #[netabase(key)]
    id: u64,
    #[netabase(retyped = 2)] // mistake
    visits: u64,
    #[netabase(retyped(2, from = "u32"))] // mistake
    orders: u64,
    #[netabase(retyped(2, from = u32, into = narrow))] // mistake
    points: u64,
}

fn main() {}
