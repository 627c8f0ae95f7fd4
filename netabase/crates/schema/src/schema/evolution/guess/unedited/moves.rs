//! Finds the stored form of each struct that a writer has moved, across a hand-written conversion.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ptr;

use crate::schema::evolution::guess::counterparts::Counterparts;
use crate::schema::evolution::guess::origins::{first_text, id, is_id};
use crate::schema::evolution::guess::real_ids::RealIds;
use crate::schema::evolution::guess::sight::Sight;
use crate::schema::outline::{Outline, Path};

#[derive(Default)]
pub(super) struct Moves<'o> {
    /// For each edited struct, the one that was read and the stored one. A new one is its own source.
    pub(super) sources: BTreeMap<&'o Outline, (&'o Outline, &'o Outline)>,
    /// The field of a moved struct whose lost parts cannot be assigned to it.
    pub(super) conflict: Option<Path>,
}

impl<'o> Moves<'o> {
    pub(super) fn of([edited, read, stored]: [&'o Outline; 3], real_ids: &RealIds<'_>) -> Moves<'o> {
        let sight = Sight { lacks: &|_, field| is_id(field) && real_ids.is_empty() };
        let in_read = Counterparts::between(edited, read, sight);
        let in_stored = LazyCell::new(|| Counterparts::between(read, stored, sight));
        let mut origins = BTreeMap::<_, BTreeSet<_>>::new();
        for part in edited.inner_structs() {
            origins.entry(part).or_default().insert(in_read.earlier(part).map(ptr::from_ref));
        }

        let mut moves = Moves::default();
        for part in edited.inner_structs().into_iter().filter(|part| in_read.has_moved(part)) {
            let has_one_origin = origins[part].len() == 1;
            let has_real_text = first_text(part).is_some_and(|text| real_ids.include_text(text));
            let Some(read) = in_read.earlier(part) else {
                moves.sources.extend((has_one_origin && has_real_text).then_some((part, (part, part))));
                continue;
            };

            // `From` may have made up an id, a key or a text from the place.
            let has_same_text = has_real_text && first_text(part) == first_text(read);
            if !real_ids.include(part) && !has_same_text && sight.seen(part) != sight.seen(read) {
                continue;
            }

            let is_certain = has_one_origin && (id(part).is_none() || real_ids.include(part));
            match in_stored.earlier(read).filter(|_| in_stored.is_settled(read) || !has_real_text) {
                Some(stored) if is_certain => moves.sources.extend([(part, (read, stored))]),
                Some(stored) if sight.seen(stored) == sight.seen(read) => {}
                _ => moves.conflict = moves.conflict.or_else(|| edited.find(&|other| ptr::eq(other, part))),
            }
        }
        moves
    }
}
