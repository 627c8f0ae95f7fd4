//! Tells a struct that has replaced another one from one whose id was only corrected.

use std::collections::{BTreeMap, BTreeSet};

use super::Outline;
use super::origins::{differences, first_text, id};
use super::sight::{Owner, owner_of};

/// The ids that a record has as often after an edit as before, with the types of their structs. Several drafts may share one.
pub(super) struct LastingIds(BTreeSet<(Owner, Outline)>);

impl LastingIds {
    pub(super) fn of(now: &Outline, earlier: &Outline) -> LastingIds {
        let mut growth = BTreeMap::<_, isize>::new();
        for (record, step) in [(now, 1), (earlier, -1)] {
            for id in record.inner_structs().into_iter().filter_map(type_and_id) {
                *growth.entry(id).or_default() += step;
            }
        }
        LastingIds(growth.into_iter().filter(|(_, growth)| *growth == 0).map(|(id, _)| id).collect())
    }

    /// An id counts as corrected if all else is equal, also a text, and if neither struct has moved.
    pub(super) fn is_another(&self, now: &Outline, earlier: &Outline) -> bool {
        let has_other_id = id(now).zip(id(earlier)).is_some_and(|(now, earlier)| now != earlier);
        let has_text = || first_text(now).is_some_and(|text| *text != Outline::Text(String::new()));
        has_other_id && (differences(now, earlier) > 1 || !has_text() || self.include(now) || self.include(earlier))
    }

    /// The struct may be wrapped in an option or a variant.
    fn include(&self, wrapped: &Outline) -> bool {
        let is_lasting = |part: &Outline| type_and_id(part).is_some_and(|it| self.0.contains(&it));
        wrapped.find(&|part| id(part) == id(wrapped) && is_lasting(part)).is_some()
    }
}

fn type_and_id(part: &Outline) -> Option<(Owner, Outline)> {
    Some((owner_of(part)?, id(part)?.clone()))
}
