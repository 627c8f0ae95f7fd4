//! Turns panics of the engine libraries, which damaged files can cause, into errors.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::engine::StoreError;

/// Runs a call into a library that reads or writes its files.
///
/// The caller must make sure that nothing which a panic may have left in an inconsistent state is used again.
pub fn catch_panic<T>(doing: &'static str, call: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
    catch_unwind(AssertUnwindSafe(call))
        .unwrap_or_else(|panic| Err(StoreError::Damaged(format!("{doing} failed: {}", panic_message(&*panic)))))
}

/// Like [`catch_panic`], for a call that reads pages of redb. The text of such a panic, like "entered unreachable code", names no cause.
pub(super) fn catch_page_panic<T>(call: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
    catch_unwind(AssertUnwindSafe(call))
        .unwrap_or_else(|_| Err(StoreError::Damaged("a page cannot be decoded".to_owned())))
}

pub fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}
