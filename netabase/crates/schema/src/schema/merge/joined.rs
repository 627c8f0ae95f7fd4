//! The contributions to a record, decoded and joined. The next contribution then changes only what it touches.
//!
//! Invariants:
//! - The value depends only on the last contribution of each writer, not on the order in which they were received.
//! - An invalid contribution counts in no field.

use std::any::Any;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::parts::{decode, decode_field, encode};
use super::{Merge, NewMergedFields, catch_panic, parts};

/// A write of this node.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct OwnWrite {
    pub writer: u64,
    /// Each write of a writer has a greater one.
    pub sequence: u64,
    /// Whether the write fails if the stored value has changed since it was read.
    pub is_update: bool,
}

/// Returns the sequence of the contribution of a writer, or 0 if it has none.
pub(crate) type LastSequence<'l> = &'l dyn Fn(u64) -> u64;

/// The contributions to one field of the type `F`.
#[doc(hidden)]
pub trait Joined<F>: Default + Send + 'static {
    /// Everything that one writer has changed.
    type Contribution: Default + Serialize + DeserializeOwned;
    /// What later contributions of other writers need of the earlier ones.
    type Fold: Serialize + DeserializeOwned;

    fn encode(contribution: &mut Self::Contribution) -> Result<Bytes, String> {
        encode(contribution)
    }

    fn decode(&self, _writer: u64, contribution: &[u8]) -> Result<Self::Contribution, String> {
        decode(contribution)
    }

    /// Replaces the contribution of a writer.
    fn receive(&mut self, writer: u64, contribution: Self::Contribution);

    /// Records that the contribution of a writer with this sequence does not count.
    fn exclude(&mut self, writer: u64, _sequence: u64) {
        self.receive(writer, Self::Contribution::default());
    }

    /// Returns the contribution of a writer with the changes in `written`. The caller must pass it to `receive`.
    fn contribute(&mut self, written: &F, write: OwnWrite) -> Self::Contribution;

    /// Returns whether the contribution of a writer refers to a change that another one has not made yet. It would take effect
    /// when that change arrives. No contribution may be folded.
    fn refers_ahead(&self, _writer: u64, _last_sequence: LastSequence<'_>) -> bool {
        false
    }

    /// Returns whether no selection of these changes gives the value that the writer has read. No contribution may be folded.
    fn excludes_read(&mut self, _written: &F) -> bool {
        false
    }

    /// Returns the value to which all contributions add up.
    fn value(&mut self) -> F;

    /// Takes over what an earlier join of the same field has recorded about its readers.
    fn continue_history(&mut self, _earlier: Self) {}

    /// Folds all contributions. `writers` has their writers, in ascending order.
    fn fold(&mut self, writers: &[u64]) -> Self::Fold;

    /// The caller must call `forget_fold` before it replaces a contribution in the fold.
    fn of_fold(fold: Self::Fold) -> Self;

    /// Returns whether `value` and `contribute` need all contributions.
    fn must_unfold(&self) -> bool {
        false
    }

    /// The caller must then pass the contributions in the fold to `receive`.
    fn forget_fold(&mut self) {}
}

/// A [`Joined`] with encoded values, for code that does not know the type.
#[doc(hidden)]
pub trait JoinedField: Any + Send {
    fn receive(&mut self, writer: u64, contribution: &[u8]) -> Result<(), String>;

    fn exclude(&mut self, writer: u64, sequence: u64);

    fn is_changed(&self, written: &[u8]) -> Result<bool, String>;

    fn read_part(&self, written: &[u8]) -> Result<Bytes, String>;

    fn edits_missing_part(&self, written: &[u8], stored: &[u8]) -> Result<bool, String>;

    fn has_missing_text(&self, read: &[u8], stored: &[u8]) -> Result<bool, String>;

    /// Returns the stored value, or the default one, with the changes that make it equal to `shown`.
    fn as_changes(&self, shown: &[u8], stored: Option<&[u8]>) -> Result<Bytes, String>;

    /// Also receives the new contribution.
    fn contribute(&mut self, written: &[u8], write: OwnWrite) -> Result<Bytes, String>;

    fn refers_ahead(&self, writer: u64, last_sequence: LastSequence<'_>) -> bool;

    fn excludes_read(&mut self, written: &[u8]) -> bool;

    fn value(&mut self) -> Result<Bytes, String>;

    fn continue_history(&mut self, earlier: Box<dyn Any>);

    fn fold(&mut self, writers: &[u64]) -> Result<Bytes, String>;

    fn read_fold(&mut self, fold: &[u8]) -> Result<(), String>;

    fn must_unfold(&self) -> bool;

    fn forget_fold(&mut self);
}

pub(super) struct Encoded<F: Merge>(pub(super) F::Joined);

impl<F: Merge> JoinedField for Encoded<F> {
    fn receive(&mut self, writer: u64, contribution: &[u8]) -> Result<(), String> {
        let contribution =
            if contribution.is_empty() { Default::default() } else { self.0.decode(writer, contribution)? };
        self.0.receive(writer, contribution);
        Ok(())
    }

    fn exclude(&mut self, writer: u64, sequence: u64) {
        self.0.exclude(writer, sequence);
    }

    fn is_changed(&self, written: &[u8]) -> Result<bool, String> {
        Ok(decode_field::<F>(written)?.__is_changed())
    }

    fn read_part(&self, written: &[u8]) -> Result<Bytes, String> {
        encode(&decode_field::<F>(written)?.__read_part())
    }

    fn edits_missing_part(&self, written: &[u8], stored: &[u8]) -> Result<bool, String> {
        Ok(decode_field::<F>(written)?.__edits_missing_part(&decode_field(stored)?))
    }

    fn has_missing_text(&self, read: &[u8], stored: &[u8]) -> Result<bool, String> {
        Ok(decode_field::<F>(read)?.__missing_in(&decode_field(stored)?) > 0)
    }

    fn as_changes(&self, shown: &[u8], stored: Option<&[u8]>) -> Result<Bytes, String> {
        let mut changed = stored.map(decode_field::<F>).transpose()?.unwrap_or_default();
        changed.__change_to(&decode_field(shown)?);
        encode(&changed)
    }

    fn contribute(&mut self, written: &[u8], write: OwnWrite) -> Result<Bytes, String> {
        let mut contribution = self.0.contribute(&decode_field(written)?, write);
        let encoded = F::Joined::encode(&mut contribution)?;
        self.0.receive(write.writer, contribution);
        Ok(encoded)
    }

    fn refers_ahead(&self, writer: u64, last_sequence: LastSequence<'_>) -> bool {
        self.0.refers_ahead(writer, last_sequence)
    }

    fn excludes_read(&mut self, written: &[u8]) -> bool {
        decode_field::<F>(written).is_ok_and(|written| self.0.excludes_read(&written))
    }

    fn value(&mut self) -> Result<Bytes, String> {
        encode(&self.0.value())
    }

    fn continue_history(&mut self, earlier: Box<dyn Any>) {
        if let Ok(earlier) = earlier.downcast::<Self>() {
            self.0.continue_history(earlier.0);
        }
    }

    fn fold(&mut self, writers: &[u64]) -> Result<Bytes, String> {
        encode(&self.0.fold(writers))
    }

    fn read_fold(&mut self, fold: &[u8]) -> Result<(), String> {
        decode(fold).map(|fold| self.0 = F::Joined::of_fold(fold))
    }

    fn must_unfold(&self) -> bool {
        self.0.must_unfold()
    }

    fn forget_fold(&mut self) {
        self.0.forget_fold();
    }
}

/// The contributions to all merged fields of a record. Each one has an encoded part for each field.
pub struct JoinedFields(pub(super) Vec<Box<dyn JoinedField>>);

impl JoinedFields {
    pub fn new(fields: NewMergedFields) -> Self {
        JoinedFields(fields())
    }

    /// Replaces the contribution of a writer. Returns whether it is valid.
    pub fn receive(&mut self, writer: u64, contribution: &[u8]) -> bool {
        let received = catch_panic(|| {
            let parts = parts::decode_parts(contribution, self.0.len())?;
            self.0.iter_mut().zip(parts).try_for_each(|(field, part)| field.receive(writer, &part))
        });
        received.inspect_err(|_| self.exclude(writer, u64::MAX)).is_ok()
    }

    /// Records that the contribution of a writer with this sequence does not count.
    pub fn exclude(&mut self, writer: u64, sequence: u64) {
        self.0.iter_mut().for_each(|field| field.exclude(writer, sequence));
    }

    /// Applies the changes in the merged fields of `value`, and returns the new contribution of the writer. `None` if there are
    /// no changes. After an error, `self` must be dropped.
    pub fn contribute(&mut self, value: &[u8], write: OwnWrite) -> Result<Option<Bytes>, String> {
        catch_panic(|| {
            let written = parts::merged_parts(value, self.0.len())?;
            let mut is_changed = false;
            for (field, written) in self.0.iter().zip(&written) {
                is_changed |= field.is_changed(written)?;
            }
            let parts = self.0.iter_mut().zip(&written).map(|(field, written)| field.contribute(written, write));
            is_changed.then(|| encode(&parts.collect::<Result<Vec<Bytes>, String>>()?)).transpose()
        })
    }

    /// See [`Joined::refers_ahead`].
    pub fn refers_ahead(&self, writer: u64, last_sequence: LastSequence<'_>) -> bool {
        catch_panic(|| Ok(self.0.iter().any(|field| field.refers_ahead(writer, last_sequence)))).unwrap_or(true)
    }

    /// See [`Joined::excludes_read`].
    pub fn excludes_read(&mut self, value: &[u8]) -> Result<bool, String> {
        catch_panic(|| {
            let written = parts::merged_parts(value, self.0.len())?;
            Ok(self.0.iter_mut().zip(&written).any(|(field, written)| field.excludes_read(written)))
        })
    }

    /// Returns the stored value of the record with these plain fields.
    pub fn value(&mut self, plain: &[u8]) -> Result<Bytes, String> {
        catch_panic(|| {
            let fields: Result<Vec<Bytes>, String> = self.0.iter_mut().map(|field| field.value()).collect();
            parts::joined(plain, &fields?).map(Bytes::from)
        })
    }

    /// See [`Joined::continue_history`].
    pub fn continue_history(&mut self, earlier: JoinedFields) {
        self.0.iter_mut().zip(earlier.0).for_each(|(field, earlier)| field.continue_history(earlier));
    }

    /// Returns the fold of each field.
    pub fn fold(&mut self, writers: &[u64]) -> Result<Vec<Bytes>, String> {
        catch_panic(|| self.0.iter_mut().map(|field| field.fold(writers)).collect())
    }

    /// Replaces all contributions by a fold. After an error, `self` must be dropped.
    pub fn read_fold(&mut self, folds: &[Bytes]) -> Result<(), String> {
        if folds.len() != self.0.len() {
            return Err("the fold has other fields".to_owned());
        }
        catch_panic(|| self.0.iter_mut().zip(folds).try_for_each(|(field, fold)| field.read_fold(fold)))
    }

    pub fn must_unfold(&self) -> bool {
        self.0.iter().any(|field| field.must_unfold())
    }

    pub fn forget_fold(&mut self) {
        self.0.iter_mut().for_each(|field| field.forget_fold());
    }
}

#[cfg(any(test, feature = "testing"))]
impl OwnWrite {
    pub fn put(writer: u64, sequence: u64) -> Self {
        OwnWrite { writer, sequence, is_update: false }
    }
}
