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

use super::Outline;
use super::origins::{id, origins};

impl Outline {
    /// Returns this edited value with the lost parts: first without those of the edited elements, and then with all.
    /// `written` is the same record in the version of its writer.
    pub(in crate::schema) fn with_unedited(&self, written: &Outline, read: &Outline, stored: &Outline) -> [Outline; 2] {
        [false, true].map(|enters_elements| {
            let mut merged = self.clone();
            Edit { written, enters_elements }.keep_unedited(&mut merged, read, stored);
            merged
        })
    }
}

struct Edit<'e> {
    written: &'e Outline,
    /// Whether an edited element gets parts back, too. That can distort the edit if `into` combines two of its fields.
    enters_elements: bool,
}

impl Edit<'_> {
    fn keep_unedited(&self, ours: &mut Outline, read: &Outline, stored: &Outline) {
        if ours == read {
            return ours.clone_from(stored);
        }

        match (ours, read, stored) {
            (Outline::Option(Some(ours)), Outline::Option(Some(read)), Outline::Option(Some(stored)))
            | (Outline::Newtype(ours), Outline::Newtype(read), Outline::Newtype(stored)) => {
                self.keep_unedited(ours, read, stored);
            }
            (Outline::Option(Some(ours)), Outline::Option(None), Outline::Option(Some(stored))) => {
                match (&mut **ours, &**stored) {
                    (Outline::Seq(ours), Outline::Seq(stored)) => self.keep_in_list(ours, &[], stored),
                    (Outline::Map(ours), Outline::Map(stored)) => self.keep_in_map(ours, &[], stored),
                    _ => {}
                }
            }
            (Outline::Tuple(ours), Outline::Tuple(read), Outline::Tuple(stored)) => {
                for (ours, (read, stored)) in ours.iter_mut().zip(read.iter().zip(stored)) {
                    self.keep_unedited(ours, read, stored);
                }
            }
            (Outline::Struct(_, ours), Outline::Struct(_, read), Outline::Struct(_, stored)) => {
                for ((_, ours), ((_, read), (_, stored))) in ours.iter_mut().zip(read.iter().zip(stored)) {
                    self.keep_in_part(ours, read.as_ref(), stored.as_ref());
                }
            }
            (Outline::Variant(ours), Outline::Variant(read), Outline::Variant(stored))
                if ours.name == read.name && ours.name == stored.name =>
            {
                self.keep_in_part(&mut ours.fields, read.fields.as_ref(), stored.fields.as_ref());
            }
            (Outline::Seq(ours), Outline::Seq(read), Outline::Seq(stored)) => self.keep_in_list(ours, read, stored),
            (Outline::Map(ours), Outline::Map(read), Outline::Map(stored)) => self.keep_in_map(ours, read, stored),
            _ => {}
        }
    }

    /// For a part that may be absent.
    fn keep_in_part(&self, ours: &mut Option<Outline>, read: Option<&Outline>, stored: Option<&Outline>) {
        if ours.as_ref() == read {
            *ours = stored.cloned();
        } else if let (Some(ours), Some(read), Some(stored)) = (ours, read, stored) {
            self.keep_unedited(ours, read, stored);
        }
    }

    fn keep_in_map(
        &self,
        ours: &mut Vec<(Outline, Outline)>,
        read: &[(Outline, Outline)],
        stored: &[(Outline, Outline)],
    ) {
        let read = BTreeMap::from_iter(read.iter().map(|(key, value)| (key, value)));
        let places = BTreeMap::from_iter(ours.iter().map(|(key, _)| key.clone()).zip(0_usize..));
        for (key, stored) in stored {
            match (places.get(key), read.get(key)) {
                (Some(&place), Some(read)) => self.keep_in_element(&mut ours[place].1, read, stored),
                (None, None) => ours.push((key.clone(), stored.clone())),
                _ => {}
            }
        }
    }

    fn keep_in_list(&self, ours: &mut Vec<Outline>, read: &[Outline], stored: &[Outline]) {
        let has_made_up_ids = self.has_made_up_ids(ours, read);
        let origins = if has_made_up_ids { origins_without_ids } else { origins };

        let mut sources = origins(read, stored);
        if read.len() == stored.len() && sources.contains(&None) {
            // `into` has kept each element, but has changed one beyond recognition.
            sources = (0..read.len()).map(Some).collect();
        }

        let origins = origins(ours, read);
        if has_made_up_ids {
            let kept = origins.iter().filter_map(|origin| id(&stored[sources[(*origin)?]?]));
            give_free_ids(ours, &origins, &kept.collect());
        }
        let new = ours.iter().zip(&origins).filter(|(_, origin)| origin.is_none());
        let new = BTreeSet::from_iter(new.map(|(element, _)| element.clone()));
        for (origin, element) in origins.into_iter().zip(ours.iter_mut()) {
            if let Some(origin) = origin
                && let Some(source) = sources[origin]
            {
                if has_made_up_ids && let Some(id) = id(&read[origin]) {
                    set_id(element, Some(id));
                }
                self.keep_in_element(element, &read[origin], &stored[source]);
            }
        }

        // `into` has left out the other elements. The writer may have entered one of them again.
        // If a shown one was not recognised, it stays, too: the writer then reads a difference, and its edit is refused.
        if stored.len() > read.len() {
            let shown = BTreeSet::from_iter(sources.into_iter().flatten());
            for (place, hidden) in
                stored.iter().enumerate().filter(|(place, it)| !shown.contains(place) && !new.contains(it))
            {
                ours.insert(place.min(ours.len()), hidden.clone());
            }
        }
    }

    /// Returns whether `From` gives each place the same id, whichever element the writer has put there.
    fn has_made_up_ids(&self, ours: &[Outline], read: &[Outline]) -> bool {
        let shows_id = |(ours, written): (&Outline, &Outline)| {
            let is_id = |part: &Outline| id(ours).is_some_and(|id| widened(id) == widened(part));
            written.find(&is_id).is_some()
        };
        let shows_ids = |part: &Outline| {
            let Outline::Seq(list) = part else { return false };
            list.len() == ours.len() && ours.iter().zip(list).all(shows_id)
        };
        // The search reads the whole record, so it comes last.
        let writer_has_ids = || ours.iter().all(|it| id(it).is_some()) && self.written.find(&shows_ids).is_some();
        ours.iter().zip(read).all(|(ours, read)| id(ours) == id(read)) && !writer_has_ids()
    }

    fn keep_in_element(&self, ours: &mut Outline, read: &Outline, stored: &Outline) {
        if self.enters_elements || ours == read {
            self.keep_unedited(ours, read, stored);
        }
    }
}

fn origins_without_ids(now: &[Outline], earlier: &[Outline]) -> Vec<Option<usize>> {
    let [mut now, mut earlier] = [now.to_vec(), earlier.to_vec()];
    now.iter_mut().chain(&mut earlier).for_each(|element| set_id(element, None));
    origins(&now, &earlier)
}

/// Say `From` numbers `[new, a, b]` as 0, 1, 2, and `a` and `b` keep their ids 0 and 1. The new element then needs the 2.
fn give_free_ids(ours: &mut [Outline], origins: &[Option<usize>], kept: &BTreeSet<&Outline>) {
    let mut free = Vec::from_iter(ours.iter().filter_map(id).filter(|id| !kept.contains(id)).cloned());
    for (element, _) in ours.iter_mut().zip(origins).rev().filter(|(_, origin)| origin.is_none()) {
        if let Some(id) = free.pop() {
            set_id(element, Some(&id));
        }
    }
}

fn set_id(element: &mut Outline, id: Option<&Outline>) {
    if let Outline::Struct(_, fields) = element
        && let Some((_, value)) = fields.iter_mut().find(|(name, _)| *name == "id")
    {
        *value = id.cloned();
    }
}

/// Makes equal numbers of different types equal. Any other value is the error.
fn widened(value: &Outline) -> Result<i128, &Outline> {
    Ok(match *value {
        Outline::U8(number) => number.into(),
        Outline::U16(number) => number.into(),
        Outline::U32(number) => number.into(),
        Outline::U64(number) => number.into(),
        Outline::I32(number) => number.into(),
        Outline::I64(number) => number.into(),
        _ => return Err(value),
    })
}
