//! Five releases of one application, behind one interface. The version of `user` is the number of the release.
//!
//! | Release | Changes |
//! | --- | --- |
//! | 2 | renames the unique `login`, adds the indexed field `score`, makes `team` a reference, retypes `seen` with a function, adds the type `badge` |
//! | 3 | adds `lowercase` to the unique `email`, makes the index `phone` unique, retires the field `pager` |
//! | 4 | has a `From` that changes the keys of `seen` and `phone`, retires the type `fax` |
//! | 5 | changes the rules of both references, adds an index to `room`, retypes `seen` to a wider integer |

#![allow(missing_docs, reason = "the names of the fields and the calls describe them")]

mod calls;
mod schemas;

use std::ops::Range;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use netabase::{Result, Status};

pub use self::schemas::{MistakenRelease3, Release1, Release2, Release2Client, Release3, Release4, Release5};

pub const LAST_RELEASE: u8 = 5;

/// Evaluates the expression with `$schema` as the name for the schema of a release.
#[macro_export]
macro_rules! with_release {
    ($release:expr, $schema:ident => $body:expr) => {
        $crate::with_release!(@ $release, $schema, $body, 1 Release1 2 Release2 3 Release3 4 Release4 5 Release5)
    };
    (@ $release:expr, $schema:ident, $body:expr, $($number:literal $name:ident)+) => {
        match $release {
            $($number => {
                type $schema = $crate::chain::$name;
                $body
            })+
            other => unreachable!("there is no release {other}"),
        }
    };
}

/// A user of any release, in the units of the first one. A field that a release lacks is 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct User {
    pub id: u64,
    pub login: u64,
    pub email: String,
    pub phone: u64,
    pub seen: u64,
    pub team: u64,
    pub guest_of: Option<u64>,
    pub room: u64,
    pub pager: u64,
    pub score: u64,
}

impl User {
    /// Returns a user of team 0 whose unique values follow from the id.
    #[must_use]
    pub fn of(id: u64) -> User {
        User { id, login: id, email: format!("User{id}"), phone: id, seen: id, room: id, ..User::default() }
    }
}

/// A query for users.
#[derive(Clone, Debug)]
pub enum By {
    Id(Range<u64>),
    Login(Range<u64>),
    Email(String),
    Phone(Range<u64>),
    Seen(Range<u64>),
    GuestOf(u64),
    Team(u64),
    Score(Range<u64>),
    Room(Range<u64>),
}

impl By {
    pub const ALL: By = By::Id(0..u64::MAX);

    /// Returns the first release that has this query.
    #[must_use]
    pub fn since(&self) -> u8 {
        match self {
            By::Team(_) | By::Score(_) => 2,
            By::Room(_) => 5,
            _ => 1,
        }
    }
}

/// The record types that have only a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Table {
    Team,
    Fax,
    Badge,
}

#[derive(Clone, Debug)]
pub enum Call {
    Put(User),
    /// Puts all users in one transaction.
    PutAll(Vec<User>),
    SetSeen {
        id: u64,
        seen: u64,
    },
    Remove(u64),
    RemoveAll(By),
    Query(By),
    QueryInTransaction(By),
    RemoveInTransaction(By),
    /// Reads the result backwards, in small pages.
    Pages(By),
    Count(By),
    PutKey(Table, u64),
    CountKeys(Table),
    RemoveTeam(u64),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Done,
    Count(u64),
    Users(Vec<User>),
}

/// The results of a live query.
pub type LiveUsers = BoxStream<'static, Result<Vec<User>>>;

/// The handle of a node or a client with any release.
pub trait App: Send + Sync {
    fn release(&self) -> u8;

    fn tables(&self) -> &'static [Table];

    /// Reads are linearizable. Panics if the release lacks the index or the record type.
    fn call(&self, call: Call) -> BoxFuture<'_, Result<Reply>>;

    fn live(&self, by: &By) -> BoxFuture<'_, Result<LiveUsers>>;

    /// Returns a status that includes all earlier writes.
    fn current_status(&self) -> BoxFuture<'_, Result<Status>>;

    fn stop(&self) -> BoxFuture<'_, Result<()>>;
}
