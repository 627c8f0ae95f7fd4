use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
#[netabase(unique(name = "by_email", fields(tenant, email)))] // mistake
pub struct Issue {
    #[netabase(key)]
    id: u64,
    tenant: u64,
    email: String,
}

fn main() {}
