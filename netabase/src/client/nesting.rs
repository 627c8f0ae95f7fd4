//! Marks the calls inside the closure of a transaction.
//!
//! A client runs a limited number of transactions at a time. A transaction inside another one must not wait for a place,
//! because the outer ones may hold all places until it has finished.

tokio::task_local! {
    static IS_NESTED: bool;
}

/// Returns whether the closure of a transaction is polling the caller.
pub(crate) fn is_nested() -> bool {
    IS_NESTED.try_with(|is_nested| *is_nested).unwrap_or(false)
}

/// Runs a future for which [`is_nested`] returns this value, regardless of the task that polls it.
pub(crate) fn with_nesting<F: Future>(is_nested: bool, future: F) -> impl Future<Output = F::Output> {
    IS_NESTED.scope(is_nested, future)
}
