//! Tells a struct that has replaced another one from one whose id was only corrected.

use std::collections::{BTreeMap, BTreeSet};

use super::Outline;
use super::origins::{differences, first_text, id};
use super::real_ids::widened;
use super::sight::{Owner, owner_of};

/// The ids that a record has had before an edit, and has at least as often after it, with the types of their structs.
pub(super) struct LastingIds(BTreeSet<(Owner, Outline)>);

impl LastingIds {
    pub(super) fn of(now: &Outline, earlier: &Outline) -> LastingIds {
        let [now, earlier] = [now, earlier].map(|record| {
            let mut counts = BTreeMap::<_, usize>::new();
            for id in record.inner_structs().into_iter().filter_map(type_and_id) {
                *counts.entry(id).or_default() += 1;
            }
            counts
        });
        LastingIds(earlier.into_iter().filter(|(id, count)| now.get(id) >= Some(count)).map(|(id, _)| id).collect())
    }

    /// An id counts as corrected if all else is equal, also a text, and if neither struct has moved.
    pub(super) fn is_another(&self, now: &Outline, earlier: &Outline) -> bool {
        let has_other_id = id(now).zip(id(earlier)).is_some_and(|(now, earlier)| now != earlier);
        has_other_id
            && (differences(now, earlier) > 1
                || first_text(now).is_none()
                || self.include(now)
                || self.include(earlier))
    }

    /// The struct may be wrapped in an option or a variant.
    fn include(&self, wrapped: &Outline) -> bool {
        let is_lasting = |part: &Outline| type_and_id(part).is_some_and(|it| self.0.contains(&it));
        wrapped.find(&|part| id(part) == id(wrapped) && is_lasting(part)).is_some()
    }
}

/// Returns `None` also for a draft, whose id is still 0 or empty.
pub(super) fn type_and_id(part: &Outline) -> Option<(Owner, Outline)> {
    let is_draft = |id: &Outline| widened(id) == Ok(0) || *id == Outline::Text(String::new());
    Some((owner_of(part)?, id(part).filter(|id| !is_draft(id))?.clone()))
}
