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
use super::origins::origins;

impl Outline {
    pub(in crate::schema) fn keep_unedited(&mut self, read: &Outline, stored: &Outline) {
        if self == read {
            return self.clone_from(stored);
        }

        match (self, read, stored) {
            (Outline::Option(Some(ours)), Outline::Option(Some(read)), Outline::Option(Some(stored)))
            | (Outline::Newtype(ours), Outline::Newtype(read), Outline::Newtype(stored)) => {
                ours.keep_unedited(read, stored);
            }
            (Outline::Tuple(ours), Outline::Tuple(read), Outline::Tuple(stored)) => {
                for (ours, (read, stored)) in ours.iter_mut().zip(read.iter().zip(stored)) {
                    ours.keep_unedited(read, stored);
                }
            }
            (Outline::Struct(_, ours), Outline::Struct(_, read), Outline::Struct(_, stored)) => {
                for ((_, ours), ((_, read), (_, stored))) in ours.iter_mut().zip(read.iter().zip(stored)) {
                    keep_in_part(ours, read.as_ref(), stored.as_ref());
                }
            }
            (Outline::Variant(ours), Outline::Variant(read), Outline::Variant(stored))
                if ours.name == read.name && ours.name == stored.name =>
            {
                keep_in_part(&mut ours.fields, read.fields.as_ref(), stored.fields.as_ref());
            }
            (Outline::Seq(ours), Outline::Seq(read), Outline::Seq(stored)) => keep_in_list(ours, read, stored),
            (Outline::Map(ours), Outline::Map(read), Outline::Map(stored)) => keep_in_map(ours, read, stored),
            _ => {}
        }
    }
}

/// For a part that may be absent.
fn keep_in_part(ours: &mut Option<Outline>, read: Option<&Outline>, stored: Option<&Outline>) {
    if ours.as_ref() == read {
        *ours = stored.cloned();
    } else if let (Some(ours), Some(read), Some(stored)) = (ours, read, stored) {
        ours.keep_unedited(read, stored);
    }
}

fn keep_in_map(ours: &mut Vec<(Outline, Outline)>, read: &[(Outline, Outline)], stored: &[(Outline, Outline)]) {
    let read = BTreeMap::from_iter(read.iter().map(|(key, value)| (key, value)));
    let places = BTreeMap::from_iter(ours.iter().map(|(key, _)| key.clone()).zip(0_usize..));
    for (key, stored) in stored {
        match (places.get(key), read.get(key)) {
            (Some(&place), Some(read)) => ours[place].1.keep_unedited(read, stored),
            (None, None) => ours.push((key.clone(), stored.clone())),
            _ => {}
        }
    }
}

fn keep_in_list(ours: &mut Vec<Outline>, read: &[Outline], stored: &[Outline]) {
    let mut sources = origins(read, stored);
    if read.len() == stored.len() && sources.contains(&None) {
        // The old version lacks the `id` of the elements.
        sources = (0..read.len()).map(Some).collect();
    }

    for (origin, element) in origins(ours, read).into_iter().zip(ours.iter_mut()) {
        if let Some(origin) = origin
            && let Some(source) = sources[origin]
        {
            element.keep_unedited(&read[origin], &stored[source]);
        }
    }

    // `into` has left out the other elements.
    if let Some(shown) = sources.into_iter().collect::<Option<BTreeSet<usize>>>() {
        for (place, hidden) in stored.iter().enumerate().filter(|(place, _)| !shown.contains(place)) {
            ours.insert(place.min(ours.len()), hidden.clone());
        }
    }
}
