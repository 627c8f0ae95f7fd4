//! Decodes bytes that lack fields or variants: those that a nested struct or enum has got later, and those that a draft omits.

use std::cell::{Cell, RefCell};

/// A field or a variant that the type has, but the bytes do not.
#[derive(Clone, Debug)]
pub struct Gap {
    /// The name of the struct or enum.
    pub owner: String,
    /// The variant that has the field, if it is not in a struct.
    pub variant: Option<u32>,
    pub name: String,
    pub position: u32,
    pub(crate) is_field: bool,
    /// Whether zero bytes decode to the `Default` of the field.
    pub(crate) has_zero: bool,
    /// If the bytes lack the field only in some places: its occurrences in the value, counted from 0, in ascending order.
    pub(crate) occurrences: Option<Vec<u32>>,
}

/// A struct or a variant whose fields are being decoded.
#[derive(Clone, Copy)]
pub(super) struct Owner {
    pub(super) name: &'static str,
    pub(super) variant: Option<u32>,
    pub(super) fields: &'static [&'static str],
}

/// What the visitor gets for a field.
pub(super) enum Fill {
    Input,
    /// It then takes the value of `#[serde(default)]`, or fails.
    Nothing,
    Zeros(&'static [u8]),
}

/// The gaps of one value, over all attempts to decode it.
pub(super) struct Gaps<'g> {
    all: &'g [Gap],
    /// The gaps whose fields have no `#[serde(default)]`.
    zeroed: RefCell<Vec<usize>>,
    /// The last gap for which the visitor has got nothing.
    unfilled: Cell<Option<usize>>,
    /// How often the field of each gap has occurred in this attempt.
    occurred: Vec<Cell<u32>>,
}

impl<'g> Gaps<'g> {
    pub(super) fn new(all: &'g [Gap]) -> Self {
        Gaps { all, zeroed: RefCell::default(), unfilled: Cell::default(), occurred: vec![Cell::new(0); all.len()] }
    }

    pub(super) fn fill(&self, owner: Owner, position: usize) -> Fill {
        let is_it = |gap: &Gap| {
            (gap.is_field, &*gap.owner, gap.variant) == (true, owner.name, owner.variant)
                && gap.position as usize == position
                && owner.fields.contains(&&*gap.name)
        };
        match self.all.iter().position(is_it).filter(|gap| self.is_open(*gap)) {
            None => Fill::Input,
            Some(gap) if self.zeroed.borrow().contains(&gap) => Fill::Zeros(&[0; 8]),
            Some(gap) => {
                self.unfilled.set(Some(gap));
                Fill::Nothing
            }
        }
    }

    /// Counts an occurrence of the field of this gap, and returns whether the bytes lack it.
    fn is_open(&self, index: usize) -> bool {
        let gap = &self.all[index];
        let Some(occurrences) = &gap.occurrences else { return true };
        // Two types can have the same name. Their fields with one name are then counted together.
        let first = self
            .all
            .iter()
            .position(|other| other.name == gap.name && other.owner == gap.owner && other.variant == gap.variant);
        let occurred = &self.occurred[first.unwrap_or(index)];
        occurrences.binary_search(&occurred.replace(occurred.get().saturating_add(1))).is_ok()
    }

    /// Returns today's number of the variant that was written with this one.
    pub(super) fn variant(&self, owner: &str, variants: &[&str], written: u32) -> u32 {
        let added = self.all.iter().filter(|gap| !gap.is_field && gap.owner == owner && variants.contains(&&*gap.name));
        let mut added: Vec<u32> = added.map(|gap| gap.position).collect();
        added.sort_unstable();
        added.dedup();
        added.into_iter().fold(written, |index, added| index.saturating_add(u32::from(index >= added)))
    }

    /// After an error: returns whether another attempt may succeed, with zeros for the last field that got nothing.
    pub(super) fn try_zeros(&self) -> bool {
        let Some(gap) = self.unfilled.get().filter(|gap| self.all[*gap].has_zero) else { return false };
        self.zeroed.borrow_mut().push(gap);
        self.unfilled.set(None);
        self.occurred.iter().for_each(|occurred| occurred.set(0));
        true
    }

    /// After an error: returns the last field that got nothing, if a draft omits it.
    pub(super) fn last_omitted(&self) -> Option<&Gap> {
        self.unfilled.get().map(|gap| &self.all[gap]).filter(|gap| gap.occurrences.is_some())
    }
}
