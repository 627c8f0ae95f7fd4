//! The writes in undo steps, and their undos.

use netabase::UndoStep;
use netabase::testing::note;

use super::Run;
use crate::Checked;
use crate::rules::app::{Key, Notes};
use crate::rules::history::{Content, Edit, Id, Kind};
use crate::rules::world::Place;

pub(super) struct Step {
    pub(super) app: usize,
    key: Key,
    change: Id,
    edit: Edit,
    writes: UndoStep<Notes>,
}

impl Run {
    pub(super) async fn write_in_step(&mut self, app: usize, key: Key, shown: Option<Content>) -> Checked {
        if self.world.places[app] == Place::Client {
            return Ok(());
        }
        let (kind, edit) = match &shown {
            None => {
                let id = self.next_id();
                let words = Vec::from_iter(key.is_note.then_some(id));
                (Kind::Create, Edit { title: Some(id), rank: Some(id), words, ..Edit::default() })
            }
            Some(shown) if self.random.happens(250) => {
                self.release(shown);
                (Kind::Remove, Edit::default())
            }
            Some(shown) => (Kind::Update, self.random_edit(key, Some(shown))),
        };

        let writes = self.world.apps[app].in_step(key, kind, &edit).await?.ok_or("the step has stored nothing")?;
        self.note_typed(app, &edit);
        self.add(app, key, kind, edit.clone());
        self.steps.push(Step { app, key, change: self.last_id, edit, writes });
        Ok(())
    }

    pub(super) async fn undo(&mut self, app: usize) -> Checked {
        let Some(last) = self.steps.iter().rposition(|step| step.app == app) else { return Ok(()) };
        let Step { key, change, edit, writes, .. } = self.steps.remove(last);
        let is_undone = writes.undo().await?;
        self.typed.retain(|id, _| !edit.words.contains(id) && !edit.marks.contains(id));

        let before = self.history(app, key).shown();
        match self.history(app, key).undo_of(change, key.is_note) {
            Ok(kind) => kind.into_iter().for_each(|kind| self.add(app, key, kind, Edit::default())),
            Err(question) => {
                note(format_args!("  {key:?} is open: {question}"));
                self.open_keys.insert(key);
            }
        }
        let is_expected = self.history(app, key).shown() != before;
        self.expect(key, is_undone, is_expected)
    }
}
