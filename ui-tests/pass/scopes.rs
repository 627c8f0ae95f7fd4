//! A scope can be the whole key, a generic field, or a tuple, and its record can have versions.

use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Team {
    #[netabase(key, scope)]
    id: (u8, u64),
    #[netabase(since = 2)]
    name: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Note<T>(#[netabase(key, scope)] T, #[netabase(key)] u64);

fn main() {
    assert!(Team::__VTABLE.scope.is_some() && Note::<String>::__VTABLE.scope.is_some());
}
