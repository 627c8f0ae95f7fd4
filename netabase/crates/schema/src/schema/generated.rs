//! Keys that Netabase generates: numbers from the log, and UUIDs of version 7.

use super::key::{Key, KeyForm};
use super::record::Record;
use crate::error::{Error, Result};

/// A record type with `#[netabase(key, generated)]`. `create_record` stores such a record under a new key.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no generated key",
    label = "expected a record with `#[netabase(key, generated)]`",
    note = "add `generated` to the key field of `{Self}`, or choose the key yourself and call `insert_record`"
)]
pub trait Generated: Record {
    #[doc(hidden)]
    fn __set_key(&mut self, key: Self::Key);
}

/// How the keys of a record type are generated.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Generator {
    Number,
    Uuid,
}

impl Generator {
    /// The derive has checked that a generated key has one of two types.
    pub fn of(form: &KeyForm) -> Generator {
        if form.bare() == u64::form() { Generator::Number } else { Generator::Uuid }
    }
}

/// Returns the record with this encoded key.
pub fn with_key<R: Generated>(mut record: R, mut key: &[u8]) -> Result<R> {
    let wrong = |error| Error::Codec { record: R::NAME.to_owned(), reason: format!("its new key: {error}") };
    record.__set_key(R::Key::decode(&mut key).map_err(wrong)?);
    Ok(record)
}
