//! Gives an edited list its hidden elements back, and each other element its lost parts.

use std::collections::BTreeSet;

use super::Edit;
use crate::schema::evolution::guess::made_up::{fields_by_place, give_free_ids, origins_without, set_id};
use crate::schema::evolution::guess::origins::id;
use crate::schema::evolution::guess::probe::{Probe, inside, shown_forms};
use crate::schema::outline::Outline;

impl Edit<'_> {
    pub(super) fn keep_in_list(
        &mut self,
        ours: &mut Vec<Outline>,
        read: &[Outline],
        stored: &[Outline],
        probe: Probe<'_>,
    ) {
        let forms = shown_forms(probe, stored, read.len());
        let ids_alone = BTreeSet::from_iter(forms.iter().flatten().map(|(_, form)| id(form)));
        let has_made_up_ids = ids_alone.len() < 2 && self.real_ids.are_made_up_in(ours, read);
        let first_shown = forms.iter().flatten().next();
        let mut made_up = first_shown.map_or_else(Vec::new, |(source, _)| fields_by_place(probe, &stored[*source]));
        made_up.extend(has_made_up_ids.then_some("id"));

        let (sources, hidden) = self.sources(read, stored, forms, &made_up);
        let origins = origins_without(&made_up, ours, read);
        let mut kept = Vec::from_iter(origins.iter().map(|origin| sources[(*origin)?]));
        if has_made_up_ids {
            let kept = kept.iter().flatten().chain(&hidden).copied();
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
                    set_id(element, id);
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
            let new_place = place_of_hidden(&kept, place);
            ours.insert(new_place, stored[place].clone());
            kept.insert(new_place, Some(place));
        }
    }

    /// Returns the position of the stored element behind each one that was read, and the positions of the hidden ones.
    fn sources(
        &mut self,
        read: &[Outline],
        stored: &[Outline],
        probed: Option<Vec<(usize, Outline)>>,
        made_up: &[&str],
    ) -> (Vec<Option<usize>>, Vec<usize>) {
        let is_probed = probed.is_some();
        let (owners, forms): (Vec<usize>, Vec<Outline>) =
            probed.map_or_else(|| stored.iter().cloned().enumerate().unzip(), |forms| forms.into_iter().unzip());

        let mut found = origins_without(made_up, read, &forms);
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
}

/// A hidden element follows its predecessor, or else keeps its place. `kept` has the stored position of each element so far.
fn place_of_hidden(kept: &[Option<usize>], hidden: usize) -> usize {
    let last_before = kept.iter().rposition(|source| source.is_some_and(|source| source < hidden));
    match last_before {
        Some(last) if kept[..=last].iter().rev().any(|source| *source == Some(hidden - 1)) => last + 1,
        _ => kept.iter().position(|source| *source > Some(hidden)).unwrap_or(kept.len()).min(hidden),
    }
}
