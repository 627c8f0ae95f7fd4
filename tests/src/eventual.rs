//! Small eventual record types.

use netabase::NetabaseSchema;
use serde::{Deserialize, Serialize};

use crate::Note;

/// An eventual record that has only its key. A client can copy it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Draft {
    /// Unique in a test.
    #[netabase(key)]
    pub id: u64,
}

/// An eventual record with a text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Memo {
    /// Unique in a test.
    #[netabase(key)]
    pub id: u64,
    /// Any text.
    pub text: String,
}

/// A schema with one record type of each consistency.
#[derive(Clone, Debug, PartialEq, Eq, NetabaseSchema)]
pub enum Records {
    /// Written by consensus.
    Note(Note),
    /// Eventual.
    Memo(Memo),
}
