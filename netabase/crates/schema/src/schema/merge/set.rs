//! A set that all nodes can change at the same time.

mod joined;
mod undoable;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, btree_set};
use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use self::joined::JoinedSet;
use super::{Difference, Merge};

/// A set that all nodes can change at the same time, in a record with `consistency = "eventual"`.
///
/// If one node inserts an element while another one removes it, the element stays.
///
/// ```
/// use netabase::Set;
/// use netabase::prelude::*;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// #[netabase(consistency = "eventual")]
/// struct Post {
///     #[netabase(key)]
///     id: u64,
///     #[netabase(merge)]
///     tags: Set<String>,
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let db = Netabase::<Post>::start().data_dir(directory.path()).await?;
/// db.insert_record(Post { id: 7, tags: Set::default() }).await?;
/// db.update_record::<Post>(7, |post| {
///     post.tags.insert("rust".into());
/// })
/// .await?;
/// let post = db.get_record::<Post>(7).await?.expect("it was stored above");
/// assert!(post.tags.contains("rust"));
/// # db.shutdown().await
/// # }
/// ```
///
/// An update stores the insertions and removals, not the elements. It fails if it assigns a set that lacks a stored element: use
/// [`set`](Set::set), [`retain`](Set::retain) or [`clear`](Set::clear) instead.
///
/// In JSON and other text formats, a set is a list of its elements.
#[derive(Clone)]
pub struct Set<T> {
    elements: BTreeSet<T>,
    /// The elements that were inserted (`true`) or removed since the record was read.
    changes: BTreeMap<T, bool>,
}

impl<T: Ord> Set<T> {
    /// Returns whether the set has this element.
    pub fn contains<Q: Ord + ?Sized>(&self, element: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.elements.contains(element)
    }

    /// Removes an element. Returns whether the set had it.
    ///
    /// An insertion that reaches this node after the write is not affected.
    pub fn remove<Q: Ord + ?Sized>(&mut self, element: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        let Some(element) = self.elements.take(element) else { return false };
        self.changes.insert(element, false);
        true
    }
}

impl<T: Ord + Clone> Set<T> {
    /// Inserts an element. Returns whether it is new.
    ///
    /// An element that the set already has is inserted again: it then stays if another node removes it at the same time.
    pub fn insert(&mut self, element: T) -> bool {
        self.changes.insert(element.clone(), true);
        self.elements.insert(element)
    }

    /// [Removes](Self::remove) the elements for which `keep` returns `false`.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        let removed: Vec<T> = self.iter().filter(|element| !keep(element)).cloned().collect();
        for element in &removed {
            self.remove(element);
        }
    }

    /// [Removes](Self::remove) all elements that were read. Those that others insert at the same time stay.
    pub fn clear(&mut self) {
        self.retain(|_| false);
    }

    /// Replaces the elements. Only the difference is stored, so concurrent changes to other elements remain.
    pub fn set(&mut self, elements: impl IntoIterator<Item = T>) {
        let elements: BTreeSet<T> = elements.into_iter().collect();
        self.retain(|element| elements.contains(element));
        for element in elements {
            if !self.contains(&element) {
                self.insert(element);
            }
        }
    }
}

impl<T> Set<T> {
    fn unchanged(elements: BTreeSet<T>) -> Self {
        Set { elements, changes: BTreeMap::new() }
    }

    /// Returns the elements in ascending order.
    pub fn iter(&self) -> btree_set::Iter<'_, T> {
        self.elements.iter()
    }

    /// Returns the number of elements.
    #[must_use]
    pub fn len(&self) -> usize {
        self.elements.len()
    }

    /// Returns whether the set has no elements.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }
}

/// Inserts the elements into an empty set.
impl<T: Ord + Clone> FromIterator<T> for Set<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        let mut set = Set::default();
        for element in elements {
            set.insert(element);
        }
        set
    }
}

impl<'s, T> IntoIterator for &'s Set<T> {
    type Item = &'s T;
    type IntoIter = btree_set::Iter<'s, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T: Ord + Clone + Serialize + DeserializeOwned + Send + Sync + 'static> Merge for Set<T> {
    type Joined = JoinedSet<T>;

    fn __is_changed(&self) -> bool {
        !self.changes.is_empty()
    }

    fn __forget_changes(&mut self) {
        self.changes.clear();
    }

    fn __follows_from(&self, stored: &Self) -> bool {
        self.elements.symmetric_difference(&stored.elements).all(|element| self.changes.contains_key(element))
    }

    fn __as_new(&self) -> Self {
        self.iter().cloned().collect()
    }

    fn __add_difference(&mut self, before: &Self, after: &Self) -> Difference {
        for removed in before.elements.difference(&after.elements) {
            self.remove(removed);
        }
        for inserted in after.elements.difference(&before.elements) {
            self.insert(inserted.clone());
        }
        if before == after { Difference::None } else { Difference::Known }
    }
}

impl<T> Default for Set<T> {
    fn default() -> Self {
        Set::unchanged(BTreeSet::new())
    }
}

/// Compares the elements.
impl<T: PartialEq> PartialEq for Set<T> {
    fn eq(&self, other: &Self) -> bool {
        self.elements == other.elements
    }
}

impl<T: Eq> Eq for Set<T> {}

impl<T: fmt::Debug> fmt::Debug for Set<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.elements.fmt(f)
    }
}

/// A set in a binary format, such as that of stored records.
#[derive(Serialize, Deserialize)]
#[serde(rename = "netabase::Set")]
struct Binary<E, C> {
    elements: E,
    changes: C,
}

impl<T: Serialize> Serialize for Set<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Set { elements, changes } = self;
        if serializer.is_human_readable() {
            elements.serialize(serializer)
        } else {
            Binary { elements, changes }.serialize(serializer)
        }
    }
}

impl<'de, T: Ord + Deserialize<'de>> Deserialize<'de> for Set<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return BTreeSet::deserialize(deserializer).map(Set::unchanged);
        }
        let Binary { elements, changes } = Binary::deserialize(deserializer)?;
        Ok(Set { elements, changes })
    }
}
