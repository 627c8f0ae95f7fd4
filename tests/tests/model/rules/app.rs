//! The two record types, and each call that an app can make on them.

use netabase::{
    Counter, Error, JsonQuery, Netabase, NetabaseSchema, Record as _, RemovedRecord, Result, Set, Text, UndoStep,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::history::{Content, Edit, Id, Kind};

pub(super) const TEAM: u64 = 1;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub(super) struct Note {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    title: Id,
    rank: Id,
    #[netabase(merge)]
    body: Text,
    #[netabase(merge)]
    marks: Set<Id>,
    #[netabase(merge)]
    sum: Counter,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub(super) struct Task {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    title: Id,
    rank: Id,
}

#[derive(Clone, Debug, NetabaseSchema)]
pub(super) enum Notes {
    Note(Note),
    Task(Task),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) is_note: bool,
    pub(super) id: u64,
}

/// The way in which an edit reaches the database.
#[derive(Clone, Copy, Debug)]
pub(super) enum Way {
    Update,
    /// An editor for a word, and otherwise `save_changes`.
    Form,
    Patch,
}

pub(super) enum Token {
    Note(RemovedRecord<Note>),
    Task(RemovedRecord<Task>),
}

#[derive(Debug)]
pub(super) struct HandedBack {
    pub(super) id: u64,
    pub(super) key: Key,
    pub(super) content: Option<Content>,
}

fn word(id: Id) -> String {
    format!("wä{id} ")
}

trait Item: Sized {
    fn empty(id: u64) -> Self;

    fn apply(&mut self, edit: &Edit);

    fn content(&self) -> Content;

    fn new(id: u64, edit: &Edit) -> Self {
        let mut item = Self::empty(id);
        item.apply(edit);
        item
    }
}

impl Item for Note {
    fn empty(id: u64) -> Self {
        Note { team: TEAM, id, ..Note::default() }
    }

    fn apply(&mut self, edit: &Edit) {
        self.title = edit.title.unwrap_or(self.title);
        self.rank = edit.rank.unwrap_or(self.rank);
        edit.words.iter().for_each(|id| self.body.push_str(&word(*id)));
        for mark in &edit.marks {
            self.marks.insert(*mark);
            self.sum.add(*mark as i64);
        }
        if let Some((at, erased)) = edit.erased.map(word).and_then(|it| Some((self.body.find(&it)?, it))) {
            self.body.remove(at..at + erased.len());
        }
    }

    fn content(&self) -> Content {
        let id_of = |word: &str| word.strip_prefix("wä").and_then(|id| id.parse().ok()).expect("each word is whole");
        let mut words = Vec::from_iter(self.body.split_whitespace().map(id_of));
        words.sort_unstable();
        let marks = self.marks.iter().copied().collect();
        Content { title: self.title, rank: self.rank, words, marks, sum: self.sum.value() }
    }
}

impl Item for Task {
    fn empty(id: u64) -> Self {
        Task { team: TEAM, id, ..Task::default() }
    }

    fn apply(&mut self, edit: &Edit) {
        self.title = edit.title.unwrap_or(self.title);
        self.rank = edit.rank.unwrap_or(self.rank);
    }

    fn content(&self) -> Content {
        Content { title: self.title, rank: self.rank, ..Content::default() }
    }
}

/// Runs the same code for both types, with `R` as the type of a key.
macro_rules! for_type {
    ($key:expr, $code:expr) => {
        if $key.is_note {
            type R = Note;
            $code
        } else {
            type R = Task;
            $code
        }
    };
}

#[derive(Clone)]
pub(super) struct App(pub(super) Netabase<Notes>);

impl App {
    pub(super) async fn get(&self, key: Key) -> Result<Option<Content>> {
        for_type!(key, Ok(self.0.get_record::<R>((TEAM, key.id)).await?.as_ref().map(R::content)))
    }

    /// Returns the records, and then those in the trash.
    pub(super) async fn all(&self) -> Result<[Vec<(Key, Content)>; 2]> {
        let of_note = |note: &Note| (Key { is_note: true, id: note.id }, note.content());
        let of_task = |task: &Task| (Key { is_note: false, id: task.id }, task.content());
        let mut shown = Vec::from_iter(self.0.query(Task::all()).await?.iter().map(of_task));
        shown.extend(self.0.query(Note::all()).await?.iter().map(of_note));

        let mut trash = Vec::from_iter(self.0.trash(Note::all()).await?.iter().map(|it| of_note(it.record())));
        trash.sort_by_key(|(key, _)| *key);
        Ok([shown, trash])
    }

    /// Returns whether the call has stored the record.
    pub(super) async fn create(&self, key: Key, edit: &Edit, is_put: bool) -> Result<bool> {
        let stored = for_type!(key, {
            let record = R::new(key.id, edit);
            if is_put { self.0.put_record(record).await } else { self.0.insert_record(record).await }
        });
        match stored {
            Err(Error::AlreadyExists { .. } | Error::InvalidCall { call: "put_record", .. }) => Ok(false),
            stored => stored.map(|_| true),
        }
    }

    pub(super) async fn import(&self, key: Key, edit: &Edit) -> Result<bool> {
        for_type!(key, Ok(self.0.import_records([R::new(key.id, edit)]).await? == 1))
    }

    /// Returns whether the key has a record.
    pub(super) async fn edit(&self, key: Key, edit: &Edit, way: Way) -> Result<bool> {
        let db = &self.0;
        let id = (TEAM, key.id);
        match way {
            Way::Form if edit.erased.is_none() && edit.words.is_empty() => for_type!(key, {
                let Some(before) = db.get_record::<R>(id).await? else { return Ok(false) };
                let mut after = before.clone();
                after.apply(edit);
                db.save_changes(&before, &after).await.map(|_| true)
            }),
            Way::Form if edit.erased.is_none() => {
                let Some(mut editor) = db.open_text::<Note>(id, |note| &note.body).await? else { return Ok(false) };
                editor.insert(0, &word(edit.words[0]))?;
                editor.close().await.map(|()| true)
            }
            Way::Patch if edit.erased.is_none() => {
                let mut patch = json!({});
                edit.title.inspect(|title| patch["title"] = json!(title));
                edit.rank.inspect(|rank| patch["rank"] = json!(rank));
                edit.words.first().inspect(|id| patch["body"] = json!({ "append": word(**id) }));
                if let Some(mark) = edit.marks.first() {
                    patch["marks"] = json!({ "insert": [mark] });
                    patch["sum"] = json!({ "add": mark });
                }
                let name = for_type!(key, R::NAME);
                Ok(db.json()?.update_record(name, &json!(id), &patch).await?.is_some())
            }
            _ => for_type!(key, {
                let edit = edit.clone();
                Ok(db.update_record::<R>(id, move |record| record.apply(&edit)).await?.is_some())
            }),
        }
    }

    /// Makes a creation, an update or a removal that can be undone. Returns `None` if it has stored nothing.
    pub(super) async fn in_step(&self, key: Key, kind: Kind, edit: &Edit) -> Result<Option<UndoStep<Notes>>> {
        let step = self.0.undo_step();
        let edit = edit.clone();
        let is_stored = for_type!(key, {
            match kind {
                Kind::Create => step.insert_record(R::new(key.id, &edit)).await.map(|_| true)?,
                Kind::Update => step.update_record::<R>((TEAM, key.id), move |it| it.apply(&edit)).await?.is_some(),
                _ => step.remove_record::<R>((TEAM, key.id)).await?.existed(),
            }
        });
        Ok(is_stored.then_some(step))
    }

    pub(super) async fn remove(&self, key: Key) -> Result<bool> {
        for_type!(key, Ok(self.0.remove_record::<R>((TEAM, key.id)).await?.existed()))
    }

    pub(super) async fn remove_by_title(&self, key: Key, title: Id) -> Result<u64> {
        for_type!(key, self.0.remove_records(R::by_title(title).and(R::range((TEAM, key.id)..=(TEAM, key.id)))).await)
    }

    pub(super) async fn take(&self, key: Key) -> Result<Option<Token>> {
        if key.is_note {
            Ok(self.0.take_record((TEAM, key.id)).await?.map(Token::Note))
        } else {
            Ok(self.0.take_record((TEAM, key.id)).await?.map(Token::Task))
        }
    }

    /// Returns whether the key was free.
    pub(super) async fn restore(&self, token: &Token) -> Result<bool> {
        let restored = match token {
            Token::Note(removed) => self.0.restore_record(removed).await,
            Token::Task(removed) => self.0.restore_record(removed).await,
        };
        if matches!(restored, Err(Error::AlreadyExists { .. })) { Ok(false) } else { restored.map(|_| true) }
    }

    pub(super) async fn restore_from_trash(&self, key: Key, as_json: bool) -> Result<bool> {
        if as_json {
            let json = self.0.json()?;
            let is_listed =
                json.trash(Note::NAME, &JsonQuery::default()).await?.iter().any(|it| it.record()["id"] == key.id);
            assert_eq!(json.restore_from_trash(Note::NAME, &json!([TEAM, key.id])).await?.is_some(), is_listed);
            return Ok(is_listed);
        }
        Ok(self.0.restore_from_trash::<Note>((TEAM, key.id)).await?.is_some())
    }

    pub(super) async fn move_to(&self, key: Key, id: u64) -> Result<bool> {
        for_type!(key, Ok(self.0.move_record::<R>((TEAM, key.id), move |record| record.id = id).await?.is_some()))
    }

    pub(super) async fn handed_back(&self) -> Result<Vec<HandedBack>> {
        let mut all = Vec::new();
        for is_note in [false, true] {
            for_type!(Key { is_note, id: 0 }, {
                for write in self.0.refused_writes::<R>().await? {
                    let content = write.record.as_ref().map(R::content);
                    all.push(HandedBack { id: write.id, key: Key { is_note, id: write.key.id }, content });
                }
            });
        }
        Ok(all)
    }

    /// Returns `false` if the key has another record. The write is then dismissed.
    pub(super) async fn retry(&self, id: u64) -> Result<bool> {
        match self.0.retry_refused_write(id).await {
            Err(Error::InvalidCall { call: "retry_refused_write", .. }) => {
                self.0.dismiss_refused_write(id).await.map(|()| false)
            }
            retried => retried.map(|()| true),
        }
    }
}
