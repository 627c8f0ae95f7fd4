use netabase::Eventual;
use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Account {
    #[netabase(key)]
    id: u64,
}

// Has the same bound as `save_changes`, `take_record` and other methods of a handle.
fn save_changes<R: Eventual>(_record: R) {}

fn main() {
    save_changes(Account { id: 7 }); // mistake
}
