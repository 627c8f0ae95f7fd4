//! The requirements on two versions of a record type. Each has its own trait, so that each mistake gives exactly one error,
//! with its own message.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::key::Key;
use super::record::Record;
use crate::error::{Error, Result};

/// Requires `From<Before>`, to read records that were stored in the previous version.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be created from `{Before}`, its previous version",
    label = "add `impl From<{Before}> for {Self}`",
    note = "records that were stored as `{Before}` are converted when they are read"
)]
pub trait UpgradeFrom<Before>: Sized {
    #[doc(hidden)]
    fn __made_from(before: Before, record: &str) -> Result<Self>;
}

#[diagnostic::do_not_recommend]
impl<Before, T: From<Before>> UpgradeFrom<Before> for T {
    fn __made_from(before: Before, record: &str) -> Result<Self> {
        // The message of the panic may quote the record, and this error can reach users who may not read that.
        catch_unwind(AssertUnwindSafe(|| before.into())).map_err(|_| Error::Codec {
            record: record.to_owned(),
            reason: "the `From` or the `retyped` function of a later version panicked, and printed its message to standard error".to_owned(),
        })
    }
}

/// Requires `Into<Before>`, to write records in the previous version. Only for records with `#[netabase(into = …)]`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be converted to `{Before}`, its previous version",
    label = "add `impl From<{Self}> for {Before}`, or remove `into`",
    note = "records are written as `{Before}` until every member of the cluster can read `{Self}`"
)]
pub trait DowngradeTo<Before>: Sized {
    #[doc(hidden)]
    fn __written_as(self) -> Before;
}

#[diagnostic::do_not_recommend]
impl<Before, T: Into<Before>> DowngradeTo<Before> for T {
    fn __written_as(self) -> Before {
        self.into()
    }
}

/// Requires that the key has the same field types as the key of the previous version.
#[diagnostic::on_unimplemented(
    message = "the key of a record cannot change between versions",
    label = "the key of this version has other types",
    note = "declare the same `key` fields in both versions; to change the key, store the record under a new `name` and \
            copy the records, for an agreed type in a migration step (`Migrations::for_each`)"
)]
pub trait SameKeyAs<Parts> {
    /// Generated code names this constant, so that the compiler checks the bound.
    #[doc(hidden)]
    const SAME: () = ();
}

/// Fails if a hand-written `From` has changed the key of a stored value. A caller that stored the result would replace another record.
#[doc(hidden)]
pub fn with_same_key<R: Record>(converted: Result<R>, stored: &[u8]) -> Result<R> {
    let converted = converted?;
    if R::__VTABLE.stored_rows(stored).is_ok_and(|(_, rows)| rows.key != converted.key().to_bytes()) {
        return Err(Error::Codec { record: R::NAME.to_owned(), reason: "its `From` changes the key".to_owned() });
    }
    Ok(converted)
}
