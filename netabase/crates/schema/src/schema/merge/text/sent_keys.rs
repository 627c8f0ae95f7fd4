//! What an editor without a copy keeps of the keys that it has sent. It labels each save, as `labels.rs` needs.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::contribution::{Author, Character};
use super::edit::{self, Edit};
use super::identified::{IdentifiedText, KnownCharacters};
use super::labels::{KeyRun, Label, hash};

#[derive(Serialize, Deserialize)]
pub struct SentKeys {
    /// That of the first attempt of a save. Each further attempt takes the next number.
    secret: u64,
    next_key: u64,
    /// Each run with its secret and its author.
    stored: Vec<(u64, Author, KeyRun)>,
    /// Whether keys were cancelled since the last new secret. Members take a slow path for the secrets of such keys.
    has_cancelled: bool,
}

impl SentKeys {
    pub fn new(secret: u64) -> Self {
        SentKeys { secret, next_key: 0, stored: Vec::new(), has_cancelled: false }
    }

    /// Returns the label for the next save, after this many attempts with the same edits and an unknown outcome.
    pub fn label(&self, doubts: u8, edits: &[Edit]) -> Label {
        let secret_of = |attempt: u8| self.secret.wrapping_add(attempt.into());
        let keys = self.next_key..self.next_key.saturating_add(edit::inserted_characters(edits));
        Label {
            secret: secret_of(doubts),
            first_key: self.next_key,
            repeats: doubts.checked_sub(1).map(secret_of),
            cancels: (0..doubts).map(|attempt| (secret_of(attempt), keys.clone())).collect(),
        }
    }

    /// Ends the save of `label`. `first` is its first new character, if it has one and that is known.
    pub fn on_saved(&mut self, label: &Label, edits: &[Edit], first: Option<Character>) {
        self.next_key = self.next_key.saturating_add(edit::inserted_characters(edits));
        self.add(label, edits, first);
        if self.has_cancelled {
            self.change_secret();
        }
    }

    /// Keeps the next saves apart from all attempts so far.
    pub fn change_secret(&mut self) {
        self.secret = hash(&[self.secret, self.next_key]);
        self.has_cancelled = false;
    }

    /// Returns a save that replaces the keys which a member lacks by equal ones. `None` if it has all keys.
    pub fn to_retype(&self, text: &IdentifiedText, known: &KnownCharacters) -> Option<(Label, Vec<Edit>)> {
        let mut characters = Vec::new();
        let mut cancels = Vec::new();
        for (secret, author, run) in &self.stored {
            let Range { start, end } = run.numbers;
            let start = start.max(known.count_of(*author));
            if start < end {
                characters.push((*author, start..end));
                cancels.push((*secret, run.keys().end.saturating_sub(end - start)..run.keys().end));
            }
        }

        // A page loses its state if the next request fails. It then gets the same secret again, and the member finds that.
        let (author, numbers) = characters.first()?;
        let secret = hash(&[self.secret, author.writer, numbers.start]);
        Some((Label { secret, first_key: 0, repeats: Some(secret), cancels }, text.retyping(&characters)))
    }

    /// Ends the save that `to_retype` has returned for the same `known` characters.
    pub fn on_retyped(&mut self, label: &Label, edits: &[Edit], first: Character, known: &KnownCharacters) {
        self.stored.retain_mut(|(_, author, run)| {
            run.numbers.end = run.numbers.end.min(known.count_of(*author));
            !run.numbers.is_empty()
        });
        self.add(label, edits, Some(first));
    }

    fn add(&mut self, label: &Label, edits: &[Edit], first: Option<Character>) {
        self.has_cancelled |= !label.cancels.is_empty();
        let Some(Character { author, number }) = first else { return };
        let numbers = number..number.saturating_add(edit::inserted_characters(edits));
        let run = KeyRun { first_key: label.first_key, numbers };
        if run.numbers.is_empty() {
            return;
        }

        // The member may have found the earlier attempt instead.
        for secret in label.repeats.into_iter().chain([label.secret]) {
            let last = self.stored.last_mut().filter(|last| (last.0, last.1) == (secret, author));
            if !last.is_some_and(|(_, _, last)| last.absorb(&run)) {
                self.stored.push((secret, author, run.clone()));
            }
        }
    }
}
