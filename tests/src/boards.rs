//! Boards that users share, for the tests of scopes: a schema, its rules, and a comparison of copies.

use netabase::{
    AgreedRecords, ClientRules, Counter, Netabase, NetabaseSchema, Record as _, Result, ScopeAccess, Set, Text,
};
use serde::{Deserialize, Serialize};

/// The rules refuse a note or a title that contains this.
pub const FORBIDDEN: &str = "forbidden";

/// Lets a user read a board.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
pub struct Grant {
    /// The name in the token.
    #[netabase(key)]
    pub user: String,
    /// The scope.
    #[netabase(key)]
    pub board: String,
    /// Whether the user may also change it.
    pub may_write: bool,
}

/// A record whose last write wins.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Note {
    /// The scope.
    #[netabase(key, scope)]
    pub board: String,
    /// The number on the board.
    #[netabase(key)]
    pub id: u64,
    /// Any text.
    #[netabase(index)]
    pub text: String,
}

/// A record with every kind of merged field.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
pub struct Card {
    /// The scope.
    #[netabase(key, scope)]
    pub board: String,
    /// The number on the board.
    #[netabase(key)]
    pub id: u64,
    /// A plain field.
    pub title: String,
    /// Another plain field.
    pub rank: u64,
    /// The number of marks.
    #[netabase(merge)]
    pub count: Counter,
    /// One number for each change.
    #[netabase(merge)]
    pub marks: Set<u64>,
    /// A character for each mark.
    #[netabase(merge)]
    pub text: Text,
}

/// An eventually consistent record without a scope.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub struct Banner {
    /// The key.
    #[netabase(key)]
    pub id: u64,
}

/// The schema.
#[derive(NetabaseSchema)]
#[expect(missing_docs, reason = "each variant has the name of its record type")]
pub enum Boards {
    Grant(Grant),
    Note(Note),
    Card(Card),
    Banner(Banner),
}

impl Grant {
    /// Returns a grant.
    pub fn of(user: &str, board: &str, may_write: bool) -> Grant {
        Grant { user: user.to_owned(), board: board.to_owned(), may_write }
    }
}

impl Note {
    /// Returns a note.
    pub fn of(board: &str, id: u64, text: &str) -> Note {
        Note { board: board.to_owned(), id, text: text.to_owned() }
    }
}

impl Card {
    /// Returns a card without changes.
    pub fn of(board: &str, id: u64) -> Card {
        Card { board: board.to_owned(), id, ..Card::default() }
    }

    /// Makes a change to each merged field. The rules refuse the marks for which [`is_forbidden`] returns `true`.
    pub fn mark(&mut self, mark: u64) {
        self.count.add(1);
        self.marks.insert(mark);
        self.text.insert(0, "x");
    }
}

/// Returns whether the rules refuse a card with this mark.
pub fn is_forbidden(mark: u64) -> bool {
    mark % 11 == 10
}

/// Returns rules for which the token `user ada` is that of the user `ada`.
pub fn rules() -> ClientRules<Boards, String> {
    let access = |user: &String, board: &String, records: &AgreedRecords<Boards>| {
        Ok(match records.get_record::<Grant>((user.clone(), board.clone()))? {
            Some(grant) if grant.may_write => ScopeAccess::Write,
            Some(_) => ScopeAccess::Read,
            None => ScopeAccess::None,
        })
    };
    let is_allowed = |card: &Card| !card.title.contains(FORBIDDEN) && !card.marks.iter().copied().any(is_forbidden);
    ClientRules::new(|token: &str| token.strip_prefix("user ").map(str::to_owned))
        .allow_scopes(access)
        .allow_writes(|_: &String, _, after: Option<&Note>| after.is_none_or(|note| !note.text.contains(FORBIDDEN)))
        .allow_writes(move |_: &String, _, after: Option<&Card>| after.is_none_or(is_allowed))
        .allow_reads_by_key::<Banner>(|_, _| true)
        .allow_writes(|_: &String, _: Option<&Banner>, _| true)
}

/// Returns the records of a board.
pub async fn content(db: &Netabase<Boards>, board: &str) -> Result<(Vec<Note>, Vec<Card>)> {
    Ok((db.query(Note::prefix(board)).await?, db.query(Card::prefix(board)).await?))
}
