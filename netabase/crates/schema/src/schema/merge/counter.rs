//! A number to which all nodes can add at the same time.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Difference, Joined, Merge, OwnWrite};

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
/// db.insert_record(Post { id: 7, text: "Hello".into(), likes: Counter::default() }).await?;
/// db.update_record::<Post>(7, |post| post.likes.add(1)).await?;
/// assert_eq!(db.get_record::<Post>(7).await?.map(|post| post.likes.value()), Some(1));
/// # db.shutdown().await
/// # }
/// ```
///
/// An update stores what was added, not the value. It fails if it assigns another counter: to reset one, call `likes.add(-likes.value())`.
/// To start with a value, use `Counter::from(5)`.
///
/// In JSON and other text formats, a counter is its value.
#[derive(Clone, Default)]
pub struct Counter {
    value: i64,
    /// The part of the value that was added since the record was read.
    added: i64,
}

impl Counter {
    fn new(value: i64, added: i64) -> Self {
        Counter { value, added }
    }

    /// Returns the sum of what all nodes have added, as far as this node has received it.
    #[must_use]
    pub fn value(&self) -> i64 {
        self.value
    }

    /// Adds an amount, which may be negative. The value stays within the range of an `i64`.
    pub fn add(&mut self, amount: i64) {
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

    fn __follows_from(&self, stored: &Self) -> bool {
        stored.value.saturating_add(self.added) == self.value
    }

    fn __as_new(&self) -> Self {
        Counter::from(self.value)
    }

    fn __add_difference(&mut self, before: &Self, after: &Self) -> Difference {
        self.add(after.value.saturating_sub(before.value));
        if before == after { Difference::None } else { Difference::Known }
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
    /// What the write has added.
    type Inverse = i64;

    fn receive(&mut self, writer: u64, added: i64) {
        self.sum += i128::from(added) - i128::from(self.contributions.insert(writer, added).unwrap_or(0));
    }

    fn contribute(&mut self, written: &Counter, write: OwnWrite) -> i64 {
        self.contributions.get(&write.writer).unwrap_or(&0).saturating_add(written.added)
    }

    fn contribute_undoably(&mut self, written: &Counter, write: OwnWrite) -> (i64, i64) {
        (self.contribute(written, write), written.added)
    }

    fn withdraw(&mut self, added: i64, write: OwnWrite) -> i64 {
        self.contribute(&Counter::from(added.saturating_neg()), write)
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
        let Counter { value, added } = *self;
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
            return Ok(Counter::new(i64::deserialize(deserializer)?, 0));
        }
        let Binary { value, added } = Binary::deserialize(deserializer)?;
        Ok(Counter::new(value, added))
    }
}
