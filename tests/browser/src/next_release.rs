//! The next release of the app, in which a task has a colour. `next_worker.js` uses it.

use netabase::NetabaseSchema;
use netabase_javascript::{Connection, Settings};
use serde::{Deserialize, Serialize};
use wasm_bindgen::prelude::*;

use super::Note;
use super::records::{Account, Card, Message, Post, Reply, Tally};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Task {
    #[netabase(key)]
    id: u64,
    title: String,
    #[netabase(index)]
    list: u32,
    #[netabase(since = 2)]
    colour: Option<String>,
}

#[derive(Clone, Debug, NetabaseSchema)]
enum Records {
    Note(Note),
    Tally(Tally),
    Task(Task),
    Post(Post),
    Card(Card),
    Message(Message),
    Reply(Reply),
    Account(Account),
}

/// Like `connect`.
#[wasm_bindgen]
#[allow(clippy::too_many_arguments, reason = "JavaScript passes them by position")]
pub async fn connect_next(
    invite: String,
    token: Option<String>,
    copy: Option<String>,
    _scoped: Option<bool>,
    _user: Option<String>,
    _accepts_restored_cluster: Option<bool>,
    _offered_invite: Option<String>,
    _secret: Option<Vec<u8>>,
    is_in_memory: Option<bool>,
) -> Result<Connection, JsError> {
    if is_in_memory == Some(true) {
        return Connection::open_in_memory::<Records>(&invite, Settings { token, ..Settings::default() }).await;
    }
    Connection::open::<Records>(&invite, token, copy).await
}

/// Like `typescript`.
#[wasm_bindgen]
pub fn typescript_next() -> Result<String, JsError> {
    netabase_javascript::typescript::<Records>()
}
