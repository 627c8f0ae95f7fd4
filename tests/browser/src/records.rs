//! The records of the pages that are written in JavaScript.

use std::collections::BTreeMap;

use netabase::{Counter, NetabaseSchema, Set, Text};
use serde::{Deserialize, Serialize};

use super::Note;

/// A counter that pages can change without a connection.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Tally {
    /// The number of the tab that counts.
    #[netabase(key)]
    pub tab: u64,
    /// Grows by one with each write.
    #[netabase(merge)]
    pub count: Counter,
}

/// An eventual record that is replaced as a whole.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Task {
    #[netabase(key)]
    id: u64,
    title: String,
    #[netabase(index)]
    list: u32,
}

/// A record whose fields merge.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
pub struct Post {
    #[netabase(key)]
    id: u64,
    title: String,
    #[netabase(merge)]
    likes: Counter,
    #[netabase(merge)]
    tags: Set<String>,
    #[netabase(merge)]
    body: Text,
}

/// A record with a scope.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Card {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
}

/// A record with a generated key and any JSON.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Message {
    #[netabase(key, generated)]
    id: uuid::Uuid,
    extra: Option<serde_json::Value>,
}

/// A record with a generated key and merged fields.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Reply {
    #[netabase(key, generated)]
    id: uuid::Uuid,
    #[netabase(merge)]
    likes: Counter,
    #[netabase(merge)]
    tags: Set<String>,
    #[netabase(merge)]
    body: Text,
}

/// An agreed record with values that `JSON.stringify` does not write.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
pub struct Account {
    #[netabase(key, generated)]
    id: u64,
    /// The user who may read the account.
    #[netabase(unique)]
    pub owner: String,
    balance: i64,
    avatar: Option<Vec<u8>>,
    score: Option<f64>,
    limits: Option<BTreeMap<String, u32>>,
    options: Option<Options>,
}

/// Has the name of a type of the npm package.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Options {
    is_dark: bool,
}

/// The schema.
#[derive(Clone, Debug, NetabaseSchema)]
pub enum Records {
    /// A note, on which the members agree.
    Note(Note),
    /// A counter of a tab.
    Tally(Tally),
    /// A task.
    Task(Task),
    /// A post.
    Post(Post),
    /// A card of a team.
    Card(Card),
    /// A message.
    Message(Message),
    /// A reply.
    Reply(Reply),
    /// An account.
    Account(Account),
}
