//! A number to which all nodes can add at the same time.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::provenance::{Origin, Provenance};
use super::{Joined, Merge, OwnWrite};

/// A number to which all nodes can add at the same time, in a record with `consistency = "eventual"`.
///
/// ```
/// use netabase::Counter;
/// use netabase::prelude::*;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// #[netabase(consistency = "eventual")]
/// struct Post {
///     #[netabase(key)]
///     id: u64,
///     text: String,
///     #[netabase(merge)]
///     likes: Counter,
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let db = Netabase::<Post>::start().data_dir(directory.path()).await?;
/// db.put_record(Post { id: 7, text: "Hello".into(), likes: Counter::default() }).await?;
/// db.update_record::<Post>(7, |post| post.likes.add(1)).await?;
/// assert_eq!(db.get_record::<Post>(7).await?.map(|post| post.likes.value()), Some(1));
/// # db.shutdown().await
/// # }
/// ```
///
/// A write stores what was added since the record was read, not the value. So a put with `Counter::default()` adds
/// nothing and resets nothing. If you store clones of a changed record, each addition counts once.
/// An update fails if it assigns a new counter to one that is not zero. To reset it, call `likes.add(-likes.value())`.
/// A write to a key without a record stores the whole value.
///
/// In JSON and other text formats, a counter is its value. A counter that is read from there adds nothing to a stored one, so
/// that a record can be sent to a browser and back. If the values differ, the write logs a warning.
/// To start with a value, use `Counter::from(5)`.
#[derive(Clone, Default)]
pub struct Counter {
    value: i64,
    /// The part of the value that was added since the record was read.
    added: i64,
    provenance: Provenance,
}

impl Counter {
    fn new(value: i64, added: i64) -> Self {
        Counter { value, added, provenance: Provenance::default() }
    }

    /// Returns the sum of what all nodes have added, as far as this node has received it.
    #[must_use]
    pub fn value(&self) -> i64 {
        self.value
    }

    /// Adds an amount, which may be negative. The value stays within the range of an `i64`.
    pub fn add(&mut self, amount: i64) {
        self.provenance.note_edit();
        self.value = self.value.saturating_add(amount);
        self.added = self.added.saturating_add(amount);
    }
}

#[cfg(feature = "json")]
impl Counter {
    /// Returns a counter that was read with one value, and then changed to another one.
    pub(in crate::schema) fn changed(before: i64, value: i64) -> Self {
        Counter::new(value, value.saturating_sub(before))
    }
}

impl Merge for Counter {
    type Joined = JoinedCounter;

    fn __is_changed(&self) -> bool {
        self.added != 0
    }

    fn __forget_changes(&mut self) {
        self.added = 0;
    }

    fn __provenance(&mut self) -> &mut Provenance {
        &mut self.provenance
    }

    fn __read_part(&self) -> Self {
        Counter::new(self.value.saturating_sub(self.added), 0)
    }

    fn __change_to(&mut self, shown: &Self) {
        self.add(shown.value.saturating_sub(self.value));
    }
}

#[doc(hidden)]
#[derive(Debug, Default)]
pub struct JoinedCounter {
    contributions: BTreeMap<u64, i64>,
    /// It cannot overflow, so the order of the contributions does not matter.
    sum: i128,
}

impl Joined<Counter> for JoinedCounter {
    /// The sum of what the writer has added.
    type Contribution = i64;
    /// The sum of all contributions.
    type Fold = i128;

    fn receive(&mut self, writer: u64, added: i64) {
        self.sum += i128::from(added) - i128::from(self.contributions.insert(writer, added).unwrap_or(0));
    }

    fn contribute(&mut self, written: &Counter, write: OwnWrite) -> i64 {
        self.contributions.get(&write.writer).unwrap_or(&0).saturating_add(written.added)
    }

    fn value(&mut self) -> Counter {
        let value = i64::try_from(self.sum).unwrap_or(if self.sum < 0 { i64::MIN } else { i64::MAX });
        Counter::new(value, 0)
    }

    fn fold(&mut self, _writers: &[u64]) -> i128 {
        self.sum
    }

    fn of_fold(sum: i128) -> Self {
        JoinedCounter { contributions: BTreeMap::new(), sum }
    }

    fn forget_fold(&mut self) {
        self.sum = self.contributions.values().map(|added| i128::from(*added)).sum();
    }
}

/// Returns a counter to which this amount was added.
impl From<i64> for Counter {
    fn from(amount: i64) -> Self {
        let mut counter = Counter::default();
        counter.add(amount);
        counter
    }
}

/// Compares the values.
impl PartialEq for Counter {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl Eq for Counter {}

impl fmt::Debug for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Counter").field(&self.value).finish()
    }
}

/// A counter in a binary format, such as that of stored records.
#[derive(Serialize, Deserialize)]
#[serde(rename = "netabase::Counter")]
struct Binary {
    value: i64,
    added: i64,
}

impl Serialize for Counter {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Counter { value, added, .. } = *self;
        if serializer.is_human_readable() {
            value.serialize(serializer)
        } else {
            Binary { value, added }.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Counter {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return Ok(Counter {
                value: i64::deserialize(deserializer)?,
                added: 0,
                provenance: Provenance::of(Origin::TextFormat),
            });
        }
        let Binary { value, added } = Binary::deserialize(deserializer)?;
        Ok(Counter::new(value, added))
    }
}
