//! A text that several nodes can edit at the same time.

mod ancestors;
mod anchored;
mod characters;
mod contribution;
mod deleted;
mod draft;
mod edit;
mod encoding;
#[cfg(feature = "testing")]
pub mod fuzz;
mod gap;
mod identified;
mod joined;
mod keystrokes;
mod labels;
pub mod line_breaks;
mod order;
mod ranges;
mod returns;
mod sent_keys;
#[cfg(test)]
mod tests;
mod tree;

use std::fmt;
use std::ops::{Deref, Range};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::anchored::AnchoredEdits;
pub use self::contribution::Character;
pub use self::deleted::{DeletedText, Deletion, DraftSave};
pub use self::draft::Draft;
pub use self::edit::Edit;
pub use self::identified::{IdentifiedText, KnownCharacters};
pub(super) use self::joined::JoinedText;
pub use self::sent_keys::SentKeys;
use super::{Difference, Merge};

/// A text that several nodes can edit at the same time, in a record with `consistency = "eventual"`.
///
/// All insertions remain. A removal affects only what was there when the text was read.
///
/// ```
/// use netabase::Text;
/// use netabase::prelude::*;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// #[netabase(consistency = "eventual")]
/// struct Note {
///     #[netabase(key)]
///     id: u64,
///     #[netabase(merge)]
///     body: Text,
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let db = Netabase::<Note>::start().data_dir(directory.path()).await?;
/// db.insert_record(Note { id: 7, body: "Buy milk".into() }).await?;
///
/// let mut editor = db.open_text::<Note>(7, |note| &note.body).await?.expect("it was stored above");
///
/// // The note changes, while the user types.
/// db.update_record::<Note>(7, |note| note.body.push_str(" and bread")).await?;
/// editor.insert(4, "oat ")?;
/// editor.close().await?;
///
/// let note = db.get_record::<Note>(7).await?.expect("it was stored above");
/// assert_eq!(note.body, "Buy oat milk and bread");
/// # db.shutdown().await
/// # }
/// ```
///
/// It can be read like a `str`. Positions are numbers of bytes, as in a `String`. Methods panic if a position is greater
/// than the length or within a character.
///
/// A stored text changes only by position: in an editor from `open_text`, or with the methods of this type in `update_record`. Two
/// versions of a text do not show where it was edited, so no call takes a whole new text for an existing record.
///
/// In JSON and other text formats, it is a string.
///
/// Removing text is no erasure: the nodes drop its letters after a while, but earlier backups and offline copies keep them.
///
/// # Concurrent edits
/// If two people type at the same place, one text follows the other. If both replace the same word, the text has both new words.
#[derive(Clone, Default)]
pub struct Text {
    text: String,
    /// The text as it was read, if it was changed since then.
    before: Option<String>,
    /// The changes since then.
    edits: Vec<Edit>,
}

impl Text {
    /// Returns the text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Inserts a string at this position.
    ///
    /// # Panics
    /// If the position is greater than the length or within a character.
    #[track_caller]
    pub fn insert(&mut self, at: usize, string: &str) {
        self.replace_range(at..at, string);
    }

    /// Appends a string.
    pub fn push_str(&mut self, string: &str) {
        self.replace_range(self.text.len()..self.text.len(), string);
    }

    /// Removes the bytes of this range.
    ///
    /// # Panics
    /// If an end of the range is greater than the length or within a character.
    #[track_caller]
    pub fn remove(&mut self, range: Range<usize>) {
        self.replace_range(range, "");
    }

    /// Replaces the bytes of this range by a string. What others insert there at the same time stays.
    ///
    /// # Panics
    /// If an end of the range is greater than the length or within a character.
    #[track_caller]
    pub fn replace_range(&mut self, range: Range<usize>, string: &str) {
        let before = self.before.is_none().then(|| self.text.clone());
        self.text.replace_range(range.clone(), string);
        self.before = self.before.take().or(before);
        edit::add(&mut self.edits, range, string);
    }

    pub(in crate::schema) fn unchanged(text: String) -> Self {
        Text { text, ..Text::default() }
    }

    fn as_read(&self) -> &str {
        self.before.as_ref().unwrap_or(&self.text)
    }
}

impl Merge for Text {
    type Joined = JoinedText;

    fn __is_changed(&self) -> bool {
        !self.edits.is_empty()
    }

    fn __forget_changes(&mut self) {
        *self = Text::unchanged(std::mem::take(&mut self.text));
    }

    fn __follows_from(&self, stored: &Self) -> bool {
        self.as_read() == stored.text
    }

    fn __as_new(&self) -> Self {
        Text::from(self.as_str())
    }

    fn __add_difference(&mut self, before: &Self, after: &Self) -> Difference {
        if before == after { Difference::None } else { Difference::Unknown }
    }
}

/// Returns a text that was inserted into an empty one.
impl From<&str> for Text {
    fn from(string: &str) -> Self {
        let mut text = Text::default();
        text.push_str(string);
        text
    }
}

/// Returns a text that was inserted into an empty one.
impl From<String> for Text {
    fn from(string: String) -> Self {
        Text::from(string.as_str())
    }
}

impl From<Text> for String {
    fn from(text: Text) -> Self {
        text.text
    }
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl AsRef<str> for Text {
    fn as_ref(&self) -> &str {
        &self.text
    }
}

/// Compares the texts.
impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Text {}

impl PartialEq<str> for Text {
    fn eq(&self, other: &str) -> bool {
        self.text == other
    }
}

impl PartialEq<&str> for Text {
    fn eq(&self, other: &&str) -> bool {
        self.text == *other
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.text, f)
    }
}

/// A text in a binary format, such as that of stored records.
#[derive(Serialize, Deserialize)]
#[serde(rename = "netabase::Text")]
struct Binary<S, E> {
    /// The text as it was read.
    before: S,
    edits: E,
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            self.text.serialize(serializer)
        } else {
            Binary { before: self.as_read(), edits: &self.edits }.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return String::deserialize(deserializer).map(Text::unchanged);
        }
        let Binary::<String, Vec<Edit>> { before, mut edits } = Binary::deserialize(deserializer)?;
        // Texts that a program has serialized with 0.1.x have empty edits.
        edits.retain(|edit| !edit.range.is_empty() || !edit.text.is_empty());
        if edits.is_empty() {
            return Ok(Text::unchanged(before));
        }
        let text = edit::apply(&before, &edits).ok_or_else(|| D::Error::custom("the edits do not fit the text"))?;
        Ok(Text { text, before: Some(before), edits })
    }
}
