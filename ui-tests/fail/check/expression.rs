use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(check = "balance >= 0")] // mistake
pub struct Account {
    #[netabase(key)]
    id: u64,
    balance: i64,
}

fn main() {}
