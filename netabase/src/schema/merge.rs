//! Fields with `#[netabase(merge)]`: the changes of all nodes count, also those that were made at the same time.
//!
//! ```text
//! record with changes ─▶ contribute ─▶ contribution of this writer ──┐
//!                                      contributions of other writers ┴▶ join ─▶ stored record
//! ```
//! A *contribution* is everything that one writer has changed in the merged fields of one record. The *plain* fields are
//! those without `merge`.
//!
//! Invariants:
//! - The same contributions give the same bytes on every node.
//! - Damaged bytes are an error, and so is a panic of the user's code.

mod counter;
mod set;
#[cfg(test)]
mod tests;
mod text;
mod value;

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::counter::Counter;
pub use self::set::Set;
pub use self::text::Text;
#[cfg(feature = "fuzzing")]
pub(crate) use self::text::fuzz;
pub(super) use self::value::{check_places, split};
pub use self::value::{decode_merged, encode_merged};
pub(crate) use self::value::{plain, update};
use super::codec;
use super::record::RecordVtable;
use crate::collections::SortedMap;

/// The names of the merged types in the shape of a record.
pub(super) const TYPE_NAMES: [&str; 3] = [counter::NAME, set::NAME, text::NAME];
#[cfg(feature = "json")]
pub(super) use self::{
    counter::NAME as COUNTER,
    text::NAME as TEXT,
    value::{joined as join_fields, split_fields},
};

/// The type of a field with `#[netabase(merge)]`: [`Counter`](crate::Counter), [`Set`](crate::Set) or
/// [`Text`](crate::Text).
#[diagnostic::on_unimplemented(
    message = "concurrent changes of `{Self}` cannot be merged",
    label = "use `netabase::Counter`, `netabase::Set<…>` or `netabase::Text`",
    note = "if two nodes read 10 and both store 11, a plain number does not show that each of them has added 1: a \
            `netabase::Counter` does; to let the last write win instead, remove `merge`"
)]
pub trait Merge: Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Everything that one writer has changed.
    #[doc(hidden)]
    type Contribution: Default + Serialize + DeserializeOwned;

    /// Whether the value was changed since it was read.
    #[doc(hidden)]
    fn __is_changed(&self) -> bool;

    #[doc(hidden)]
    fn __forget_changes(&mut self);

    /// Adds the changes to the contribution of `writer`. Each write of a writer has a greater `sequence`.
    #[doc(hidden)]
    fn __contribute(&self, contributions: &mut BTreeMap<u64, Self::Contribution>, writer: u64, sequence: u64);

    /// Returns the value to which the contributions of all writers add up.
    #[doc(hidden)]
    fn __join(contributions: &BTreeMap<u64, Self::Contribution>) -> Self;

    // Generated code uses the type of a field only in calls of these two functions, with the same span. So the compiler
    // reports an unsuitable type once.
    #[doc(hidden)]
    fn __new() -> Box<dyn MergedField> {
        Box::new(Self::default())
    }

    #[doc(hidden)]
    fn __field(&mut self) -> &mut dyn MergedField {
        self
    }
}

/// A merged field, for code that does not know its type.
#[doc(hidden)]
pub trait MergedField {
    fn is_changed(&self) -> bool;

    fn forget_changes(&mut self);

    /// Returns the encoded value with its changes, and leaves the default value.
    fn take(&mut self) -> Result<Bytes, String>;

    fn decode(&mut self, bytes: &[u8]) -> Result<(), String>;

    /// Returns the new contribution of `writer`.
    fn contribute(&self, contributions: &[(u64, Bytes)], writer: u64, sequence: u64) -> Result<Bytes, String>;

    fn join(&mut self, contributions: &[(u64, Bytes)]) -> Result<(), String>;
}

impl<F: Merge> MergedField for F {
    fn is_changed(&self) -> bool {
        self.__is_changed()
    }

    fn forget_changes(&mut self) {
        self.__forget_changes();
    }

    fn take(&mut self) -> Result<Bytes, String> {
        encode(&std::mem::take(self))
    }

    fn decode(&mut self, bytes: &[u8]) -> Result<(), String> {
        *self = decode(bytes)?;
        Ok(())
    }

    fn contribute(&self, contributions: &[(u64, Bytes)], writer: u64, sequence: u64) -> Result<Bytes, String> {
        let mut contributions = decode_all(contributions)?;
        self.__contribute(&mut contributions, writer, sequence);
        encode(&contributions.remove(&writer).unwrap_or_default())
    }

    fn join(&mut self, contributions: &[(u64, Bytes)]) -> Result<(), String> {
        *self = F::__join(&decode_all(contributions)?);
        Ok(())
    }
}

fn decode_all<C: DeserializeOwned>(contributions: &[(u64, Bytes)]) -> Result<BTreeMap<u64, C>, String> {
    contributions.iter().map(|(writer, contribution)| Ok((*writer, decode(contribution)?))).collect()
}

fn encode(value: &impl Serialize) -> Result<Bytes, String> {
    codec::encode(value).map(Bytes::from).map_err(|error| error.to_string())
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    codec::decode(bytes).map_err(|error| error.to_string())
}

/// Creates the merged fields of a record type, in declaration order.
pub(crate) type NewMergedFields = fn() -> Vec<Box<dyn MergedField>>;

/// Adds the merged fields to the vtable of a record type, for the generated `__VTABLE`.
#[doc(hidden)]
#[must_use]
pub const fn merged(vtable: RecordVtable, fields: NewMergedFields) -> RecordVtable {
    RecordVtable { merged: Some(fields), ..vtable }
}

/// The contributions to one record, by writer. Each one has an encoded part for each merged field.
pub(crate) type Contributions = SortedMap<u64, Bytes>;

/// Returns the contribution of `writer` after its write `sequence`, which stores `value`. `None` if the merged fields in
/// `value` have no changes.
pub(crate) fn contribute(
    new_fields: NewMergedFields,
    value: &[u8],
    contributions: &Contributions,
    (writer, sequence): (u64, u64),
) -> Result<Option<Bytes>, String> {
    catch_panic(|| {
        let mut fields = new_fields();
        value::decode_fields(value, fields.iter_mut().map(|field| &mut **field as &mut dyn MergedField).collect())?;
        if !fields.iter().any(|field| field.is_changed()) {
            return Ok(None);
        }
        let contributions = by_field(contributions, fields.len())?;
        let parts = fields.iter().zip(&contributions).map(|(field, known)| field.contribute(known, writer, sequence));
        encode(&parts.collect::<Result<Vec<Bytes>, String>>()?).map(Some)
    })
}

/// Returns the stored value of a record from that of its plain fields and the contributions to its merged fields.
pub(crate) fn join(new_fields: NewMergedFields, plain: &[u8], contributions: &Contributions) -> Result<Bytes, String> {
    catch_panic(|| {
        let mut fields = new_fields();
        let contributions = by_field(contributions, fields.len())?;
        for (field, contributions) in fields.iter_mut().zip(&contributions) {
            field.join(contributions)?;
        }
        let fields: Result<Vec<Bytes>, String> = fields.iter_mut().map(|field| field.take()).collect();
        value::joined(plain, &fields?).map(Bytes::from)
    })
}

/// Returns for each merged field its parts of the contributions.
fn by_field(contributions: &Contributions, fields: usize) -> Result<Vec<Vec<(u64, Bytes)>>, String> {
    let mut by_field = vec![Vec::with_capacity(contributions.len()); fields];
    for (writer, contribution) in contributions {
        let parts: Vec<Bytes> = decode(contribution)?;
        if parts.len() != fields {
            return Err(format!("the contribution has {} merged fields instead of {fields}", parts.len()));
        }
        for (of_field, part) in by_field.iter_mut().zip(parts) {
            of_field.push((*writer, part));
        }
    }
    Ok(by_field)
}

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
