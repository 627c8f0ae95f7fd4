//! The app in both versions, written as the guide says.

use std::ops::Range;

use netabase::testing::Random;
use netabase::{Netabase, NetabaseSchema, Record as _, Result, Text, TextEditor, TextEvent};
use serde::{Deserialize, Serialize};

pub(super) const TEAM: u64 = 1;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note", consistency = "eventual", merge_fields)]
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
#[netabase(consistency = "eventual", merge_fields)]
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

#[derive(Clone)]
pub(super) enum App {
    Old(Netabase<OldNote>),
    New(Netabase<Note>),
}

/// Runs the same code in both versions, with `N` as the type of a note.
macro_rules! in_app {
    ($app:expr, |$db:ident| $code:expr) => {
        match $app {
            App::Old($db) => {
                #[allow(dead_code, reason = "some calls name no type")]
                type N = OldNote;
                $code
            }
            App::New($db) => {
                #[allow(dead_code, reason = "some calls name no type")]
                type N = Note;
                $code
            }
        }
    };
}

impl App {
    pub(super) async fn notes(&self) -> Result<Vec<OldNote>> {
        in_app!(self, |db| {
            let old = |N { team, id, title, body, .. }| OldNote { team, id, title, body };
            Ok(db.query(N::all()).await?.into_iter().map(old).collect())
        })
    }

    pub(super) async fn trash(&self) -> Result<Vec<OldNote>> {
        in_app!(self, |db| {
            let old = |N { team, id, title, body, .. }| OldNote { team, id, title, body };
            Ok(db.trash(N::all()).await?.iter().map(|removed| old(removed.record().clone())).collect())
        })
    }

    pub(super) async fn create(&self, id: u64, body: &str) -> Result<()> {
        in_app!(self, |db| db.insert_record(N { team: TEAM, id, body: body.into(), ..N::default() }).await.map(drop))
    }

    pub(super) async fn open(&self, id: u64) -> Result<Option<TextEditor>> {
        in_app!(self, |db| db.open_text::<N>((TEAM, id), |note| &note.body).await)
    }

    pub(super) async fn restore(&self, id: u64) -> Result<()> {
        in_app!(self, |db| db.restore_from_trash::<N>((TEAM, id)).await.map(drop))
    }

    /// A form, which is open until `submitted` ends.
    pub(super) async fn rename(&self, id: u64, title: &str, submitted: impl Future<Output = ()>) -> Result<()> {
        in_app!(self, |db| {
            let Some(before) = db.get_record::<N>((TEAM, id)).await? else { return Ok(()) };
            submitted.await;
            db.save_changes(&before, &N { title: title.into(), ..before.clone() }).await.map(drop)
        })
    }

    pub(super) async fn remove(&self, id: u64, is_undone: bool) -> Result<()> {
        in_app!(self, |db| {
            let step = db.undo_step();
            step.remove_record::<N>((TEAM, id)).await?;
            if is_undone {
                tokio::time::sleep(std::time::Duration::from_secs(3)).await;
                step.undo().await?;
            }
            Ok(())
        })
    }

    /// Returns how many there were. A removal that has missed a change is dismissed.
    pub(super) async fn retry_refused_writes(&self) -> Result<usize> {
        in_app!(self, |db| {
            let refused = db.refused_writes::<N>().await?;
            for write in &refused {
                match write.record {
                    Some(_) => db.retry_refused_write(write.id).await?,
                    None => db.dismiss_refused_write(write.id).await?,
                }
            }
            Ok(refused.len())
        })
    }

    pub(super) async fn subscribe(&self) -> Result<()> {
        in_app!(self, |db| db.subscribe(TEAM).await)
    }

    pub(super) async fn is_synced(&self) -> Result<bool> {
        let status = in_app!(self, |db| db.sync_status().await?);
        Ok(status.state == netabase::ScopeState::Synced && status.unsent == Some(0))
    }

    pub(super) async fn shutdown(self) -> Result<()> {
        in_app!(self, |db| db.shutdown().await)
    }
}

/// An open note.
pub(super) struct Window {
    pub(super) id: u64,
    pub(super) editor: TextEditor,
    /// The text of a widget that gets only the edits.
    shown: String,
    pub(super) has_record: bool,
    /// The texts that the editor has handed back.
    pub(super) not_saved: Vec<String>,
}

impl Window {
    pub(super) fn new(id: u64, editor: TextEditor) -> Self {
        Window { id, shown: editor.text().to_owned(), editor, has_record: true, not_saved: Vec::new() }
    }

    pub(super) fn draw(&mut self) -> Result<()> {
        while let Some(event) = self.editor.try_changed()? {
            match event {
                TextEvent::Edited(edits) => {
                    edits.into_iter().rev().for_each(|it| self.shown.replace_range(it.range, &it.text))
                }
                TextEvent::NotSaved { text, .. } => self.not_saved.push(text),
                other => self.has_record = matches!(other, TextEvent::Returned),
            }
        }
        assert_eq!(self.shown, self.editor.text());
        Ok(())
    }

    pub(super) fn replace(&mut self, range: Range<usize>, text: &str) -> Result<()> {
        self.shown.replace_range(range.clone(), text);
        self.editor.replace(range, text)
    }

    /// Types at the cursor, as one step. The edits of others arrive between the keys.
    pub(super) async fn type_keys(&mut self, keys: &str, random: &mut Random) -> Result<()> {
        for (index, key) in keys.char_indices() {
            if index > 0 {
                self.editor.continue_step();
            }
            self.replace(self.editor.selection(), &key.to_string())?;
            tokio::time::sleep(std::time::Duration::from_millis(random.below(3) * 40)).await;
            self.draw()?;
        }
        Ok(())
    }

    pub(super) fn undo(&mut self) -> Result<()> {
        self.editor.undo()?.into_iter().rev().for_each(|it| self.shown.replace_range(it.range, &it.text));
        Ok(())
    }
}
