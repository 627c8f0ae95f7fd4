//! Two releases of an app, behind one interface. The new one has added the field `due` to both record types.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::LocalBoxFuture;
use netabase::{NetabaseSchema, Result, ScopeAccess, ScopeStatus};
use serde::{Deserialize, Serialize};

/// Under rules, no user ever reads this scope.
pub(super) const HIDDEN: u64 = 1_000;
/// Under rules, no user ever writes to this scope.
pub(super) const READ_ONLY: u64 = 1_001;

/// Returns whether the rules refuse a record with this title.
pub(super) fn is_forbidden(title: u64) -> bool {
    title % 11 == 10
}

/// Takes the right to write a scope away from a user.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Restriction {
    #[netabase(key)]
    pub(super) user: u64,
    #[netabase(key)]
    pub(super) team: u64,
    pub(super) may_read: bool,
}

pub(super) fn access(team: u64, restriction: Option<&Restriction>) -> ScopeAccess {
    match (team, restriction) {
        (HIDDEN, _) | (_, Some(Restriction { may_read: false, .. })) => ScopeAccess::None,
        (READ_ONLY, _) | (_, Some(_)) => ScopeAccess::Read,
        _ => ScopeAccess::Write,
    }
}

/// The scope and the id of a record.
pub(super) type Key = (u64, u64);

/// A record in any release. Its values are the numbers of the writes that have set them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Shown {
    pub(super) title: u64,
    pub(super) due: Option<u64>,
    pub(super) marks: BTreeSet<u64>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Records {
    pub(super) notes: BTreeMap<Key, Shown>,
    pub(super) cards: BTreeMap<Key, Shown>,
}

impl Records {
    pub(super) fn all(&self) -> impl Iterator<Item = (&Key, &Shown)> {
        self.notes.iter().chain(&self.cards)
    }

    pub(super) fn remove_scope(&mut self, team: u64) {
        self.notes.retain(|key, _| key.0 != team);
        self.cards.retain(|key, _| key.0 != team);
    }

    pub(super) fn without_new_fields(mut self) -> Records {
        self.notes.values_mut().chain(self.cards.values_mut()).for_each(|record| record.due = None);
        self
    }
}

/// The refused writes of a device. `None` is a removal.
#[derive(Debug, Default)]
pub(super) struct HandedBack {
    pub(super) notes: Vec<(Key, Option<Shown>)>,
    pub(super) cards: Vec<(Key, Option<Shown>)>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Write {
    /// The last write to a note wins as a whole.
    PutNote(Key),
    RemoveNote(Key),
    /// The fields of a card merge.
    SetTitle(Key),
    SetDue(Key),
    Mark(Key),
    /// Reads a card, and stores it under a new key. To `undo` a removal, it also removes that one, and stores it again.
    CopyCard {
        from: Key,
        to: Key,
        undo: bool,
    },
}

impl Write {
    pub(super) fn key(self) -> Key {
        use Write::*;
        let (PutNote(key) | RemoveNote(key) | SetTitle(key) | SetDue(key) | Mark(key) | CopyCard { to: key, .. }) =
            self;
        key
    }

    pub(super) fn is_to_note(self) -> bool {
        matches!(self, Write::PutNote(_) | Write::RemoveNote(_))
    }
}

pub(super) trait Program {
    fn is_new(&self) -> bool;
    /// Returns the record that it has stored or removed. `None` if there was none to change.
    fn write(&self, write: Write, number: u64) -> LocalBoxFuture<'_, Result<Option<Shown>>>;
    fn create_card(&self, key: Key) -> LocalBoxFuture<'_, Result<()>>;
    fn records(&self) -> LocalBoxFuture<'_, Result<Records>>;
    /// Holds only after a sync: until then, a text can wait for the characters next to which it was typed.
    fn assert_counts(&self) -> LocalBoxFuture<'_, Result<()>>;
    fn handed_back(&self) -> LocalBoxFuture<'_, Result<HandedBack>>;
    fn states(&self) -> LocalBoxFuture<'_, Result<Vec<ScopeStatus<u64>>>>;
    fn stop(&self) -> LocalBoxFuture<'_, Result<()>>;
}

macro_rules! release {
    ($module:ident, is_new: $is_new:literal $(, $due:ident)?) => {
        pub(super) mod $module {
            use netabase::{AgreedRecords, ClientRules, Counter, Netabase, Record as _, Set, Text};

            use super::*;

            #[derive(Clone, Debug, Default, Serialize, Deserialize, NetabaseSchema)]
            #[netabase(consistency = "eventual")]
            pub(crate) struct Note {
                #[netabase(key, scope)]
                team: u64,
                #[netabase(key)]
                id: u64,
                #[netabase(index)]
                title: u64,
                $(#[netabase(since = 2)] $due: Option<u64>,)?
            }

            #[derive(Clone, Debug, Default, Serialize, Deserialize, NetabaseSchema)]
            #[netabase(consistency = "eventual", merge_fields)]
            pub(crate) struct Card {
                #[netabase(key, scope)]
                team: u64,
                #[netabase(key)]
                id: u64,
                title: u64,
                #[netabase(merge)]
                marks: Set<u64>,
                #[netabase(merge)]
                count: Counter,
                #[netabase(merge)]
                text: Text,
                $(#[netabase(since = 2)] $due: Option<u64>,)?
            }

            #[derive(NetabaseSchema)]
            pub(crate) enum App {
                Note(Note),
                Card(Card),
                Restriction(Restriction),
            }

            /// A token is the number of its device.
            pub(crate) fn rules() -> ClientRules<App, u64> {
                ClientRules::new(|token| token.parse().ok())
                    .allow_scopes(|user, team: &u64, records: &AgreedRecords<App>| {
                        Ok(access(*team, records.get_record::<Restriction>((*user, *team))?.as_ref()))
                    })
                    .allow_writes::<Note>(|_, _, after| after.is_none_or(|note| !is_forbidden(note.title)))
                    .allow_writes::<Card>(|_, _, after| after.is_none_or(|card| !is_forbidden(card.title)))
            }

            impl Note {
                fn shown(&self) -> Shown {
                    Shown { title: self.title, $($due: self.$due,)? ..Shown::default() }
                }
            }

            impl Card {
                fn shown(&self) -> Shown {
                    let marks: BTreeSet<u64> = self.marks.iter().copied().collect();
                    Shown { title: self.title, due: None$(.or(self.$due))?, marks }
                }

                fn change(&mut self, write: Write, number: u64) {
                    match write {
                        Write::SetTitle(_) => self.title = number,
                        $(Write::SetDue(_) => self.$due = Some(number),)?
                        _ => {
                            self.marks.insert(number);
                            self.count.add(1);
                            self.text.insert(0, "x");
                        }
                    }
                }
            }

            async fn make(db: &Netabase<App>, write: Write, number: u64) -> Result<Option<Shown>> {
                match write {
                    Write::PutNote((team, id)) => {
                        let note = Note { team, id, title: number, $($due: (number % 2 == 0).then_some(number))? };
                        db.put_record(note.clone()).await.map(|_| Some(note.shown()))
                    }
                    Write::RemoveNote(key) => Ok(db.take_record::<Note>(key).await?.map(|removed| removed.record().shown())),
                    Write::SetTitle(key) | Write::SetDue(key) | Write::Mark(key) => {
                        db.update_record::<Card>(key, move |card| card.change(write, number)).await
                            .map(|updated| updated.map(|(_, card)| card.shown()))
                    }
                    Write::CopyCard { from, to, undo } => {
                        let Some(card) = db.get_record::<Card>(from).await? else { return Ok(None) };
                        let copy = Card { team: to.0, id: to.1, ..card };
                        db.put_record(copy.clone()).await?;
                        if undo && let Some(stored) = db.get_record::<Card>(to).await? {
                            db.remove_record::<Card>(to).await?;
                            db.put_record(stored).await?;
                        }
                        Ok(Some(copy.shown()))
                    }
                }
            }

            impl Program for Netabase<App> {
                fn is_new(&self) -> bool {
                    $is_new
                }

                fn write(&self, write: Write, number: u64) -> LocalBoxFuture<'_, Result<Option<Shown>>> {
                    Box::pin(make(self, write, number))
                }

                fn create_card(&self, (team, id): Key) -> LocalBoxFuture<'_, Result<()>> {
                    Box::pin(async move { self.put_record(Card { team, id, ..Card::default() }).await.map(drop) })
                }

                fn records(&self) -> LocalBoxFuture<'_, Result<Records>> {
                    Box::pin(async {
                        let notes = self.query(Note::all()).await?;
                        let cards = self.query(Card::all()).await?;
                        Ok(Records {
                            notes: notes.iter().map(|note| ((note.team, note.id), note.shown())).collect(),
                            cards: cards.iter().map(|card| ((card.team, card.id), card.shown())).collect(),
                        })
                    })
                }

                fn assert_counts(&self) -> LocalBoxFuture<'_, Result<()>> {
                    Box::pin(async {
                        for card in self.query(Card::all()).await? {
                            let counts = [card.count.value() as usize, card.text.len()];
                            assert_eq!(counts, [card.marks.len(); 2], "each change must count once: {card:?}");
                        }
                        Ok(())
                    })
                }

                fn handed_back(&self) -> LocalBoxFuture<'_, Result<HandedBack>> {
                    Box::pin(async {
                        let notes = self.refused_writes::<Note>().await?.into_iter();
                        let cards = self.refused_writes::<Card>().await?.into_iter();
                        Ok(HandedBack {
                            notes: notes.map(|it| ((it.key.team, it.key.id), it.record.as_ref().map(Note::shown))).collect(),
                            cards: cards.map(|it| ((it.key.team, it.key.id), it.record.as_ref().map(Card::shown))).collect(),
                        })
                    })
                }

                fn states(&self) -> LocalBoxFuture<'_, Result<Vec<ScopeStatus<u64>>>> {
                    Box::pin(self.scopes())
                }

                fn stop(&self) -> LocalBoxFuture<'_, Result<()>> {
                    Box::pin(self.clone().shutdown())
                }
            }
        }
    };
}

release!(old, is_new: false);
release!(new, is_new: true, due);
