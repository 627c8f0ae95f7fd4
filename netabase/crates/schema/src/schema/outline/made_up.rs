//! Handles the ids and other values that a `From` gives to the elements of a list by their places. They say nothing about which element is which.

use std::collections::BTreeSet;

use super::Outline;
use super::origins::{first_text, id, origins};
use super::probe::Probe;

/// Returns whether `From` gives each place the same id, whichever element the writer has put there.
pub(super) fn has_made_up_ids(written: &Outline, ours: &[Outline], read: &[Outline]) -> bool {
    let shows_id = |(ours, written): (&Outline, &Outline)| {
        let is_id = |part: &Outline| id(ours).is_some_and(|id| widened(id) == widened(part));
        written.find(&is_id).is_some()
    };
    let shows_ids = |part: &Outline| {
        let Outline::Seq(list) = part else { return false };
        list.len() == ours.len() && ours.iter().zip(list).all(shows_id)
    };
    // The search reads the whole record, so it comes last.
    let writer_has_ids = || ours.iter().all(|it| id(it).is_some()) && written.find(&shows_ids).is_some();
    ours.iter().zip(read).all(|(ours, read)| id(ours) == id(read)) && !writer_has_ids()
}

/// Returns the fields that differ after the conversions if a list has this stored element twice.
pub(super) fn fields_by_place(probe: Probe<'_>, element: &Outline) -> Vec<&'static str> {
    let Some(Outline::Seq(forms)) = probe(Outline::Seq(vec![element.clone(); 2])) else { return Vec::new() };
    let [Outline::Struct(_, first), Outline::Struct(_, second)] = &forms[..] else { return Vec::new() };
    first.iter().zip(second).filter(|(first, second)| first != second).map(|((name, _), _)| *name).collect()
}

pub(super) fn origins_without(ignored: &[&str], now: &[Outline], earlier: &[Outline]) -> Vec<Option<usize>> {
    let [mut now, mut earlier] = [now.to_vec(), earlier.to_vec()];
    for element in now.iter_mut().chain(&mut earlier) {
        if let Outline::Struct(_, fields) = element {
            fields.retain(|(name, _)| !ignored.contains(name));
        }
    }
    origins(&now, &earlier)
}

/// Returns the id and the first text of a struct. If the writer's version has the same ones, the id is not made up.
pub(super) fn id_and_text(element: &Outline) -> Option<(Result<i128, &Outline>, Option<&Outline>)> {
    Some((widened(id(element)?), first_text(element)))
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
        && let Some((_, value)) = fields.iter_mut().find(|(name, _)| *name == "id")
    {
        *value = Some(id.clone());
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
