//! An editor for a `Text`, which takes edits by position.
//!
//! ```text
//! app ◀─▶ TextEditor ◀─▶ Draft ◀─▶ Saver (task) ◀─▶ StoredText ◀─▶ the copy, or the member of a client
//!         shown text     undo                       the identity of each character
//! ```

mod open_editors;
mod saver;
mod stored_text;

use std::fmt;
use std::ops::Range;
use std::sync::{Arc, MutexGuard};

pub(super) use self::open_editors::OpenEditors;
use self::saver::{Life, Saver, Shared, State};
#[cfg(all(feature = "json", any(target_family = "wasm", feature = "testing")))]
pub(super) use self::stored_text::Refreshed;
pub(super) use self::stored_text::{StoredText, TextSource};
use super::{Answer, Netabase};
use crate::error::{Error, Result};
use crate::eventual::TextField;
use crate::read::StoredType;
use crate::schema::merge::{Text, TextEdit};
use crate::schema::{Eventual, IntoKey, Key, Record, RecordOf, Schema};
use crate::sync::lock;
use crate::tasks;

impl<S: Schema> Netabase<S> {
    /// Opens an editor for a [`Text`] of the record with this key. Returns `None` if there is no such record.
    ///
    /// ```
    /// # use netabase::{Text, prelude::*};
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # #[netabase(consistency = "eventual")]
    /// # struct Note { #[netabase(key)] id: u64, #[netabase(merge)] body: Text }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Note>::start().data_dir(directory.path()).await?;
    /// db.put_record(Note { id: 7, body: "Buy milk".into() }).await?;
    /// let mut editor = db.open_text::<Note>(7, |note| &note.body).await?.expect("it was stored above");
    ///
    /// // Someone else changes the note, while the user types.
    /// db.update_record::<Note>(7, |note| note.body.insert(0, "Today: ")).await?;
    /// editor.insert(4, "oat ")?;
    ///
    /// editor.changed().await?;
    /// assert_eq!(editor.text(), "Today: Buy oat milk");
    /// editor.close().await?;
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if `field` returns no field of its argument. Otherwise as for [`get_record`](Self::get_record).
    pub fn open_text<R: RecordOf<S> + Eventual>(
        &self,
        key: impl IntoKey<R::Key>,
        field: fn(&R) -> &Text,
    ) -> Answer<Option<TextEditor>> {
        let origin = self.origin.clone();
        let editors = self.editors.clone();
        let key = key.into_key().to_bytes();
        Answer::pending(async move {
            let stored_type = StoredType::of::<S, R>();
            let Some(value) = origin.get(stored_type, key.clone()).await? else { return Ok(None) };
            let position = position_of(R::__decode(&value)?, field)?;

            let field = TextField { record: stored_type.id, key: key.into(), position };
            TextEditor::open(TextSource { origin, vtable: stored_type.vtable, field }, &editors).await
        })
    }
}

fn position_of<R: Record>(mut record: R, field: fn(&R) -> &Text) -> Result<u32> {
    let chosen = std::ptr::from_ref(field(&record));
    let mut fields = record.__merged_fields().into_iter().zip(0..);
    fields.find_map(|(field, position)| std::ptr::addr_eq(field, chosen).then_some(position)).ok_or_else(|| {
        let reason =
            format!("the function returns no merged field of `{}`: pass one such as `|note| &note.body`", R::NAME);
        Error::InvalidCall { call: "open_text", reason }
    })
}

/// Edits a [`Text`] while others do so, too. Returned by [`Netabase::open_text`].
/// [The guide](crate::docs::merged_fields#text) has an example.
///
/// An edit changes [`text`](Self::text) at once, and a task saves it. That task also saves the last edits of a dropped editor. Before
/// the program ends, await [`close`](Self::close) or [`Netabase::shutdown`].
///
/// The edits of others reach the text only in [`changed`](Self::changed) and [`try_changed`](Self::try_changed). So positions stay valid
/// between these calls. They count bytes, as in a `String`.
pub struct TextEditor {
    text: String,
    selection: Range<usize>,
    continues_step: bool,
    /// As of the last event.
    has_record: bool,
    shared: Arc<Shared>,
}

/// What [`TextEditor::changed`] reports.
#[derive(Debug)]
#[non_exhaustive]
pub enum TextEvent {
    /// Others have made these edits. The text and the cursor of the editor have them already.
    Edited(Vec<TextEdit>),
    /// The last edits of the user were refused. The next event returns to the stored text.
    ///
    /// A device saves without asking the nodes. It reports their refusals in [`refused_writes`](Netabase::refused_writes).
    NotSaved {
        /// The text with these edits.
        text: String,
        /// The cause.
        error: Error,
    },
    /// The record was removed, or the user may no longer read it. The editor keeps its text, but cannot save.
    Removed,
    /// The key has a record again.
    Returned,
}

impl TextEditor {
    async fn open(source: TextSource, editors: &OpenEditors) -> Result<Option<Self>> {
        let Some(stored) = StoredText::read(&source).await? else { return Ok(None) };
        let text = stored.as_str().to_owned();
        let saver = Saver::new(source, stored);
        let shared = saver.shared();
        editors.add(&shared);

        drop(tasks::spawn(saver.run()));
        Ok(Some(TextEditor { text, selection: 0..0, continues_step: false, has_record: true, shared }))
    }

    /// Returns the text to show, with the unsaved edits.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Inserts a string at this position, and puts the cursor after it.
    ///
    /// # Errors
    /// As for [`replace`](Self::replace).
    pub fn insert(&mut self, at: usize, text: &str) -> Result<()> {
        self.replace(at..at, text)
    }

    /// Removes the bytes of this range, and puts the cursor in their place.
    ///
    /// # Errors
    /// As for [`replace`](Self::replace).
    pub fn remove(&mut self, range: Range<usize>) -> Result<()> {
        self.replace(range, "")
    }

    /// Replaces the bytes of this range, and puts the cursor after the new ones. Pass only what the user has changed: if two users
    /// replace the same words, the text has the new words of both.
    ///
    /// # Errors
    /// Nothing was changed: [`Error::InvalidCall`] if an end of the range is outside the text or within a character, and
    /// [`Error::ShutDown`] if the database has stopped.
    pub fn replace(&mut self, range: Range<usize>, text: &str) -> Result<()> {
        self.check_range(&range)?;
        if range.is_empty() && text.is_empty() {
            return Ok(());
        }

        let edit = TextEdit { range, text: text.to_owned() };
        let mut state = self.running()?;
        state.draft.edit(&edit, self.continues_step);
        state.refuse_edits_of_replaced_record();
        drop(state);

        self.show_own(&[edit]);
        Ok(())
    }

    /// Lets one [`undo`](Self::undo) revert the next edit together with the last one, such as the keys of a word.
    pub fn continue_step(&mut self) {
        self.continues_step = true;
    }

    /// Reverts the last edit of this editor, and returns the resulting edits of the text. Those of others stay. It reaches 500 steps back.
    /// If someone else has deleted the same text, also offline, a later event removes it again.
    ///
    /// # Errors
    /// [`Error::ShutDown`] if the database has stopped.
    pub fn undo(&mut self) -> Result<Vec<TextEdit>> {
        let edits = self.running()?.draft.undo();
        self.show_own(&edits);
        Ok(edits)
    }

    /// Reverts the last [`undo`](Self::undo), unless an edit has followed it.
    ///
    /// # Errors
    /// [`Error::ShutDown`] if the database has stopped.
    pub fn redo(&mut self) -> Result<Vec<TextEdit>> {
        let edits = self.running()?.draft.redo();
        self.show_own(&edits);
        Ok(edits)
    }

    /// Returns the position of the cursor, which is the end of the selection. If others type right there, it stays before their text.
    #[must_use]
    pub fn cursor(&self) -> usize {
        self.selection.end
    }

    /// Moves the cursor, and ends the selection.
    ///
    /// # Errors
    /// As for [`select`](Self::select).
    pub fn set_cursor(&mut self, position: usize) -> Result<()> {
        self.select(position..position)
    }

    /// Returns the selected bytes. What others type at its borders stays outside.
    #[must_use]
    pub fn selection(&self) -> Range<usize> {
        self.selection.clone()
    }

    /// Selects a range, which then follows the edits of others.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if an end of the range is outside the text or within a character.
    pub fn select(&mut self, range: Range<usize>) -> Result<()> {
        self.check_range(&range)?;
        self.selection = range;
        Ok(())
    }

    /// Waits for the next event, and applies it to the text.
    ///
    /// # Cancel safety
    /// If you drop the future, the next call gets the event.
    ///
    /// # Errors
    /// [`Error::ShutDown`] if the database has stopped. The editor keeps its text.
    pub async fn changed(&mut self) -> Result<TextEvent> {
        let event = self.shared.wait_for(|state| state.take_event(&self.text, &mut self.has_record)).await?;
        self.show(&event);
        Ok(event)
    }

    /// Like [`changed`](Self::changed), but returns `None` instead of waiting. It suits a program that draws frames.
    ///
    /// # Errors
    /// Those of [`changed`](Self::changed).
    pub fn try_changed(&mut self) -> Result<Option<TextEvent>> {
        let event = lock(&self.shared.state).take_event(&self.text, &mut self.has_record).transpose()?;
        Ok(event.inspect(|event| self.show(event)))
    }

    /// Returns whether a crash would lose edits.
    #[must_use]
    pub fn has_unsaved_edits(&self) -> bool {
        lock(&self.shared.state).draft.has_unsaved_edits()
    }

    /// Waits until all edits are on the disk of this copy, or for a client without one, on that of its member.
    ///
    /// # Cancel safety
    /// The saves continue if you drop the future.
    ///
    /// # Errors
    /// [`text`](Self::text) still has the edits after each error.
    /// - The error of a [`TextEvent::NotSaved`] that you have not received yet. It takes the place of that event.
    /// - [`Error::NoQuorum`], [`Error::Storage`] or another error that can pass. The editor tries again each second.
    /// - [`Error::ShutDown`] if the database has stopped before the last save.
    pub async fn saved(&mut self) -> Result<()> {
        self.shared.wait_for(State::take_outcome).await
    }

    /// Waits as [`saved`](Self::saved) does, and drops the editor.
    ///
    /// # Cancel safety
    /// The saves continue if you drop the future.
    ///
    /// # Errors
    /// Those of [`saved`](Self::saved). Call that first if you need the text after an error.
    pub async fn close(mut self) -> Result<()> {
        self.saved().await
    }

    fn running(&self) -> Result<MutexGuard<'_, State>> {
        let state = lock(&self.shared.state);
        if state.life == Life::Ended { Err(Error::ShutDown) } else { Ok(state) }
    }

    fn check_range(&self, range: &Range<usize>) -> Result<()> {
        if self.text.get(range.clone()).is_some() {
            return Ok(());
        }
        let reason = format!(
            "{range:?} is no range of whole characters in a text of {} bytes: count the bytes of `text()`",
            self.text.len()
        );
        Err(Error::InvalidCall { call: "TextEditor", reason })
    }

    fn show(&mut self, event: &TextEvent) {
        let TextEvent::Edited(edits) = event else { return };
        for edit in edits.iter().rev() {
            self.text.replace_range(edit.range.clone(), &edit.text);
            self.selection = moved(self.selection(), edit);
        }
    }

    fn show_own(&mut self, edits: &[TextEdit]) {
        let Some(last) = edits.last() else { return };
        let bytes_after = self.text.len() - last.range.end;
        for edit in edits.iter().rev() {
            self.text.replace_range(edit.range.clone(), &edit.text);
        }

        let cursor = self.text.len() - bytes_after;
        self.selection = cursor..cursor;
        self.continues_step = false;
        self.shared.on_edit.notify_one();
    }
}

/// New text at the borders of a selection stays outside, since the next key would delete it.
fn moved(Range { mut start, mut end }: Range<usize>, edit: &TextEdit) -> Range<usize> {
    let shifted = |position: usize| position - edit.range.len() + edit.text.len();
    if start >= edit.range.start {
        start = shifted(start.max(edit.range.end));
    }
    if end > edit.range.start {
        end = if end < edit.range.end { edit.range.start } else { shifted(end) };
    }
    start.min(end)..end
}

impl Drop for TextEditor {
    fn drop(&mut self) {
        if let Ok(mut state) = self.running() {
            state.life = Life::Dropped;
        }
        self.shared.on_edit.notify_one();
    }
}

impl fmt::Debug for TextEditor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TextEditor")
            .field("bytes", &self.text.len())
            .field("selection", &self.selection)
            .finish_non_exhaustive()
    }
}
