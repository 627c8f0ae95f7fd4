//! The schema of `tests/browser/bench`.

use netabase::NetabaseSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Task {
    /// A UUID, which a page can choose while it is offline.
    #[netabase(key)]
    pub id: String,
    pub title: String,
    #[netabase(index)]
    pub done: bool,
    #[netabase(index)]
    pub created_ms: u64,
}

#[cfg(target_family = "wasm")]
netabase_javascript::export!(Task);
