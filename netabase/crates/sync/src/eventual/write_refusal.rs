//! Why the members did not accept a write of a device.

use serde::{Deserialize, Serialize};

/// Why a write that a copy had stored does not count. See `RefusedWrite`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum WriteRefusal {
    /// The user has no access to the scope.
    #[error("this user has no access to the scope: ask for it")]
    Denied,
    /// The user may only read the scope.
    #[error("this user may only read the scope: ask for the right to write")]
    ReadOnly,
    /// The write rule of the record type has returned `false`, or there is none.
    #[error("the rules of the cluster do not allow this change")]
    NotAllowed,
    /// The write has changed a record that someone else has removed.
    #[error("the record was removed meanwhile: retry the write to bring it back, or dismiss it")]
    Removed,
    /// The scope has reached its size limit.
    #[error("the scope is full ({bytes_max} bytes): remove records, or raise `ScopeLimits::scope_bytes_max`")]
    ScopeFull {
        /// The limit.
        bytes_max: u64,
    },
    /// The member cannot store the record, for example because of its version or its size.
    #[error("the member cannot store the write: {reason}")]
    Invalid {
        /// The cause.
        reason: String,
    },
    /// The write has removed a record that had a change which this device had not received. The record stays whole.
    #[error(
        "the record was changed meanwhile, so it was not removed: retry the write to remove it anyway, or dismiss it"
    )]
    Changed,
}
