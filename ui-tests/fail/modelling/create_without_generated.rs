use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub struct Issue {
    #[netabase(key)]
    id: u64,
}

fn main() {
    let store = netabase::store::Store::<Issue>::open("", StoreKind::Memory).unwrap();
    let _ = store.create_record(Issue { id: 0 }); // mistake
}
