//! Gives an edited value the parts back that a hand-written conversion has lost, and that the edit did not touch.
//!
//! ```text
//! stored                  [{ cents: 1050, count: 1 }]
//! read, after `into`      [{ cents: 1000, count: 1 }]
//! edited                  [{ cents: 1000, count: 2 }]
//! the result is           [{ cents: 1050, count: 2 }]
//! ```
//! All values have the same version.

use std::collections::{BTreeMap, BTreeSet};

use super::made_up_ids::{give_free_ids, has_made_up_ids, origins_without_ids, set_id};
use super::origins::{id, origins};
use super::probe::{Probe, inside, shown_forms};
use super::{Outline, Path};

/// From this length on, a run of bytes is one value, such as a hash.
const BINARY_BYTES_MIN: usize = 16;

/// An edited record with the lost parts.
pub(in crate::schema) struct Unedited {
    pub(in crate::schema) with_all: Outline,
    /// Without those of the edited elements.
    pub(in crate::schema) with_whole_elements: Outline,
    /// A field in which the edit leaves no certain place for a lost part.
    pub(in crate::schema) conflict: Option<Path>,
}

impl Outline {
    /// `written` is this edited record in the version of its writer.
    pub(in crate::schema) fn with_unedited(
        &self,
        written: &Outline,
        read: &Outline,
        stored: &Outline,
        probe: Probe<'_>,
    ) -> Unedited {
        let [(with_all, conflict), (with_whole_elements, _)] = [true, false].map(|enters_elements| {
            let mut merged = self.clone();
            let mut edit = Edit { written, enters_elements, path: Path::new(), conflict: None };
            edit.keep_unedited(&mut merged, read, stored, probe);
            (merged, edit.conflict)
        });
        Unedited { with_all, with_whole_elements, conflict }
    }
}

struct Edit<'e> {
    written: &'e Outline,
    /// Whether an edited element gets parts back, too. That can distort the edit if `into` combines two of its fields.
    enters_elements: bool,
    path: Path,
    conflict: Option<Path>,
}

impl Edit<'_> {
    fn keep_unedited(&mut self, ours: &mut Outline, read: &Outline, stored: &Outline, probe: Probe<'_>) {
        if ours == read {
            return ours.clone_from(stored);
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
                    self.keep_unedited(ours, read, stored, &at(position));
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
            (Outline::Seq(ours), Outline::Seq(read), Outline::Seq(stored)) => {
                self.keep_in_list(ours, read, stored, probe)
            }
            (Outline::Map(ours), Outline::Map(read), Outline::Map(stored)) => {
                self.keep_in_map(ours, read, stored, probe)
            }
            _ => {}
        }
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
            self.keep_unedited(ours, read, stored, probe);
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
        for entry @ (key, stored) in stored {
            match (places.get(key), read.get(key)) {
                (Some(&place), Some(read)) => {
                    let probe = inside(probe, || Outline::Map(vec![entry.clone()]), 1);
                    self.keep_in_element(&mut ours[place].1, read, stored, &probe);
                }
                (Some(&place), None) if members(stored) > 0 && ours[place].1 != *stored => self.note_conflict(),
                (None, None) => ours.push(entry.clone()),
                _ => {}
            }
        }
    }

    fn keep_in_list(&mut self, ours: &mut Vec<Outline>, read: &[Outline], stored: &[Outline], probe: Probe<'_>) {
        let has_made_up_ids = has_made_up_ids(self.written, ours, read);
        let origins = if has_made_up_ids { origins_without_ids } else { origins };
        let (sources, hidden) = self.sources(read, stored, probe, origins);

        let origins = origins(ours, read);
        if has_made_up_ids {
            let kept = origins.iter().filter_map(|origin| sources[(*origin)?]).chain(hidden.iter().copied());
            give_free_ids(ours, &origins, &kept.filter_map(|source| id(&stored[source])).collect());
        }
        let new = ours.iter().zip(&origins).filter(|(_, origin)| origin.is_none());
        let new = BTreeSet::from_iter(new.map(|(element, _)| element.clone()));
        let new_ids = BTreeSet::from_iter(new.iter().filter_map(id));
        for (origin, element) in origins.into_iter().zip(ours.iter_mut()) {
            if let Some(origin) = origin
                && let Some(source) = sources[origin]
            {
                if has_made_up_ids && let Some(id) = id(&read[origin]) {
                    set_id(element, Some(id));
                }
                let probe = inside(probe, || Outline::Seq(vec![stored[source].clone()]), 0);
                self.keep_in_element(element, &read[origin], &stored[source], &probe);
            }
        }

        // The writer may have entered a hidden element again.
        for place in hidden.into_iter().filter(|place| !new.contains(&stored[*place])) {
            if id(&stored[place]).is_some_and(|hidden| new_ids.contains(hidden)) {
                self.note_conflict();
            }
            ours.insert(place.min(ours.len()), stored[place].clone());
        }
    }

    /// Returns the position of the stored element behind each one that was read, and the positions of the hidden ones.
    fn sources(
        &mut self,
        read: &[Outline],
        stored: &[Outline],
        probe: Probe<'_>,
        origins: fn(&[Outline], &[Outline]) -> Vec<Option<usize>>,
    ) -> (Vec<Option<usize>>, Vec<usize>) {
        let probed = shown_forms(probe, stored, read.len());
        let is_probed = probed.is_some();
        let (owners, forms): (Vec<usize>, Vec<Outline>) =
            probed.map_or_else(|| stored.iter().cloned().enumerate().unzip(), |forms| forms.into_iter().unzip());

        let mut found = origins(read, &forms);
        if read.len() == forms.len() && found.contains(&None) {
            // Each element is shown, but one has changed beyond recognition.
            found = (0..read.len()).map(Some).collect();
        }
        let sources = Vec::from_iter(found.into_iter().map(|form| Some(owners[form?])));
        let shown = BTreeSet::from_iter(sources.iter().flatten());
        let hidden = Vec::from_iter((0..stored.len()).filter(|place| !shown.contains(place)));

        if shown.len() < sources.iter().flatten().count() {
            // `From` has split an element.
            self.note_conflict();
            return (vec![None; read.len()], hidden);
        }
        if !is_probed && sources.contains(&None) && !hidden.is_empty() {
            self.note_conflict();
            return (sources, Vec::new());
        }
        (sources, hidden)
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
