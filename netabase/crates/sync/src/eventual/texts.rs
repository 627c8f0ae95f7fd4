//! The two requests of an editor. A client without a copy sends them to its member.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::row::HybridTime;
use crate::command::Refusal;
use crate::schema::RecordId;
use crate::schema::merge::{AnchoredEdits, Character, IdentifiedText, KnownCharacters};

/// A `Text` in a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextField {
    pub record: RecordId,
    pub key: Bytes,
    /// Its position among the merged fields.
    pub position: u32,
}

/// A hash of a stored record and its generation.
pub type RecordVersion = u64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TextRead {
    /// Also if the rules hide the record.
    NoRecord,
    /// The record still has the version that the editor has named.
    Unchanged,
    Found {
        version: RecordVersion,
        text: IdentifiedText,
        stock: TextStock,
    },
}

/// What a copy has of a text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextStock {
    pub generation: HybridTime,
    pub known: KnownCharacters,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextSave {
    pub field: TextField,
    /// That of the record which the editor has read.
    pub generation: HybridTime,
    pub edits: AnchoredEdits,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TextSaved {
    Stored {
        first: Character,
        before: RecordVersion,
        after: RecordVersion,
        /// The `value_hash` of the stored text. If others have replaced characters by equal ones, only this shows it.
        text_hash: u64,
    },
    /// An earlier call with the same request id has stored the edits.
    Repeated,
    NoRecord,
    /// The record has another generation, or lacks a character that the edits name.
    Lacking(TextStock),
}

pub type TextOutcome = Result<TextSaved, Refusal>;
