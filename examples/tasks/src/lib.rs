//! The records that the server and the page share.

use netabase::{NetabaseSchema, Position, Text};
use serde::{Deserialize, Serialize};

/// One task. A phone can move it while a laptop ticks it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Todo {
    /// The id of a user. A browser stores only the tasks of that scope.
    #[netabase(key, scope)]
    pub owner: String,
    /// A UUID, which a page can choose while it is offline.
    #[netabase(key)]
    pub id: String,
    #[netabase(index)]
    pub position: Position,
    /// It keeps what each device has typed.
    #[netabase(merge)]
    pub title: Text,
    pub done: bool,
    /// A page removes no task, since another device may still edit it.
    #[netabase(index)]
    pub is_trashed: bool,
    /// The trash counts from this day since 1970.
    #[netabase(index)]
    pub touched_on: u32,
}

/// A task of this example up to Netabase 0.1.5. Stored copies still have this type. See `old_tasks.rs`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "task", consistency = "eventual")]
pub struct OldTask {
    #[netabase(key, scope)]
    pub owner: String,
    #[netabase(key)]
    pub id: String,
    #[netabase(index)]
    pub position: Position,
    pub title: String,
    pub done: bool,
}

#[derive(NetabaseSchema)]
pub enum Page {
    Todo(Todo),
    OldTask(OldTask),
}

#[cfg(target_family = "wasm")]
netabase_javascript::export!(Page);
