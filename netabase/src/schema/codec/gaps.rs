//! Decodes bytes that were written before a nested struct or enum had one of its fields or variants.

use std::cell::{Cell, RefCell};

/// A field or a variant that the type has, but the bytes do not.
#[derive(Clone, Debug)]
pub(crate) struct Gap {
    /// The name of the struct or enum.
    pub(crate) owner: String,
    /// The variant that has the field, if it is not in a struct.
    pub(crate) variant: Option<u32>,
    pub(crate) name: String,
    pub(crate) position: u32,
    pub(crate) is_field: bool,
    /// Whether zero bytes decode to the `Default` of the field.
    pub(crate) has_zero: bool,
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
}

impl<'g> Gaps<'g> {
    pub(super) fn new(all: &'g [Gap]) -> Self {
        Gaps { all, zeroed: RefCell::default(), unfilled: Cell::default() }
    }

    pub(super) fn fill(&self, owner: Owner, position: usize) -> Fill {
        let is_it = |gap: &Gap| {
            (gap.is_field, &*gap.owner, gap.variant) == (true, owner.name, owner.variant)
                && gap.position as usize == position
                && owner.fields.contains(&&*gap.name)
        };
        match self.all.iter().position(is_it) {
            None => Fill::Input,
            Some(gap) if self.zeroed.borrow().contains(&gap) => Fill::Zeros(&[0; 8]),
            Some(gap) => {
                self.unfilled.set(Some(gap));
                Fill::Nothing
            }
        }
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
        let gap = self.unfilled.take().filter(|gap| self.all[*gap].has_zero);
        self.zeroed.borrow_mut().extend(gap);
        gap.is_some()
    }
}
