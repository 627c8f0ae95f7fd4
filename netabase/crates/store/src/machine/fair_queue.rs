//! The order in which a full table drops its items: the oldest first, unless a user holds more than a share.
//!
//! Say the share is 4,096 of 65,536 items, and a user adds a million. That displaces 4,096 items of others, and then only those of this user.

use std::collections::{BTreeMap, BTreeSet};

use crate::command::UserTag;

/// Each item has a place `P` of its own. The lowest place is the oldest.
#[derive(Debug, PartialEq)]
pub(super) struct FairQueue<P, T> {
    items: BTreeMap<P, (T, Option<UserTag>)>,
    of_user: BTreeMap<UserTag, BTreeSet<P>>,
    by_count: BTreeSet<(usize, UserTag)>,
}

impl<P, T> Default for FairQueue<P, T> {
    fn default() -> Self {
        FairQueue { items: BTreeMap::new(), of_user: BTreeMap::new(), by_count: BTreeSet::new() }
    }
}

impl<P: Copy + Ord, T: Copy> FairQueue<P, T> {
    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns whether the place was free.
    pub(super) fn insert(&mut self, place: P, item: T, user: Option<UserTag>) -> bool {
        self.change_places(user, |places| places.insert(place));
        self.items.insert(place, (item, user)).is_none()
    }

    pub(super) fn remove(&mut self, place: P) {
        let user = self.items.remove(&place).and_then(|(_, user)| user);
        self.change_places(user, |places| places.remove(&place));
    }

    pub(super) fn pop(&mut self, share: usize) -> Option<T> {
        let place = match self.by_count.last().filter(|(count, _)| *count > share) {
            Some((_, user)) => *self.of_user.get(user)?.first()?,
            None => *self.items.keys().next()?,
        };
        let (item, _) = *self.items.get(&place)?;
        self.remove(place);
        Some(item)
    }

    fn change_places(&mut self, user: Option<UserTag>, change: impl FnOnce(&mut BTreeSet<P>) -> bool) {
        let Some(user) = user else { return };
        let places = self.of_user.entry(user).or_default();
        self.by_count.remove(&(places.len(), user));

        change(places);
        if places.is_empty() {
            self.of_user.remove(&user);
        } else {
            self.by_count.insert((places.len(), user));
        }
    }
}
