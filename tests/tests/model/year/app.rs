//! A shared notes app, in two versions.

use std::ops::Range;
use std::time::Duration;

use netabase::testing::Random;
use netabase::{
    Netabase, NetabaseSchema, Record, Result, ScopeState, Text, TextEdit, TextEditor, TextEvent, WriteRefusal,
};
use serde::{Deserialize, Serialize};

pub(super) const TEAM: u64 = 1;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note", consistency = "eventual")]
pub(super) struct OldNote {
    #[netabase(key, scope)]
    pub(super) team: u64,
    #[netabase(key)]
    pub(super) id: u64,
    pub(super) title: String,
    #[netabase(merge)]
    pub(super) body: Text,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub(super) struct Note {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    title: String,
    #[netabase(merge)]
    body: Text,
    #[netabase(since = 2)]
    is_pinned: bool,
}

/// The handle is that of a device or of the server.
#[derive(Clone)]
pub(super) enum App {
    Old(Netabase<OldNote>),
    New(Netabase<Note>),
}

/// Runs `$body` on either variant, with `$db` as the handle and `$record` as its record type.
macro_rules! on_both {
    ($app:expr, |$db:ident| $body:expr) => {
        match $app {
            App::Old($db) => $body,
            App::New($db) => $body,
        }
    };
    ($app:expr, |$db:ident, $record:ident| $body:expr) => {
        match $app {
            App::Old($db) => {
                type $record = OldNote;
                $body
            }
            App::New($db) => {
                type $record = Note;
                $body
            }
        }
    };
}

impl App {
    /// All notes, in the order of their keys, without `is_pinned`.
    pub(super) async fn notes(&self) -> Result<Vec<OldNote>> {
        on_both!(self, |db, R| {
            let notes = db.query(R::all()).await?;
            Ok(notes.into_iter().map(|R { team, id, title, body, .. }| OldNote { team, id, title, body }).collect())
        })
    }

    /// The removed notes that can still be restored.
    pub(super) async fn trash(&self) -> Result<Vec<OldNote>> {
        on_both!(self, |db, R| {
            let trash = db.trash(R::all()).await?;
            let notes = trash.iter().map(|removed| removed.record().clone());
            Ok(notes.map(|R { team, id, title, body, .. }| OldNote { team, id, title, body }).collect())
        })
    }

    /// A new note of the team, without a title.
    pub(super) async fn create(&self, id: u64, body: &str) -> Result<()> {
        on_both!(self, |db, R| {
            db.insert_record(R { team: TEAM, id, body: body.into(), ..R::default() }).await?;
            Ok(())
        })
    }

    /// Opens the body for typing. `None` if the note is gone.
    pub(super) async fn open(&self, id: u64) -> Result<Option<TextEditor>> {
        on_both!(self, |db, R| db.open_text::<R>((TEAM, id), |note| &note.body).await)
    }

    /// The button "restore" in the trash.
    pub(super) async fn restore(&self, id: u64) -> Result<()> {
        on_both!(self, |db, R| {
            db.restore_from_trash::<R>((TEAM, id)).await?;
            Ok(())
        })
    }

    /// A form loads the note, stays open until `submitted` ends, and then saves the title. A note that is gone is no error.
    pub(super) async fn rename(&self, id: u64, title: &str, submitted: impl Future<Output = ()>) -> Result<()> {
        on_both!(self, |db, R| {
            let Some(loaded) = db.get_record::<R>((TEAM, id)).await? else {
                return Ok(());
            };
            submitted.await;
            // An untouched form must not take back another user's rename.
            if loaded.title != title {
                let title = title.to_owned();
                db.update_record::<R>((TEAM, id), move |note| note.title = title.clone()).await?;
            }
            Ok(())
        })
    }

    /// The button "delete". With `is_undone`, the user presses "undo" three seconds later.
    pub(super) async fn remove(&self, id: u64, is_undone: bool) -> Result<()> {
        on_both!(self, |db, R| {
            let step = db.undo_step();
            step.remove_record::<R>((TEAM, id)).await?;
            if is_undone {
                tokio::time::sleep(Duration::from_secs(3)).await;
                step.undo().await?;
            }
            Ok(())
        })
    }

    /// Runs whenever the user opens the app: deals with each write that the server has handed back. Returns how many there were.
    pub(super) async fn retry_refused_writes(&self) -> Result<usize> {
        on_both!(self, |db, R| {
            let writes = db.refused_writes::<R>().await?;
            for write in &writes {
                // A removal holds no words, and a second try would remove what others have typed since.
                if write.record.is_none() && write.reason == WriteRefusal::Changed {
                    db.dismiss_refused_write(write.id).await?;
                } else {
                    db.retry_refused_write(write.id).await?;
                }
            }
            Ok(writes.len())
        })
    }

    /// Makes a device keep the notes of the team.
    pub(super) async fn subscribe(&self) -> Result<()> {
        on_both!(self, |db| db.subscribe(TEAM).await)
    }

    /// Whether the device is up to date and has sent everything.
    pub(super) async fn is_synced(&self) -> Result<bool> {
        let status = on_both!(self, |db| db.sync_status().await)?;
        Ok(status.state == ScopeState::Synced && status.is_downloaded && status.unsent == Some(0))
    }

    pub(super) async fn shutdown(self) -> Result<()> {
        on_both!(self, |db| db.shutdown().await)
    }
}

/// An open note. The caller moves the cursor with `editor.set_cursor`, and waits with `editor.saved()`.
pub(super) struct Window {
    pub(super) id: u64,
    pub(super) editor: TextEditor,
    /// The text of a widget that gets only the edits. After `draw`, assert that it equals the editor's text.
    shown: String,
    pub(super) has_record: bool,
    /// The texts that the editor has handed back.
    pub(super) not_saved: Vec<String>,
}

impl Window {
    pub(super) fn new(id: u64, editor: TextEditor) -> Self {
        let shown = editor.text().to_owned();
        Self { id, editor, shown, has_record: true, not_saved: Vec::new() }
    }

    /// Takes in what has happened elsewhere, without waiting.
    pub(super) fn draw(&mut self) -> Result<()> {
        while let Some(event) = self.editor.try_changed()? {
            match event {
                TextEvent::Edited(edits) => apply(&mut self.shown, edits),
                TextEvent::NotSaved { text, .. } => self.not_saved.push(text),
                TextEvent::Removed => self.has_record = false,
                TextEvent::Returned => self.has_record = true,
                _ => {}
            }
        }
        assert_eq!(self.shown, self.editor.text());
        Ok(())
    }

    /// The user replaces these bytes.
    pub(super) fn replace(&mut self, range: Range<usize>, text: &str) -> Result<()> {
        self.editor.replace(range.clone(), text)?;
        self.shown.replace_range(range, text);
        Ok(())
    }

    /// Types key by key at the cursor, as one step of undo. After each key, sleep `random.below(3) * 40` ms with tokio, and draw.
    pub(super) async fn type_keys(&mut self, keys: &str, random: &mut Random) -> Result<()> {
        for (index, key) in keys.chars().enumerate() {
            if index > 0 {
                self.editor.continue_step();
            }
            let at = self.editor.cursor();
            self.replace(at..at, &key.to_string())?;
            self.editor.set_cursor(at + key.len_utf8())?;
            tokio::time::sleep(Duration::from_millis(random.below(3) * 40)).await;
            self.draw()?;
        }
        Ok(())
    }

    /// Ctrl+Z.
    pub(super) fn undo(&mut self) -> Result<()> {
        let edits = self.editor.undo()?;
        apply(&mut self.shown, edits);
        Ok(())
    }
}

fn apply(shown: &mut String, edits: Vec<TextEdit>) {
    for edit in edits {
        shown.replace_range(edit.range, &edit.text);
    }
}
