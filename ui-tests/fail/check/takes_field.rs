use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(check = validate)] // mistake
pub struct Account {
    #[netabase(key)]
    id: u64,
    balance: i64,
}

fn validate(balance: i64) -> Result<(), String> {
    if balance < 0 { Err("negative".into()) } else { Ok(()) }
}

fn main() {}
