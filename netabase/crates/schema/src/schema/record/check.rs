//! The function of `#[netabase(check = …)]`.
//!
//! Invariant: only a writer runs it, or the member that takes the write of a client or a device. The log and the copies of other
//! nodes store each accepted value, so programs with different checks keep the same records.

use std::convert::Infallible;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;

use super::{Record, RecordVtable};
use crate::error::Error;

/// The message may quote a large field, and a member sends one for each refused write.
const REASON_BYTES_MAX: usize = 1_024;

/// Decodes a stored value of this version or an earlier one, and runs the function. May panic.
pub(super) type ValueCheck = fn(value: &[u8]) -> Result<(), String>;

/// The signature of a check. The lifetime lets its error borrow from the record.
#[diagnostic::on_unimplemented(
    message = "this function cannot check `{R}`",
    label = "write it as `fn(record: &{R}) -> Result<(), String>`",
    note = "return `Ok(())` to accept the record. The error can have any type with `Display`"
)]
pub trait CheckFunction<'r, R, Kind> {
    #[doc(hidden)]
    fn run(self, record: &'r R) -> Result<(), String>;
}

#[diagnostic::do_not_recommend]
impl<'r, R: 'r, F: FnOnce(&'r R) -> Result<(), E>, E: Display> CheckFunction<'r, R, ()> for F {
    fn run(self, record: &'r R) -> Result<(), String> {
        self(record).map_err(|error| error.to_string())
    }
}

/// With only one `impl`, the compiler would explain the mismatch instead, and advise a closure or another wrong argument.
#[diagnostic::do_not_recommend]
impl<R, F: AsRef<Infallible>> CheckFunction<'_, R, Infallible> for F {
    fn run(self, _: &R) -> Result<(), String> {
        match *self.as_ref() {}
    }
}

/// Adds the check to the vtable of a record type.
#[doc(hidden)]
#[must_use]
pub const fn checked<R: Record>(vtable: RecordVtable) -> RecordVtable {
    RecordVtable { check: Some(|value| R::__decode(value).map_or(Ok(()), |record| record.__check())), ..vtable }
}

impl RecordVtable {
    /// Returns why the check refuses a stored value of any version. One that this program cannot decode is left to the write.
    pub fn failed_check(&self, value: &[u8]) -> Option<String> {
        let check = self.check?;
        let verdict = catch_unwind(AssertUnwindSafe(|| check(value)));

        let mut reason =
            verdict.unwrap_or_else(|_| Err("its check has panicked: correct that function".to_owned())).err()?;
        let end = (0..=REASON_BYTES_MAX.min(reason.len())).rfind(|at| reason.is_char_boundary(*at));
        reason.truncate(end.unwrap_or(0));
        Some(reason)
    }

    /// The same for a change to only the merged fields. Concurrent ones may have made the record invalid, and each key must still count.
    pub fn newly_failed_check(&self, before: Option<&Bytes>, value: &[u8]) -> Option<String> {
        self.failed_check(value).filter(|_| before.is_none_or(|before| self.failed_check(before).is_none()))
    }

    /// Returns the result of `failed_check` as an error.
    pub fn check_value(&self, value: &[u8]) -> Result<(), Error> {
        match self.failed_check(value) {
            Some(reason) => Err(Error::CheckFailed { record: self.name.to_owned(), reason }),
            None => Ok(()),
        }
    }
}
