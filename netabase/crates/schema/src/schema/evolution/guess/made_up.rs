//! Handles the ids and other values that a `From` gives to the elements of a list by their places. They say nothing about which element is which.

use std::collections::BTreeSet;

use super::Outline;
use super::origins::{id, is_id, origins};
use super::probe::Probe;

/// Returns the fields that differ after the conversions if a list has this stored element twice.
pub(super) fn fields_by_place(probe: Probe<'_>, element: &Outline) -> Vec<&'static str> {
    let Some(Outline::Seq(forms)) = probe(Outline::Seq(vec![element.clone(); 2])) else { return Vec::new() };
    let [Outline::Struct(_, first), Outline::Struct(_, second)] = &forms[..] else { return Vec::new() };
    first.iter().zip(second).filter(|(first, second)| first != second).map(|((name, _), _)| *name).collect()
}

/// Returns whether the last entry of a stored map gets another key if it is alone.
pub(super) fn has_keys_by_place(probe: Probe<'_>, stored: &[(Outline, Outline)]) -> bool {
    let Some(last) = stored.iter().max() else { return false };
    matches!(probe(Outline::Map(vec![last.clone()])), Some(Outline::Map(forms)) if forms.len() == 1 && forms[0].0 != last.0)
}

pub(super) fn origins_without(ignored: &[&str], now: &[Outline], earlier: &[Outline]) -> Vec<Option<usize>> {
    let [mut now, mut earlier] = [now.to_vec(), earlier.to_vec()];
    for element in now.iter_mut().chain(&mut earlier) {
        if let Outline::Struct(_, fields) = element {
            fields.retain(|(name, _)| !ignored.iter().any(|other| other == name || is_id(other) && is_id(name)));
        }
    }
    origins(&now, &earlier)
}

/// Say `From` numbers `[new, a, b]` as 0, 1, 2, and `a` and `b` keep their ids 0 and 1. The new element then needs the 2.
pub(super) fn give_free_ids(ours: &mut [Outline], origins: &[Option<usize>], kept: &BTreeSet<&Outline>) {
    let mut free = Vec::from_iter(ours.iter().filter_map(id).filter(|id| !kept.contains(id)).cloned());
    for (element, _) in ours.iter_mut().zip(origins).rev().filter(|(_, origin)| origin.is_none()) {
        if let Some(id) = free.pop() {
            set_id(element, &id);
        }
    }
}

pub(super) fn set_id(element: &mut Outline, id: &Outline) {
    if let Outline::Struct(_, fields) = element
        && let Some((_, value)) = fields.iter_mut().find(|(name, _)| is_id(name))
    {
        *value = Some(id.clone());
    }
}
