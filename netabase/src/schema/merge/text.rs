//! A text that several nodes can edit at the same time.

mod contribution;
mod difference;
mod edit;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzz;
mod ranges;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, Range};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::contribution::TextContribution;
use self::edit::Edit;
use self::tree::Tree;
use super::Merge;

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
/// db.put_record(Note { id: 7, body: "Buy milk".into() }).await?;
///
/// // An editor reads the note, and returns the whole text after a while.
/// let mut note = db.get_record::<Note>(7).await?.expect("it was stored above");
/// note.body.set("Buy oat milk");
///
/// // Meanwhile, the note changes.
/// db.update_record::<Note>(7, |note| note.body.push_str(" and bread")).await?;
///
/// db.put_record(note).await?;
/// let note = db.get_record::<Note>(7).await?.expect("it was stored above");
/// assert_eq!(note.body, "Buy oat milk and bread");
/// # db.shutdown().await
/// # }
/// ```
///
/// It can be read like a `str`. Positions are numbers of bytes, as in a `String`. Methods panic if a position is greater
/// than the length or within a character.
///
/// A write stores the changes since the record was read, not the text. So a record with `Text::default()` removes
/// nothing, and `Text::from("…")` adds its text to the stored one. Read a record again after you have stored it, before
/// you make more changes.
///
/// In JSON and other text formats, it is a string. A text that is read from there changes nothing, so that a record can be
/// sent to a browser and back. To store such a text, [`set`](Text::set) it in the record that was sent.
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
        self.replace(at..at, string);
    }

    /// Appends a string.
    pub fn push_str(&mut self, string: &str) {
        self.replace(self.text.len()..self.text.len(), string);
    }

    /// Removes the bytes of this range.
    ///
    /// # Panics
    /// If an end of the range is greater than the length or within a character.
    #[track_caller]
    pub fn remove(&mut self, range: Range<usize>) {
        self.replace(range, "");
    }

    /// Replaces the text. Only the difference to the old one is stored, so concurrent changes to other parts remain.
    ///
    /// A changed word is replaced as a whole. A word in which characters were only inserted or only removed, at one place,
    /// keeps its other characters. So an editor can call this after each keystroke.
    ///
    /// Call this on the text with which an editor started. In a text that was read later, it would remove what others have
    /// inserted since then.
    pub fn set(&mut self, text: &str) {
        for Edit { range, text } in edit::of_words(&self.text, text).into_iter().rev() {
            self.replace(range, &text);
        }
    }

    pub(in crate::schema) fn unchanged(text: String) -> Self {
        Text { text, ..Text::default() }
    }

    #[track_caller]
    fn replace(&mut self, range: Range<usize>, text: &str) {
        let before = self.before.is_none().then(|| self.text.clone());
        self.text.replace_range(range.clone(), text);
        self.before = self.before.take().or(before);
        edit::add(&mut self.edits, range, text);
    }
}

impl Merge for Text {
    type Contribution = TextContribution;

    fn __is_changed(&self) -> bool {
        !self.edits.is_empty()
    }

    fn __forget_changes(&mut self) {
        self.before = None;
        self.edits.clear();
    }

    fn __contribute(&self, contributions: &mut BTreeMap<u64, TextContribution>, writer: u64, sequence: u64) {
        let Some(before) = self.before.as_ref().filter(|_| self.__is_changed()) else { return };
        contribution::contribute(contributions, (writer, sequence), |stored| {
            edit::for_stored(before, &self.edits, stored)
        });
    }

    fn __join(contributions: &BTreeMap<u64, TextContribution>) -> Self {
        Text::unchanged(Tree::new(contributions).text())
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

pub(in crate::schema) const NAME: &str = "netabase::Text";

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
            Binary { before: self.before.as_ref().unwrap_or(&self.text), edits: &self.edits }.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return String::deserialize(deserializer).map(Text::unchanged);
        }
        let Binary::<String, Vec<Edit>> { before, edits } = Binary::deserialize(deserializer)?;
        if edits.is_empty() {
            return Ok(Text::unchanged(before));
        }
        let text = edit::apply(&before, &edits).ok_or_else(|| D::Error::custom("the edits do not fit the text"))?;
        Ok(Text { text, before: Some(before), edits })
    }
}
