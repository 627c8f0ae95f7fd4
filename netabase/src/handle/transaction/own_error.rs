//! Carries the caller's own error from the closure of a transaction to its result.

use std::sync::Mutex;

use crate::error::{Error, Result};
use crate::sync::lock;

/// The error of the last run of the closure that has failed.
pub(in crate::handle) struct OwnError<E>(Mutex<Option<E>>);

impl<E: From<Error>> OwnError<E> {
    pub(in crate::handle) fn new() -> Self {
        OwnError(Mutex::new(None))
    }

    /// Runs the closure once. Keeps its error, and aborts the transaction instead.
    pub(in crate::handle) async fn keep<T>(&self, run: impl Future<Output = Result<T, E>>) -> Result<T> {
        run.await.map_err(|error| {
            *lock(&self.0) = Some(error);
            Error::abort("its closure returned an error")
        })
    }

    pub(in crate::handle) fn restore<T>(&self, result: Result<T>) -> Result<T, E> {
        result.map_err(|error| match (error, lock(&self.0).take()) {
            (Error::Aborted(_), Some(own)) => own,
            (error, _) => error.into(),
        })
    }
}
