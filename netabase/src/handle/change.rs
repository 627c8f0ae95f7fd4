//! The changes that a watch returns, and the cursor with which a watch resumes.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::event::{Event, Start};
use crate::network::ClusterId;
use crate::schema::{IndexId, Plan};
use crate::schema::{Key, LogEntry, Record, RecordOf, Schema};
use crate::storage::ChangePosition;

/// A write that a watch reports. It has only records that the query of the watch selects.
///
/// Later versions may add fields, so match with `..`.
///
/// ```
/// # use netabase::prelude::*;
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64, balance: i64 }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
/// let mut changes = db.watch(Account::all()).await?;
/// db.put_record(Account { id: 7, balance: 10 }).await?;
/// db.remove_record::<Account>(7).await?;
/// for _ in 0..2 {
///     match changes.next().await.expect("the node runs")? {
///         Change::Put { record, previous: None, .. } => println!("new: {record:?}"),
///         Change::Put { record, previous: Some(previous), .. } => println!("{previous:?} became {record:?}"),
///         Change::Remove { previous, .. } => println!("removed: {previous:?}"),
///     }
/// }
/// # db.shutdown().await
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(bound = "R: Serialize, R::Key: Serialize")]
pub enum Change<R: Record> {
    /// A record was stored, and the query selects it.
    #[non_exhaustive]
    Put {
        /// The round in which the write was decided. `None` for a record type without consensus.
        round: Option<u64>,
        /// The stored record.
        record: R,
        /// The record that was replaced; `None` if there was none, or if the query did not select it. It may have expired without
        /// having been removed yet.
        previous: Option<R>,
        #[doc(hidden)]
        cursor: Cursor,
    },
    /// A record is no longer among the watched ones: it was removed, has expired, or has left the selection.
    #[non_exhaustive]
    Remove {
        /// The round in which the write was decided. `None` for a record type without consensus.
        round: Option<u64>,
        /// The key of the record.
        key: R::Key,
        /// The record before the change.
        previous: Option<R>,
        /// Whether the record still exists. It was changed so that the query no longer selects it, or so that the rules hide it.
        has_left: bool,
        #[doc(hidden)]
        cursor: Cursor,
    },
}

impl<R: Record> Change<R> {
    /// Returns the position of this change. Store it, and pass it to [`Watch::after`](crate::Watch::after) to continue
    /// after this change, on any node of the cluster.
    ///
    /// After one of the records with which a watch starts under [`with_current`](crate::Watch::with_current), the same query
    /// continues with the remaining ones.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        match self {
            Change::Put { cursor, .. } | Change::Remove { cursor, .. } => *cursor,
        }
    }

    /// Returns the key of the record.
    #[must_use]
    pub fn key(&self) -> R::Key {
        match self {
            Change::Put { record, .. } => record.key(),
            Change::Remove { key, .. } => key.clone(),
        }
    }

    pub(super) fn of(event: &Event, cursor: Cursor) -> Result<Self> {
        let round = (!R::__VTABLE.eventual).then_some(event.round);
        let change = &event.change;
        let previous = change.before.as_ref().map(|(_, value)| R::__decode(value)).transpose()?;
        match &change.after {
            Some(value) => Ok(Change::Put { round, record: R::__decode(value)?, previous, cursor }),
            None => {
                let key = R::Key::decode(&mut &change.key[..]);
                let key = key.map_err(|error| Error::Codec { record: R::NAME.into(), reason: error.to_string() })?;
                Ok(Change::Remove { round, key, previous, has_left: event.has_left, cursor })
            }
        }
    }
}

impl<S: Schema + From<R>, R: RecordOf<S>> From<Change<R>> for LogEntry<S> {
    fn from(change: Change<R>) -> Self {
        match change {
            Change::Put { record, .. } => LogEntry::Put(record.into()),
            Change::Remove { key, .. } => LogEntry::Remove(S::__key(R::__POSITION, &key)),
        }
    }
}

/// The position of a change in a cluster, which is the same on every node. Cursors are ordered like the changes. Those of
/// the current records of a watch come before its changes, and have no order among each other.
///
/// Store it with serde, or as text:
///
/// ```
/// use netabase::Cursor;
/// let text = "6e0c1f2a9b3d4e5f60718293a4b5c6d7:1042:3"; // the cluster, the round, and the position in the round
/// let cursor: Cursor = text.parse()?;
/// assert_eq!((cursor.round(), cursor.to_string().as_str()), (1042, text));
/// # Ok::<(), netabase::Error>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Cursor {
    cluster: [u8; 16],
    round: u64,
    /// The number of a change in its round, `u32::MAX` after all of them, or the mark of a current record.
    position: u32,
}

/// The marks of current records. No round has that many changes.
const MARKS: Range<u32> = 1 << 31..u32::MAX;

/// The order of the current records of a watch. In another one, other records follow a cursor.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CurrentOrder {
    index: Option<IndexId>,
    is_reversed: bool,
}

impl CurrentOrder {
    pub(super) fn of(plan: &Plan) -> Self {
        CurrentOrder { index: plan.order.or(plan.index), is_reversed: plan.reverse }
    }
}

/// Returns a hash of a key in an order. Programs copy cursors and store them in their records, so the key itself cannot be in one.
///
/// Among a million records, one in 2,000 cursors also fits an earlier record. A watch then repeats the records between the two.
fn mark_of(order: CurrentOrder, key: &[u8]) -> u32 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&[u8::from(order.is_reversed), u8::from(order.index.is_some())]);
    hasher.update(&order.index.map_or(0, |index| index.0).to_be_bytes());
    let [a, b, c, d, ..] = *hasher.update(key).finalize().as_bytes();
    MARKS.start + u32::from_be_bytes([a, b, c, d]) % (MARKS.end - MARKS.start)
}

impl Cursor {
    pub(super) fn new(cluster: ClusterId, place: ChangePosition) -> Self {
        Cursor { cluster: cluster.0, round: place.round, position: place.position }
    }

    /// Returns the cursor after this event.
    pub(super) fn of(cluster: ClusterId, order: CurrentOrder, event: &Event) -> Self {
        match event.change_position() {
            Some(place) => Cursor::new(cluster, place),
            None => {
                Cursor { cluster: cluster.0, round: event.place.round, position: mark_of(order, &event.change.key) }
            }
        }
    }

    /// Returns whether current records may follow this cursor.
    pub(super) fn is_among_current(self) -> bool {
        MARKS.contains(&self.position)
    }

    /// Returns whether this is the cursor of the current record with this key.
    pub(super) fn is_of_record(self, order: CurrentOrder, key: &[u8]) -> bool {
        self.position == mark_of(order, key)
    }

    /// Returns the start of a watch that continues here. Among the current records, it must skip those that were read.
    pub(super) fn start(self) -> Start {
        if self.is_among_current() {
            Start::Rest { base: self.round, last: None }
        } else {
            Start::At(self.position().next())
        }
    }

    /// Returns the id of the cluster, or of the copy of eventually consistent records, whose changes the cursor counts.
    pub(super) fn log(self) -> ClusterId {
        ClusterId(self.cluster)
    }

    pub(super) fn position(self) -> ChangePosition {
        if self.is_among_current() {
            return ChangePosition::of_current(self.round);
        }
        ChangePosition { round: self.round, position: self.position }
    }

    /// Returns the round of the change.
    #[must_use]
    pub fn round(&self) -> u64 {
        self.round
    }
}

/// Fails if a cursor belongs to another log than the one that is watched. A restored or recovered cluster uses the same
/// rounds for other changes.
pub(super) fn check_log(of_cursor: ClusterId, watched: ClusterId) -> Result<()> {
    if of_cursor == watched {
        return Ok(());
    }
    Err(Error::InvalidCall {
        call: "after",
        reason: format!(
            "the cursor belongs to cluster {of_cursor}, but this is {watched}: start with the current records \
             (`with_current()`)"
        ),
    })
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", ClusterId(self.cluster), self.round, self.position)
    }
}

impl FromStr for Cursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parsed = || {
            let mut parts = text.split(':');
            let cluster = ClusterId::parse(parts.next()?)?.0;
            let (round, position) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
            parts.next().is_none().then_some(Cursor { cluster, round, position })
        };
        parsed().ok_or_else(|| Error::InvalidCall {
            call: "after",
            reason: format!(
                "`{text}` is not a cursor: expected the id of a cluster, a round and a position, like `6e0c…:1042:3`"
            ),
        })
    }
}
