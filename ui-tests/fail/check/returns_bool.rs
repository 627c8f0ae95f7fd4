use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(check = validate)] // mistake
pub struct Account {
    #[netabase(key)]
    id: u64,
    balance: i64,
}

fn validate(account: &Account) -> bool {
    account.balance >= 0
}

fn main() {}
