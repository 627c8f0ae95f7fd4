//! An editor that keeps its record, and a person who types in it.

use std::time::Duration;

use netabase::testing::{Random, note};
use netabase::{Netabase, Result};
use tokio::time::sleep;

use super::card::{Card, word};
use crate::generate::pick;

/// How the apps of a seed are written.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Habits {
    /// Whether each edit also changes a plain field.
    pub(super) sets_changed_at: bool,
    /// Whether an editor passes its whole text to `set` after each key.
    pub(super) sets_text: bool,
    /// Whether it calls `save_changes` instead of `put_record`.
    pub(super) saves_changes: bool,
    /// Whether an undo uses `take_record` and `restore_record`.
    pub(super) takes_records: bool,
}

impl Habits {
    pub(super) fn draw(random: &mut Random) -> Self {
        Habits {
            sets_changed_at: random.happens(500),
            sets_text: random.happens(500),
            saves_changes: random.happens(400),
            takes_records: random.happens(400),
        }
    }

    pub(super) fn touch(self, card: &mut Card) {
        card.changed_at += u64::from(self.sets_changed_at);
    }
}

#[derive(Clone, Copy)]
enum Key {
    Character(char),
    Backspace,
}

pub(super) struct Editor {
    pub(super) card: Card,
    /// Whether the database has restarted since the read. It then finds the place of an edit by comparing words.
    pub(super) has_seen_restart: bool,
    saved: Card,
    habits: Habits,
}

impl Editor {
    pub(super) fn open(card: Card, habits: Habits) -> Self {
        Editor { saved: card.clone(), card, has_seen_restart: false, habits }
    }

    pub(super) async fn save(&mut self, db: &Netabase<Card>) -> Result<()> {
        self.habits.touch(&mut self.card);
        if self.habits.saves_changes {
            db.save_changes(&self.saved, &self.card).await?;
        } else {
            db.put_record(self.card.clone()).await?;
        }
        self.saved = self.card.clone();
        Ok(())
    }

    /// Makes an edit key by key, and saves after most keys.
    pub(super) async fn type_word(
        &mut self,
        db: &Netabase<Card>,
        edit: u64,
        gap: usize,
        mut random: Random,
    ) -> Result<()> {
        let mut caret = self.card.position(gap);
        note(format_args!("  {:?} is typed at {caret} in {:?}", word(edit), self.card.body));
        self.card.count(edit);

        let mut keys = keys_with_mistakes(&word(edit), &mut random).into_iter().peekable();
        while let Some(key) = keys.next() {
            sleep(Duration::from_millis(pick(&mut random, &[1, 40, 150]))).await;
            caret = self.press(key, caret);
            if keys.peek().is_none() || random.happens(700) {
                self.save(db).await?;
            }
        }
        Ok(())
    }

    /// Returns the new position of the caret.
    fn press(&mut self, key: Key, caret: usize) -> usize {
        let body = &mut self.card.body;
        let (start, typed) = match key {
            Key::Character(character) => (caret, character.to_string()),
            Key::Backspace => (body[..caret].char_indices().next_back().map_or(0, |(at, _)| at), String::new()),
        };
        if self.habits.sets_text {
            let text = [&body[..start], &typed, &body[caret..]].concat();
            body.set(&text);
        } else {
            body.remove(start..caret);
            body.insert(start, &typed);
        }
        start + typed.len()
    }
}

fn keys_with_mistakes(word: &str, random: &mut Random) -> Vec<Key> {
    let mut keys = Vec::new();
    for character in word.chars() {
        if random.happens(120) {
            keys.extend([Key::Character(pick(random, &['i', 'l', '1', character])), Key::Backspace]);
        }
        keys.push(Key::Character(character));
    }
    keys
}
