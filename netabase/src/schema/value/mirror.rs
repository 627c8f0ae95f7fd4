//! Records with `#[netabase(store)]` on a field that their own `Serialize` or `Deserialize` skips.
//!
//! The derive generates a mirror of the struct without those attributes, and serde's `remote` derives the code for it.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::schema::record::Record;

/// The type that serde sees when the record `R` is stored: `R` itself, or [`Mirrored<R>`].
#[doc(hidden)]
pub trait StoredAs<R> {
    fn lend<T>(record: &R, borrow: impl FnOnce(&Self) -> T) -> T;
    fn as_record(&self) -> &R;
    fn into_record(self) -> R;
}

impl<R> StoredAs<R> for R {
    fn lend<T>(record: &R, borrow: impl FnOnce(&Self) -> T) -> T {
        borrow(record)
    }

    fn as_record(&self) -> &R {
        self
    }

    fn into_record(self) -> R {
        self
    }
}

/// Serializes and deserializes a record through its mirror.
#[doc(hidden)]
pub trait Mirror: Sized {
    fn write<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error>;
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>;
}

#[doc(hidden)]
#[derive(Debug)]
pub struct Mirrored<R>(R);

impl<R: Record> StoredAs<R> for Mirrored<R> {
    fn lend<T>(record: &R, borrow: impl FnOnce(&Self) -> T) -> T {
        borrow(&Mirrored(record.__clone()))
    }

    fn as_record(&self) -> &R {
        &self.0
    }

    fn into_record(self) -> R {
        self.0
    }
}

impl<R: Mirror> Serialize for Mirrored<R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.write(serializer)
    }
}

impl<'de, R: Mirror> Deserialize<'de> for Mirrored<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        R::read(deserializer).map(Mirrored)
    }
}
