//! Tells the ids and texts that a writer has given from those that a `From` has made up.

use std::collections::{BTreeMap, BTreeSet};

use super::Outline;
use super::origins::{fields, first_text, id};

/// A number of any type, or else another value.
type Widened<'o> = Result<i128, &'o Outline>;

/// What a record contains in the version of its writer.
#[derive(Default)]
pub(super) struct RealIds<'o> {
    ids: BTreeSet<Widened<'o>>,
    /// The first texts of the structs with these ids. `From` may have converted the ids.
    texts_with_ids: BTreeSet<&'o Outline>,
    texts: BTreeSet<&'o Outline>,
    /// The lists, by each value in their first element. An id may have had another name.
    lists: BTreeMap<Widened<'o>, Vec<&'o [Outline]>>,
}

impl<'o> RealIds<'o> {
    pub(super) fn of(written: &'o Outline) -> RealIds<'o> {
        let mut real = RealIds::default();
        for part in written.inner_structs() {
            real.ids.extend(id(part).map(widened));
            real.texts_with_ids.extend(id(part).and(first_text(part)));
        }
        for part in values_in(written) {
            match part {
                Outline::Text(text) if text.is_empty() => {}
                Outline::Text(_) | Outline::Bytes(_) => real.texts.extend([part]),
                Outline::Seq(list) => {
                    for value in list.first().into_iter().flat_map(values_in) {
                        real.lists.entry(widened(value)).or_default().push(list);
                    }
                }
                _ => {}
            }
        }
        real
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    pub(super) fn include(&self, converted: &Outline) -> bool {
        let Some(id) = id(converted) else { return false };
        let has_text_with_id =
            |(_, field): (_, &Outline)| self.include_text(field) && self.texts_with_ids.contains(field);
        // A made-up number may equal a real id of another list. The writer's text then tells them apart.
        let is_chance = widened(id).is_ok() && first_text(converted).is_some_and(|text| self.include_text(text));
        fields(converted).into_iter().any(has_text_with_id) || !is_chance && self.ids.contains(&widened(id))
    }

    pub(super) fn include_text(&self, text: &Outline) -> bool {
        self.texts.contains(text)
    }

    /// Returns whether `From` gives each place the same id, whichever element the writer has put there.
    pub(super) fn are_made_up_in(&self, ours: &[Outline], read: &[Outline]) -> bool {
        let shows_id = |(ours, written): (&Outline, &Outline)| {
            id(ours).is_some_and(|id| written.find(&|part| widened(id) == widened(part)).is_some())
        };
        let shows_ids = |list: &&[Outline]| list.len() == ours.len() && ours.iter().zip(*list).all(shows_id);
        let lists = ours.first().and_then(id).and_then(|id| self.lists.get(&widened(id)));
        let writer_has_ids = lists.map_or(ours.is_empty(), |lists| lists.iter().any(shows_ids));
        !writer_has_ids && ours.iter().zip(read).all(|(ours, read)| id(ours) == id(read))
    }
}

/// Returns this value, and those in it at any depth.
fn values_in(value: &Outline) -> Vec<&Outline> {
    [value].into_iter().chain(value.parts().into_iter().flat_map(|(_, part)| values_in(part))).collect()
}

/// Makes equal numbers of different types equal.
pub(super) fn widened(value: &Outline) -> Widened<'_> {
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
