//! What a write of an application builds on.

use bytes::Bytes;

use crate::schema::merge::EditedFields;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Basis {
    /// The write has no condition.
    Nothing,
    /// This must still be the stored value. Otherwise the write is refused with `Refusal::Conflict`.
    Stored(Bytes),
    /// The record was read under its key, at any time. If it was removed since, it returns with all plain fields of the write.
    EarlierRead,
    /// The same, but only these plain fields were edited.
    Edit(EditedFields),
}

impl Basis {
    /// Returns whether the write undoes a removal since its read.
    pub fn may_undo_removal(&self) -> bool {
        matches!(self, Basis::EarlierRead | Basis::Edit(_))
    }
}
