//! The schema of the board, for the nodes and the web page.

use netabase::{Counter, NetabaseKey, NetabaseSchema, Text};
use serde::{Deserialize, Serialize};

/// A card. All changes count, also those that two people make at the same time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Card {
    /// The name of the board, as `owner/title`. A browser stores only the cards of the boards to which it subscribes.
    #[netabase(key, scope)]
    pub board: String,
    /// A random id, which the page makes.
    #[netabase(key)]
    pub id: String,
    /// The column in which the card is.
    #[netabase(index)]
    pub column: Column,
    /// The text on the card.
    #[netabase(merge)]
    pub text: Text,
    /// How many people like it.
    #[netabase(merge)]
    pub likes: Counter,
    /// The day on which a user has deleted it, counted from 1970. The server removes it later.
    #[netabase(index)]
    pub trashed_on: Option<u32>,
}

/// A column of the board.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, NetabaseKey)]
pub enum Column {
    /// Not begun yet.
    Todo,
    /// In progress.
    Doing,
    /// Finished.
    Done,
}

/// The right of a user to a board. The nodes agree on each write, so all of them apply the same rights.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct Right {
    /// The name of the user.
    #[netabase(key)]
    pub user: String,
    /// The name of the board.
    #[netabase(key, index)]
    pub board: String,
    /// Whether the user may also change the cards.
    pub may_edit: bool,
}

/// The schema.
#[derive(Clone, Debug, NetabaseSchema)]
pub enum Board {
    /// A card.
    Card(Card),
    /// The right of a user to a board.
    Right(Right),
}

#[cfg(target_family = "wasm")]
netabase_javascript::export!(Board);
