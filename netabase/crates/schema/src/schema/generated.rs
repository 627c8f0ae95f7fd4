//! Keys that Netabase generates: numbers from the log, and UUIDs of version 7.
//!
//! Until a record has its key, that field holds a *placeholder*: 0, or the nil UUID. No put creates a record under it, since each new
//! record would replace the one before. The caller checks that, and not the log: programs with one stored schema may differ in
//! `generated`.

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

/// Returns whether this encoded key of a type with generated keys is the placeholder.
pub fn is_placeholder(key: &[u8]) -> bool {
    key.iter().all(|byte| *byte == 0)
}

/// Returns the encoded key of a record, if that is the placeholder of a generated key.
pub fn placeholder_of<R: Record>(record: &R) -> Option<Vec<u8>> {
    if !R::__VTABLE.generated {
        return None;
    }
    let key = record.key().to_bytes();
    is_placeholder(&key).then_some(key)
}

/// The error for a put under the placeholder, if that key has no record.
pub fn put_would_create(record: &str) -> Error {
    let reason = format!(
        "this `{record}` has the placeholder of a generated key, so new records would replace each other: store it with \
         `create_record` or `create_records`. To keep this key, use `insert_record`, or `import_records` for an eventually \
         consistent type"
    );
    Error::InvalidCall { call: "put_record", reason }
}

/// The error for the insert of an eventually consistent record under the placeholder.
pub fn insert_would_merge(record: &str) -> Error {
    let reason = format!(
        "this `{record}` has the placeholder of a generated key, so the new records of two copies would merge: store it with \
         `create_record`, or with `import_records` to keep this key"
    );
    Error::InvalidCall { call: "insert_record", reason }
}

/// Refuses a second record with the placeholder in one call. Even if that key has a record, only one of them could be stored.
#[derive(Debug)]
pub struct OnePlaceholder {
    record: &'static str,
    has_generated_key: bool,
    is_used: bool,
}

impl OnePlaceholder {
    pub fn new(record: &'static str, has_generated_key: bool) -> Self {
        OnePlaceholder { record, has_generated_key, is_used: false }
    }

    pub fn of<R: Record>() -> Self {
        OnePlaceholder::new(R::NAME, R::__VTABLE.generated)
    }

    /// Takes the encoded key of the next record.
    pub fn check(&mut self, key: &[u8]) -> Result<()> {
        if !self.has_generated_key || !is_placeholder(key) {
            return Ok(());
        }
        if self.is_used {
            let reason = format!(
                "several records of `{}` have the placeholder of a generated key, so only one would remain: create each new \
                 record, so that it gets a key of its own",
                self.record
            );
            return Err(Error::InvalidCall { call: "write", reason });
        }

        self.is_used = true;
        Ok(())
    }
}
