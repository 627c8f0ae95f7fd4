//! The records that the server and the page share.

use netabase::{NetabaseSchema, Position};
use serde::{Deserialize, Serialize};

/// With `merge_fields`, a phone can move a task while a laptop renames it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
pub struct Task {
    /// The id of a user. A browser stores only the tasks of that scope.
    #[netabase(key, scope)]
    pub owner: String,
    /// A UUID, which a page can choose while it is offline.
    #[netabase(key)]
    pub id: String,
    #[netabase(index)]
    pub position: Position,
    pub title: String,
    pub done: bool,
}

#[cfg(target_family = "wasm")]
netabase_javascript::export!(Task);
