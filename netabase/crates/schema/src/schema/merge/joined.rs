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
    /// What the undo of one write needs.
    type Inverse: Serialize + DeserializeOwned;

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

    /// Returns whether the changes in `written` can be made in the joined value. A client may send any.
    fn fits(&mut self, _written: &F) -> bool {
        true
    }

    /// Returns the contribution of a writer with the changes in `written`, which must fit. The caller must pass it to `receive`.
    fn contribute(&mut self, written: &F, write: OwnWrite) -> Self::Contribution;

    /// Like `contribute`, for a write that may be undone.
    fn contribute_undoably(&mut self, written: &F, write: OwnWrite) -> (Self::Contribution, Self::Inverse);

    /// Returns the contribution with which an earlier write no longer counts. That may have had another writer.
    fn withdraw(&mut self, inverse: Self::Inverse, write: OwnWrite) -> Self::Contribution;

    /// Returns whether the contribution of a writer refers to a change that another one has not made yet. It would take effect
    /// when that change arrives. No contribution may be folded.
    fn refers_ahead(&self, _writer: u64, _last_sequence: LastSequence<'_>) -> bool {
        false
    }

    /// Returns the value to which all contributions add up.
    fn value(&mut self) -> F;

    fn can_fold(&self) -> bool {
        true
    }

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

    /// Returns the value without its changes.
    fn shown(&self, written: &[u8]) -> Result<Bytes, String>;

    fn as_new(&self, written: &[u8]) -> Result<Bytes, String>;

    /// Also receives the new contribution.
    fn contribute(&mut self, written: &[u8], write: OwnWrite) -> Result<Bytes, String>;

    /// Does the same, and also returns the inverse.
    fn contribute_undoably(&mut self, written: &[u8], write: OwnWrite) -> Result<(Bytes, Bytes), String>;

    fn withdraw(&mut self, inverse: &[u8], write: OwnWrite) -> Result<Bytes, String>;

    fn refers_ahead(&self, writer: u64, last_sequence: LastSequence<'_>) -> bool;

    fn value(&mut self) -> Result<Bytes, String>;

    fn fold(&mut self, writers: &[u64]) -> Result<Bytes, String>;

    fn read_fold(&mut self, fold: &[u8]) -> Result<(), String>;

    fn must_unfold(&self) -> bool;

    fn forget_fold(&mut self);
}

pub(super) struct Encoded<F: Merge>(pub(super) F::Joined);

impl<F: Merge> Encoded<F> {
    fn fitting(&mut self, written: &[u8]) -> Result<F, String> {
        let written = decode_field(written)?;
        if !self.0.fits(&written) {
            return Err("its edits are those of another text than the stored one".to_owned());
        }
        Ok(written)
    }

    /// Receives a contribution of this copy, and returns its bytes.
    fn receive_own(
        &mut self,
        write: OwnWrite,
        mut contribution: <F::Joined as Joined<F>>::Contribution,
    ) -> Result<Bytes, String> {
        let encoded = F::Joined::encode(&mut contribution)?;
        self.0.receive(write.writer, contribution);
        Ok(encoded)
    }
}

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

    fn shown(&self, written: &[u8]) -> Result<Bytes, String> {
        let mut shown = decode_field::<F>(written)?;
        shown.__forget_changes();
        encode(&shown)
    }

    fn as_new(&self, written: &[u8]) -> Result<Bytes, String> {
        encode(&decode_field::<F>(written)?.__as_new())
    }

    fn contribute(&mut self, written: &[u8], write: OwnWrite) -> Result<Bytes, String> {
        let written = self.fitting(written)?;
        let contribution = self.0.contribute(&written, write);
        self.receive_own(write, contribution)
    }

    fn contribute_undoably(&mut self, written: &[u8], write: OwnWrite) -> Result<(Bytes, Bytes), String> {
        let written = self.fitting(written)?;
        let (contribution, inverse) = self.0.contribute_undoably(&written, write);
        Ok((self.receive_own(write, contribution)?, encode(&inverse)?))
    }

    fn withdraw(&mut self, inverse: &[u8], write: OwnWrite) -> Result<Bytes, String> {
        let contribution = self.0.withdraw(decode(inverse)?, write);
        self.receive_own(write, contribution)
    }

    fn refers_ahead(&self, writer: u64, last_sequence: LastSequence<'_>) -> bool {
        self.0.refers_ahead(writer, last_sequence)
    }

    fn value(&mut self) -> Result<Bytes, String> {
        encode(&self.0.value())
    }

    fn fold(&mut self, writers: &[u64]) -> Result<Bytes, String> {
        if !self.0.can_fold() {
            return Err("an undo may need the single contributions".to_owned());
        }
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

/// What the undo of one write needs, for each merged field.
pub struct Inverse(Vec<Bytes>);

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
            let Some(written) = self.changed_parts(value)? else { return Ok(None) };
            let parts = self.0.iter_mut().zip(&written).map(|(field, written)| field.contribute(written, write));
            encode(&parts.collect::<Result<Vec<Bytes>, String>>()?).map(Some)
        })
    }

    /// Like `contribute`, for a write that may be undone.
    pub fn contribute_undoably(&mut self, value: &[u8], write: OwnWrite) -> Result<Option<(Bytes, Inverse)>, String> {
        catch_panic(|| {
            let Some(written) = self.changed_parts(value)? else { return Ok(None) };
            let both =
                self.0.iter_mut().zip(&written).map(|(field, written)| field.contribute_undoably(written, write));
            let (parts, inverses): (Vec<Bytes>, _) = both.collect::<Result<_, String>>()?;
            Ok(Some((encode(&parts)?, Inverse(inverses))))
        })
    }

    /// Undoes such a write, and returns the new contribution of the writer. After an error, `self` must be dropped.
    pub fn withdraw(&mut self, Inverse(inverses): &Inverse, write: OwnWrite) -> Result<Bytes, String> {
        catch_panic(|| {
            let parts = self.0.iter_mut().zip(inverses).map(|(field, inverse)| field.withdraw(inverse, write));
            encode(&parts.collect::<Result<Vec<Bytes>, String>>()?)
        })
    }

    /// Returns the merged fields of a value, unless none of them has a change.
    fn changed_parts(&self, value: &[u8]) -> Result<Option<Vec<Bytes>>, String> {
        let written = parts::merged_parts(value, self.0.len())?;
        let mut is_changed = false;
        for (field, written) in self.0.iter().zip(&written) {
            is_changed |= field.is_changed(written)?;
        }
        Ok(is_changed.then_some(written))
    }

    /// See [`Joined::refers_ahead`].
    pub fn refers_ahead(&self, writer: u64, last_sequence: LastSequence<'_>) -> bool {
        catch_panic(|| Ok(self.0.iter().any(|field| field.refers_ahead(writer, last_sequence)))).unwrap_or(true)
    }

    /// Returns the stored value of the record with these plain fields.
    pub fn value(&mut self, plain: &[u8]) -> Result<Bytes, String> {
        catch_panic(|| {
            let fields: Result<Vec<Bytes>, String> = self.0.iter_mut().map(|field| field.value()).collect();
            parts::joined(plain, &fields?).map(Bytes::from)
        })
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
