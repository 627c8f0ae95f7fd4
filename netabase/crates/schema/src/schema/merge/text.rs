//! A text that several nodes can edit at the same time.

mod ancestors;
mod anchored;
mod characters;
mod contribution;
mod difference;
mod draft;
mod edit;
mod encoding;
#[cfg(feature = "testing")]
pub mod fuzz;
mod gap;
mod history;
mod identified;
mod joined;
mod journal;
mod keystrokes;
pub mod line_breaks;
mod order;
mod ranges;
#[cfg(test)]
mod tests;
mod toggles;
mod tree;
mod view;

use std::fmt;
use std::ops::{Deref, Range};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::anchored::AnchoredEdits;
pub use self::contribution::Character;
pub use self::draft::Draft;
pub use self::edit::Edit;
pub use self::identified::{IdentifiedText, KnownCharacters};
pub(super) use self::joined::JoinedText;
use self::journal::Journal;
use super::Merge;
use super::provenance::{Origin, Provenance};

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
/// A write stores the changes since the record was read, not the text. So a record with `Text::default()` removes
/// nothing, and `Text::from("…")` adds its text to the stored one. A program can keep its record, and store a clone after each
/// change. A write to a key without a record stores the whole text.
///
/// In JSON and other text formats, it is a string. A write fails if the field was assigned a text from there, or from another
/// record, whose words it would lose. To store such a text, [`set`](Text::set) it in the record that was read.
///
/// Removing text is no erasure: the nodes drop its letters after a while, but earlier backups and offline copies keep them.
///
/// # Concurrent edits
/// If two people type at the same place, one text follows the other. If both replace the same word, the text has both new words.
///
/// An editor from `open_text` names the characters that it has shown. For any other write, a node keeps them in memory, for about 10,000
/// keystrokes and 256 writers of a recently changed text. After that, or after its restart, it may confuse equal characters of others with yours.
#[derive(Clone, Default)]
pub struct Text {
    text: String,
    /// The text as it was read, if it was changed since then.
    before: Option<String>,
    /// The changes since then.
    edits: Vec<Edit>,
    journal: Option<Box<Journal>>,
    /// Whether a clone was written with changes since the text was read. `None` if it was not read from a record.
    was_written: Option<Arc<AtomicBool>>,
    attempt: Attempt,
    provenance: Provenance,
}

/// Whether an earlier write may have had the same edits. An encoded text states that with empty edits around the others. They change
/// nothing.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Attempt {
    /// The text comes from JSON.
    #[default]
    Unknown,
    /// One empty edit at the start.
    First,
    /// The first write of edits that build on a save, and not on a read. One empty edit at the start, and one at the end.
    AfterSave,
    /// Two empty edits at the start.
    Later,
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
    /// keeps its other characters. Among similar lines, the comparison can choose the wrong one, so use `open_text` for an editor.
    ///
    /// Call this on the text that the user has seen. In a text that was read later, it would remove what others have
    /// inserted since then.
    pub fn set(&mut self, text: &str) {
        self.provenance.note_edit();
        let keystroke = edit::of_keystroke(&self.text, text);
        let edits = keystroke.map_or_else(|| edit::of_words(&self.text, text), |keystroke| vec![keystroke]);
        for Edit { range, text } in edits.into_iter().rev() {
            self.replace(range, &text);
        }
    }

    pub(in crate::schema) fn unchanged(text: String) -> Self {
        Text { text, ..Text::default() }
    }

    fn read(text: String) -> Self {
        Text { text, was_written: Some(Arc::default()), ..Text::default() }
    }

    #[track_caller]
    fn replace(&mut self, range: Range<usize>, text: &str) {
        self.provenance.note_edit();
        let before = self.before.is_none().then(|| self.text.clone());
        self.journal.get_or_insert_default().push(&self.text[range.clone()], range.start..range.start + text.len());
        self.text.replace_range(range.clone(), text);
        self.before = self.before.take().or(before);
        edit::add(&mut self.edits, range, text);
    }
}

impl Merge for Text {
    type Joined = JoinedText;

    const __IS_TEXT: bool = true;

    fn __is_changed(&self) -> bool {
        !self.edits.is_empty()
    }

    fn __forget_changes(&mut self) {
        *self = Text::read(std::mem::take(&mut self.text));
    }

    fn __provenance(&mut self) -> &mut Provenance {
        &mut self.provenance
    }

    fn __read_part(&self) -> Self {
        Text::unchanged(self.before.as_ref().unwrap_or(&self.text).clone())
    }

    fn __missing_in(&self, other: &Self) -> usize {
        edit::of_words(self, other).iter().map(|edit| edit.range.len()).sum()
    }

    fn __edits_missing_part(&self, stored: &Self) -> bool {
        let Some(before) = &self.before else { return false };
        let is_touched = |missing: &Range<usize>| {
            let next = self.edits.partition_point(|edit| edit.range.end < missing.start);
            self.edits.get(next).is_some_and(|edit| edit.range.start <= missing.end)
        };
        edit::of_words(before, stored).iter().any(|other| !other.range.is_empty() && is_touched(&other.range))
    }

    fn __change_to(&mut self, shown: &Self) {
        if let Some(journal) = &shown.journal
            && let Some(edits) = journal.edits_since(self, shown)
        {
            if (1..journal.len()).contains(&edits.len()) {
                self.attempt = Attempt::AfterSave;
            }
            edits.into_iter().for_each(|Edit { range, text }| self.replace(range, &text));
        } else if self.is_empty() {
            self.push_str(shown);
        } else {
            self.set(shown);
        }
    }

    fn __begin_write(&mut self) {
        let Some(before) = self.before.as_ref().filter(|_| self.__is_changed()) else { return };
        let was_written = self.was_written.as_ref().map(|was_written| was_written.swap(true, Ordering::Relaxed));
        self.attempt = match (was_written, self.attempt) {
            (Some(false), Attempt::AfterSave) => Attempt::AfterSave,
            (Some(false), _) => Attempt::First,
            _ => Attempt::Later,
        };
        if was_written == Some(true) {
            // A member of ad177f5b finds a repetition only among edits that come from this comparison.
            self.edits = edit::between(before, &self.text);
        }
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

const EMPTY_EDIT: Edit = Edit { range: 0..0, text: String::new() };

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
            let before = self.before.as_ref().unwrap_or(&self.text);
            let at_start = EMPTY_EDIT;
            let at_end = Edit { range: before.len()..before.len(), text: String::new() };
            let (leading, trailing) = match self.attempt {
                Attempt::First => (1, None),
                Attempt::AfterSave if self.__is_changed() => (1, Some(&at_end)),
                Attempt::Later => (2, None),
                Attempt::Unknown | Attempt::AfterSave => (0, None),
            };
            let edits: Vec<&Edit> =
                std::iter::repeat_n(&at_start, leading).chain(&self.edits).chain(trailing).collect();
            Binary { before, edits }.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let text = String::deserialize(deserializer)?;
            return Ok(Text { text, provenance: Provenance::of(Origin::TextFormat), ..Text::default() });
        }
        let Binary::<String, Vec<Edit>> { before, mut edits } = Binary::deserialize(deserializer)?;
        let leading = edits.iter().take(2).take_while(|edit| **edit == EMPTY_EDIT).count();
        edits.drain(..leading);
        let trailing = edits.pop_if(|edit| edit.range == (before.len()..before.len()) && edit.text.is_empty());
        let attempt = match (leading, trailing) {
            (0, _) => Attempt::Unknown,
            (1, None) => Attempt::First,
            (1, Some(_)) => Attempt::AfterSave,
            _ => Attempt::Later,
        };
        if edits.is_empty() {
            return Ok(Text::read(before));
        }
        let text = edit::apply(&before, &edits).ok_or_else(|| D::Error::custom("the edits do not fit the text"))?;
        Ok(Text { text, before: Some(before), edits, attempt, ..Text::default() })
    }
}
