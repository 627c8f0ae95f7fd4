//! Fields with `#[netabase(merge)]`: the changes of all nodes count, also those that were made at the same time.
//!
//! ```text
//! record with changes ─▶ contribute ─▶ contribution of this writer ────┐
//!                                      contributions of other writers ─┴▶ JoinedFields ─▶ stored record
//! ```
//! A *contribution* is everything that one writer has changed in the merged fields of one record. The *plain* fields are
//! those without `merge`.
//!
//! Invariants:
//! - The same contributions give the same bytes on every node.
//! - Damaged bytes and a panic of the user's code cause no panic here.

mod changes;
mod counter;
mod joined;
mod joined_texts;
mod parts;
mod separate;
mod set;
mod shown;
#[cfg(test)]
mod tests;
mod text;
mod value;

use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::changes::Changes;
pub use self::counter::Counter;
pub use self::joined::Joined;
use self::joined::{Encoded, JoinedField};
pub use self::joined::{Inverse, JoinedFields, OwnWrite};
pub use self::joined_texts::{TextContributed, has_texts};
pub(super) use self::parts::split;
pub use self::parts::{changes_later_fields, has_later_fields, plain, record_hash, value_hash, without_stamp};
use self::parts::{decode_field, encode};
pub use self::separate::separate;
pub use self::set::Set;
pub use self::shown::{as_changes, fills_later_fields, has_changes, shown_fields};
#[cfg(feature = "testing")]
pub use self::text::fuzz;
pub use self::text::{
    AnchoredEdits, Character, DeletedText, Deletion, Draft, DraftSave, Edit as TextEdit, IdentifiedText,
    KnownCharacters, SentKeys, Text, line_breaks,
};
pub(super) use self::value::check_places;
pub use self::value::{Update, forget_changes, update};
pub use self::value::{decode_merged, encode_merged, with_merged_fields};

#[cfg(feature = "json")]
pub(super) use self::parts::{joined as join_fields, split_fields};

pub(super) const COUNTER: &str = "netabase::Counter";
pub(super) const TEXT: &str = "netabase::Text";
/// The names of the merged types in the shape of a record. Each is the serde name of the type's stored form.
pub(super) const TYPE_NAMES: [&str; 3] = [COUNTER, "netabase::Set", TEXT];

/// The type of a field with `#[netabase(merge)]`: [`Counter`], [`Set`] or
/// [`Text`].
#[diagnostic::on_unimplemented(
    message = "concurrent changes of `{Self}` cannot be merged",
    label = "use `netabase::Counter`, `netabase::Set<…>` or `netabase::Text`",
    note = "if two nodes read 10 and both store 11, a plain number does not show that each of them has added 1: a \
            `netabase::Counter` does; to let the last write win instead, remove `merge`"
)]
pub trait Merge: Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    #[doc(hidden)]
    type Joined: Joined<Self>;

    /// Whether the value was changed since it was read.
    #[doc(hidden)]
    fn __is_changed(&self) -> bool;

    #[doc(hidden)]
    fn __forget_changes(&mut self);

    /// Returns whether the changes of this value turn the stored one into this one.
    #[doc(hidden)]
    fn __follows_from(&self, stored: &Self) -> bool;

    /// Returns an equal value whose changes begin at the default one.
    #[doc(hidden)]
    fn __as_new(&self) -> Self;

    /// Makes the changes that lead from `before` to `after`, if these two values show them.
    #[doc(hidden)]
    fn __add_difference(&mut self, before: &Self, after: &Self) -> Difference;

    // Generated code uses the type of a field only in calls of these two functions, with the same span. So the compiler
    // reports an unsuitable type once.
    #[doc(hidden)]
    fn __new() -> Box<dyn JoinedField> {
        Box::new(Encoded::<Self>(Self::Joined::default()))
    }

    #[doc(hidden)]
    fn __field(&mut self) -> &mut dyn MergedField {
        self
    }
}

/// What two versions of a merged field show of the changes between them.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    None,
    Known,
    /// Many edits lead from one text to another one.
    Unknown,
}

/// A merged field, for code that does not know its type.
#[doc(hidden)]
pub trait MergedField: Send {
    fn follows_from(&self, stored: &[u8]) -> Result<bool, String>;

    fn add_difference(&mut self, before: &[u8], after: &[u8]) -> Result<Difference, String>;

    fn forget_changes(&mut self);

    /// Returns the encoded value with its changes, and leaves the default value.
    fn take(&mut self) -> Result<Bytes, String>;

    fn decode(&mut self, bytes: &[u8]) -> Result<(), String>;
}

impl<F: Merge> MergedField for F {
    fn follows_from(&self, stored: &[u8]) -> Result<bool, String> {
        Ok(self.__follows_from(&decode_field(stored)?))
    }

    fn add_difference(&mut self, before: &[u8], after: &[u8]) -> Result<Difference, String> {
        Ok(self.__add_difference(&decode_field(before)?, &decode_field(after)?))
    }

    fn forget_changes(&mut self) {
        self.__forget_changes();
    }

    fn take(&mut self) -> Result<Bytes, String> {
        encode(&std::mem::take(self))
    }

    fn decode(&mut self, bytes: &[u8]) -> Result<(), String> {
        *self = decode_field(bytes)?;
        Ok(())
    }
}

/// Creates the merged fields of a record type without contributions, in declaration order.
pub type NewMergedFields = fn() -> Vec<Box<dyn JoinedField>>;

/// Turns a panic into an error: the elements of a `Set` have the user's `Deserialize` and `Ord`.
fn catch_panic<T>(run: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| Err("merging the fields panicked".to_owned()))
}

/// Tells generated code whether a type is merged, if it is a concrete type: `IsMerged::<T>::MERGED`. The constant of
/// this type hides the one of [`NotMerged`] if `T` implements [`Merge`].
#[doc(hidden)]
#[derive(Debug)]
pub struct IsMerged<T>(PhantomData<T>);

impl<T: Merge> IsMerged<T> {
    pub const MERGED: bool = true;
}

#[doc(hidden)]
pub trait NotMerged {
    const MERGED: bool = false;
}

impl<T> NotMerged for IsMerged<T> {}

/// The plain fields of a record type, without its key. The functions read stored values of this version and earlier ones.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct SeparateFields {
    /// The name of each field in all versions.
    pub names: &'static [&'static str],
    pub changed: Compare,
    pub combine: Combine,
}

/// Returns the positions of the fields in which two values differ.
type Compare = fn(&[u8], &[u8]) -> Result<Vec<usize>, String>;

/// Returns the first value with the fields at these positions of the second one.
type Combine = fn(&[u8], &[u8], &[usize]) -> Result<Vec<u8>, String>;
