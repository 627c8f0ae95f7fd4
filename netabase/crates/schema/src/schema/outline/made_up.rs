//! Handles the ids and other values that a `From` gives to the elements of a list by their places. They say nothing about which element is which.

use std::collections::BTreeSet;

use super::Outline;
use super::origins::{first_text, id, is_id, origins};
use super::probe::Probe;

/// Returns whether `From` gives each place the same id, whichever element the writer has put there.
pub(super) fn has_made_up_ids(written: &Outline, ours: &[Outline], read: &[Outline]) -> bool {
    let shows_id = |(ours, written): (&Outline, &Outline)| {
        let equals_id = |part: &Outline| id(ours).is_some_and(|id| widened(id) == widened(part));
        written.find(&equals_id).is_some()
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

/// What identifies the structs in the version of the writer.
pub(super) struct RealIds<'o> {
    /// The structs that have an id, each by its first text, or else by that id.
    structs: BTreeSet<Result<i128, &'o Outline>>,
    texts: BTreeSet<&'o Outline>,
}

impl<'o> RealIds<'o> {
    pub(super) fn of(written: &'o Outline) -> RealIds<'o> {
        let structs = written.inner_structs().into_iter();
        RealIds {
            texts: structs.clone().filter_map(first_text).collect(),
            structs: structs.filter_map(text_or_id).collect(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.structs.is_empty()
    }

    pub(super) fn include(&self, converted: &Outline) -> bool {
        text_or_id(converted).is_some_and(|it| self.structs.contains(&it))
    }

    pub(super) fn include_text(&self, text: &Outline) -> bool {
        self.texts.contains(text)
    }
}

fn text_or_id(element: &Outline) -> Option<Result<i128, &Outline>> {
    id(element).map(|id| widened(first_text(element).unwrap_or(id)))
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
