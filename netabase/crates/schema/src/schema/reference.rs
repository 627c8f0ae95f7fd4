//! References between record types, and what the removal of a record does to those that refer to it.

use std::any::TypeId;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::key::{Key, KeyParts};
use super::record::{Record, reason};
use super::schema_type::Agreed;

/// Each key of an index is the key of a record of another type.
#[derive(Clone, Copy, Debug)]
pub struct Reference {
    pub(super) target: fn() -> TypeId,
    pub(super) name: &'static str,
    pub rule: OnRemoval,
    /// Set for [`OnRemoval::Clear`].
    pub clear: Option<Clear>,
}

/// What the removal of a record does to one that refers to it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRemoval {
    Restrict,
    Cascade,
    Clear,
}

impl OnRemoval {
    /// Returns the word in the attribute and in the stored descriptor.
    pub fn word(self) -> &'static str {
        match self {
            OnRemoval::Restrict => "restrict",
            OnRemoval::Cascade => "cascade",
            OnRemoval::Clear => "clear",
        }
    }
}

/// Returns whether the record with this encoded key is removed.
type IsRemoved<'a> = &'a dyn Fn(&[u8]) -> bool;

/// Returns a stored value without its references to removed records, in the same version.
pub(super) type Clear = fn(value: &[u8], IsRemoved<'_>) -> Result<Vec<u8>, String>;

/// Changes the record in a stored value, for a generated [`Clear`].
#[doc(hidden)]
pub fn change_value<R: Record>(value: &[u8], change: impl FnOnce(&mut R)) -> Result<Vec<u8>, String> {
    let changed = catch_unwind(AssertUnwindSafe(|| {
        let mut record = R::__decode(value)?;
        change(&mut record);
        record.__encode()
    }));
    changed.map_err(|_| "decoding or encoding the value panicked")?.map_err(reason)
}

/// Requires that a list or a set with `clear` can lose elements.
#[diagnostic::on_unimplemented(
    message = "`clear` cannot take a key out of `{Self}`",
    label = "expected a collection that can shrink",
    note = "use a `Vec`, a set, or another collection with `Default` and `FromIterator`"
)]
pub trait ClearElements {
    #[doc(hidden)]
    fn clear_elements(&mut self, is_removed: IsRemoved<'_>);
}

#[diagnostic::do_not_recommend]
impl<K: Key, C: Default + IntoIterator<Item = K> + FromIterator<K>> ClearElements for C {
    fn clear_elements(&mut self, is_removed: IsRemoved<'_>) {
        *self = std::mem::take(self).into_iter().filter(|key| !is_removed(&key.to_bytes())).collect();
    }
}

/// The type and the stored name of a record type.
pub(super) type Target = (fn() -> TypeId, &'static str);

/// Requires that `R` is a record type on which the nodes agree, and that a field with `references(R)` has the type of its key.
#[diagnostic::on_unimplemented(
    message = "a field with `{Self}` cannot refer to `{R}`",
    label = "expected the type of the key of `{R}`",
    note = "give the field the type of the key field of `{R}`, or its generated key type; an `Option`, a list or a set of \
            them works, too",
    note = "`{R}` must derive `NetabaseSchema`, without `consistency = \"eventual\"`"
)]
pub trait RefersTo<R, How> {
    #[doc(hidden)]
    const TARGET: Target;
}

#[diagnostic::do_not_recommend]
impl<R: Agreed + Record<Key = K>, K> RefersTo<R, ()> for K {
    const TARGET: Target = (TypeId::of::<R>, R::NAME);
}

#[diagnostic::do_not_recommend]
impl<R: Agreed + Record<Key: KeyParts<Parts = K>>, K> RefersTo<R, ((),)> for K {
    const TARGET: Target = (TypeId::of::<R>, R::NAME);
}
