//! Gives an edited value the parts back that a hand-written conversion has lost, and that the edit did not touch.
//!
//! ```text
//! stored                  [{ cents: 1050, count: 1 }]
//! read, after `into`      [{ cents: 1000, count: 1 }]
//! edited                  [{ cents: 1000, count: 2 }]
//! the result is           [{ cents: 1050, count: 2 }]
//! ```
//! All values have the same version.

mod lists;
mod moves;

use std::collections::{BTreeMap, BTreeSet};

use self::moves::Moves;
use super::made_up::has_keys_by_place;
use super::probe::{Probe, inside};
use super::real_ids::RealIds;
use super::replaced::LastingIds;
use super::{Outline, Path};

/// From this length on, a run of bytes is one value, such as a hash.
const BINARY_BYTES_MIN: usize = 16;

/// An edited record with the lost parts.
pub(super) struct Unedited {
    pub(super) with_all: Outline,
    /// Without those of the edited elements.
    pub(super) with_whole_elements: Outline,
    /// A field in which the edit leaves no certain place for a lost part.
    pub(super) conflict: Option<Path>,
}

impl Outline {
    /// `written` is this edited record in the version of its writer.
    pub(super) fn with_unedited(
        &self,
        written: &Outline,
        read: &Outline,
        stored: &Outline,
        probe: Probe<'_>,
    ) -> Unedited {
        let lasting_ids = &LastingIds::of(self, read);
        let real_ids = &RealIds::of(written);
        let moves = Moves::of([self, read, stored], real_ids);
        let [(with_all, conflict), (with_whole_elements, _)] = [true, false].map(|enters_elements| {
            let mut merged = self.clone();
            let mut edit = Edit {
                lasting_ids,
                real_ids,
                enters_elements,
                path: Path::new(),
                moved: moves.sources.clone(),
                conflict: moves.conflict.clone(),
            };
            edit.keep_unedited(&mut merged, read, stored, probe);
            edit.keep_in_moved(&mut merged);
            (merged, edit.conflict)
        });
        Unedited { with_all, with_whole_elements, conflict }
    }
}

struct Edit<'e> {
    lasting_ids: &'e LastingIds,
    real_ids: &'e RealIds<'e>,
    /// Whether an edited element gets parts back, too. That can distort the edit if `into` combines two of its fields.
    enters_elements: bool,
    path: Path,
    /// The [`Moves::sources`]. These structs get nothing back in their places.
    moved: BTreeMap<&'e Outline, (&'e Outline, &'e Outline)>,
    conflict: Option<Path>,
}

impl Edit<'_> {
    fn keep_unedited(&mut self, ours: &mut Outline, read: &Outline, stored: &Outline, probe: Probe<'_>) {
        if ours == read {
            return ours.clone_from(stored);
        }
        if self.moved.contains_key(ours) {
            return;
        }
        if read == stored || is_binary(ours) && ours.parts().len() == stored.parts().len() {
            return;
        }

        let at = |position| inside(probe, || stored.clone(), position);
        match (ours, read, stored) {
            (Outline::Option(Some(ours)), Outline::Option(Some(read)), Outline::Option(Some(stored)))
            | (Outline::Newtype(ours), Outline::Newtype(read), Outline::Newtype(stored)) => {
                self.keep_unedited(ours, read, stored, &at(0));
            }
            // The writer has cleared a collection that it saw in part, or has filled a field that only seemed empty.
            (Outline::Option(_), ..) if members(stored) > members(read) => self.note_conflict(),
            (Outline::Tuple(ours), Outline::Tuple(read), Outline::Tuple(stored)) => {
                for (position, (ours, (read, stored))) in ours.iter_mut().zip(read.iter().zip(stored)).enumerate() {
                    if !self.is_replaced(ours, read) {
                        self.keep_unedited(ours, read, stored, &at(position));
                    }
                }
            }
            (Outline::Struct(_, ours), Outline::Struct(_, read), Outline::Struct(_, stored)) => {
                let fields = ours.iter_mut().zip(read.iter().zip(stored));
                for (position, ((name, ours), ((_, read), (_, stored)))) in fields.enumerate() {
                    self.path.push(name);
                    self.keep_in_part(ours, read.as_ref(), stored.as_ref(), &at(position));
                    self.path.pop();
                }
            }
            (Outline::Variant(ours), Outline::Variant(read), Outline::Variant(stored))
                if ours.name == read.name && ours.name == stored.name =>
            {
                self.keep_in_part(&mut ours.fields, read.fields.as_ref(), stored.fields.as_ref(), &at(0));
            }
            // `into` has shown another variant in the place of the stored one.
            (Outline::Variant(ours), Outline::Variant(read), _) if ours.name == read.name => self.note_conflict(),
            (Outline::Seq(ours), Outline::Seq(read), Outline::Seq(stored)) => {
                self.keep_in_list(ours, read, stored, probe)
            }
            (Outline::Map(ours), Outline::Map(read), Outline::Map(stored)) => {
                self.keep_in_map(ours, read, stored, probe)
            }
            _ => {}
        }
    }

    fn keep_in_moved(&mut self, ours: &mut Outline) {
        ours.for_each_struct(&mut |part| {
            if let Some((edited, (read, stored))) = self.moved.remove_entry(part) {
                self.keep_in_element(part, read, stored, &|_| None);
                self.moved.insert(edited, (read, stored));
            }
        });
    }

    /// For a part that may be absent.
    fn keep_in_part(
        &mut self,
        ours: &mut Option<Outline>,
        read: Option<&Outline>,
        stored: Option<&Outline>,
        probe: Probe<'_>,
    ) {
        if ours.as_ref() == read {
            *ours = stored.cloned();
        } else if let (Some(ours), Some(read), Some(stored)) = (ours, read, stored) {
            if !self.is_replaced(ours, read) {
                self.keep_unedited(ours, read, stored, probe);
            }
        } else if stored.map_or(0, members) > read.map_or(0, members) {
            self.note_conflict();
        }
    }

    fn keep_in_map(
        &mut self,
        ours: &mut Vec<(Outline, Outline)>,
        read: &[(Outline, Outline)],
        stored: &[(Outline, Outline)],
        probe: Probe<'_>,
    ) {
        let read = BTreeMap::from_iter(read.iter().map(|(key, value)| (key, value)));
        let places = BTreeMap::from_iter(ours.iter().map(|(key, _)| key.clone()).zip(0_usize..));
        let changed = ours.iter().filter(|(key, value)| read.get(key) != Some(&value));
        let arrived = BTreeSet::from_iter(changed.map(|(_, value)| value));
        let has_left = |key, value| places.get(key).map(|place| &ours[*place].1) != Some(value);
        let moved = read.iter().filter(|(key, value)| has_left(**key, **value) && arrived.contains(**value));
        let moved = BTreeSet::from_iter(moved.map(|(key, _)| *key));
        if !moved.is_empty() && has_keys_by_place(probe, stored) {
            self.note_conflict();
        }

        for entry @ (key, stored) in stored {
            match (places.get(key), read.get(key)) {
                (Some(&place), Some(read)) if self.is_replaced(&ours[place].1, read) => {}
                (Some(&place), Some(read)) => {
                    let probe = inside(probe, || Outline::Map(vec![entry.clone()]), 1);
                    self.keep_in_element(&mut ours[place].1, read, stored, &probe);
                }
                (Some(&place), None) if members(stored) > 0 && ours[place].1 != *stored => self.note_conflict(),
                // The writer may have renamed the key.
                (None, Some(read)) if moved.contains(key) && read.lacks_elements_of(stored).is_some() => {
                    self.note_conflict()
                }
                (None, None) => ours.push(entry.clone()),
                _ => {}
            }
        }
    }

    fn is_replaced(&self, ours: &Outline, read: &Outline) -> bool {
        self.lasting_ids.is_another(ours, read) && self.real_ids.include(ours)
    }

    fn note_conflict(&mut self) {
        self.conflict.get_or_insert_with(|| self.path.clone());
    }

    fn keep_in_element(&mut self, ours: &mut Outline, read: &Outline, stored: &Outline, probe: Probe<'_>) {
        if self.enters_elements || ours == read {
            self.keep_unedited(ours, read, stored, probe);
        }
    }
}

/// Returns the number of elements or fields.
fn members(value: &Outline) -> usize {
    match value {
        Outline::Option(Some(inner)) | Outline::Newtype(inner) => members(inner),
        Outline::Seq(elements) if !is_binary(value) => elements.len(),
        Outline::Map(entries) => entries.len(),
        Outline::Struct(_, fields) => fields.len(),
        _ => 0,
    }
}

fn is_binary(value: &Outline) -> bool {
    let (Outline::Seq(elements) | Outline::Tuple(elements)) = value else { return false };
    elements.len() >= BINARY_BYTES_MIN && elements.iter().all(|element| matches!(element, Outline::U8(_)))
}
