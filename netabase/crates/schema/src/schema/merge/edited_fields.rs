//! Tells a copy which plain fields a put has changed since its read. If the put brings a removed record back, the others keep their values.

use serde::{Deserialize, Serialize};

use crate::schema::record::RecordVtable;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EditedFields {
    /// The record version of the writer.
    pub version: u8,
    /// One bit for each position in that version. Without `merge_fields`, all bits are equal.
    bits: u128,
}

impl EditedFields {
    pub fn none(version: u8) -> Self {
        EditedFields { version, bits: 0 }
    }

    pub fn all(version: u8) -> Self {
        EditedFields { version, bits: u128::MAX }
    }

    pub(super) fn at(version: u8, positions: &[usize]) -> Self {
        let bit = |position: usize| 1_u128.checked_shl(position as u32).unwrap_or(u128::MAX);
        EditedFields { version, bits: positions.iter().fold(0, |bits, position| bits | bit(*position)) }
    }

    pub fn between(vtable: &RecordVtable, before: &[u8], after: &[u8]) -> Self {
        match vtable.separate.and_then(|fields| (fields.changed)(before, after).ok()) {
            Some(positions) => EditedFields::at(vtable.version, &positions),
            None if vtable.plain(before) == vtable.plain(after) => EditedFields::none(vtable.version),
            None => EditedFields::all(vtable.version),
        }
    }

    /// Returns `None` if the put sets all fields.
    pub fn names(self, vtable: &RecordVtable) -> Option<Vec<&'static str>> {
        match self.bits {
            0 => Some(Vec::new()),
            u128::MAX => None,
            bits => {
                let names = vtable.at(self.version)?.separate?.names.iter().zip(0..u128::BITS);
                Some(names.filter(|(_, position)| bits & (1 << position) != 0).map(|(name, _)| *name).collect())
            }
        }
    }
}
