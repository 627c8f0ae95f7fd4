//! Takes parts of one outline into another one of the same type.

use super::Outline;
use super::counterparts::Counterparts;
use super::sight::{Sight, named_fields, named_fields_mut, owner_of};
use crate::schema::shape::Added;

impl Outline {
    /// Returns the number of fields of a record.
    pub(super) fn top_level_parts(&self) -> usize {
        match self {
            Outline::Struct(_, fields) => fields.len(),
            Outline::Tuple(elements) => elements.len(),
            Outline::Map(entries) => entries.len(),
            _ => 0,
        }
    }

    /// Returns this record with one field of the other one. `None` if that changes nothing.
    pub(super) fn with_part_of(&self, other: &Outline, position: usize) -> Option<Outline> {
        fn replaced<T: Clone + PartialEq>(ours: &[T], position: usize, part: &T) -> Option<Vec<T>> {
            (ours.get(position) != Some(part)).then(|| {
                let after = ours.iter().skip(position + 1);
                ours.iter().take(position).chain([part]).chain(after).cloned().collect()
            })
        }

        match (self, other) {
            (Outline::Struct(name, ours), Outline::Struct(_, theirs)) => {
                Some(Outline::Struct(name, replaced(ours, position, theirs.get(position)?)?))
            }
            (Outline::Tuple(ours), Outline::Tuple(theirs)) => {
                Some(Outline::Tuple(replaced(ours, position, theirs.get(position)?)?))
            }
            // With `flatten`, a record is a map.
            (Outline::Map(ours), Outline::Map(theirs)) => {
                let entry = theirs.get(position)?;
                let position = ours.iter().position(|(key, _)| *key == entry.0).unwrap_or(ours.len());
                Some(Outline::Map(replaced(ours, position, entry)?))
            }
            _ => None,
        }
    }

    /// Takes these nested fields from the other value, wherever both have the struct that contains them.
    pub(super) fn keep_fields(&mut self, other: &Outline, kept: &[Added]) {
        if kept.is_empty() {
            return;
        }

        let lacks = |owner, field: &str| kept.iter().any(|member| member.is(owner, field));
        let counterparts = Counterparts::between(self, other, Sight { lacks: &lacks });
        self.for_each_struct(&mut |part| {
            let theirs = counterparts.earlier(part).and_then(named_fields).unwrap_or_default();
            let Some((owner, ours)) = owner_of(part).zip(named_fields_mut(part)) else { return };
            for (ours, theirs) in ours.iter_mut().zip(theirs).filter(|((name, _), _)| lacks(owner, name)) {
                ours.clone_from(theirs);
            }
        });
    }
}
