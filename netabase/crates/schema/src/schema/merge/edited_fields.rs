//! Tells a copy which plain fields a put has changed since its read. If the put brings a removed record back, the others keep their values.

use crate::schema::record::RecordVtable;

/// Sets a mark apart from the hash of a stored value.
const PREFIX: &[u8; 15] = b"\xffedited fields\0";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

    /// Returns what a client sends in the place of the hash of a replaced value.
    pub fn to_mark(self) -> [u8; 32] {
        let mut mark = [self.version; 32];
        mark[..15].copy_from_slice(PREFIX);
        mark[16..].copy_from_slice(&self.bits.to_be_bytes());
        mark
    }

    pub fn of_mark(mark: &[u8]) -> Option<Self> {
        let (version, bits) = mark.strip_prefix(PREFIX)?.split_first()?;
        Some(EditedFields { version: *version, bits: u128::from_be_bytes(bits.try_into().ok()?) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of this format.
    #[test]
    fn sent_marks_stay_valid() {
        let mark = [&b"\xffedited fields\0\x02"[..], &[0; 15], &[5]].concat();
        assert_eq!(EditedFields::of_mark(&mark), Some(EditedFields::at(2, &[0, 2])));
        assert_eq!(EditedFields::at(2, &[0, 2]).to_mark()[..], mark);
    }
}
