//! What an editor keeps of the text that it has deleted. Its undo brings those characters back, and not new ones (`returns.rs`).

use serde::{Deserialize, Serialize};

use super::contribution::{Author, Character};
use super::edit::Edit;
use super::returns::Return;

/// Names consecutive characters of one author, and the author that has deleted them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    pub(super) remover: Author,
    pub(super) first: Character,
    /// The user has deleted the line break before a line, but the save has deleted the one after it (`line_breaks.rs`).
    pub(super) is_moved_break: bool,
}

impl Deletion {
    /// Returns it without this many characters at its start.
    #[must_use]
    pub fn after(self, characters: u64) -> Deletion {
        Deletion { first: Character { number: self.first.number.saturating_add(characters), ..self.first }, ..self }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedText {
    pub text: String,
    /// `None` if the editor has never learned the identities of these characters.
    pub deletion: Option<Deletion>,
}

/// One save of an editor. It inserts either new text, or deleted text.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DraftSave {
    pub edits: Vec<Edit>,
    /// The parts of all texts in `edits`, in their order. Empty for new text.
    pub returning: Vec<(Deletion, String)>,
}

impl DraftSave {
    /// Returns whether it brings deleted text back. A page may have changed the line breaks in it, which makes it new text.
    pub fn is_return(&self) -> bool {
        let inserted = self.edits.iter().flat_map(|edit| edit.text.bytes());
        !self.returning.is_empty() && inserted.eq(self.returning.iter().flat_map(|(_, text)| text.bytes()))
    }

    pub(super) fn returns(&self) -> impl Iterator<Item = Return> {
        let of = |(deletion, text): &(Deletion, String)| Return {
            remover: deletion.remover,
            first: deletion.first,
            text: text.clone(),
        };
        self.returning.iter().map(of)
    }
}
