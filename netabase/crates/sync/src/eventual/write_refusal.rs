//! Why the members did not accept a write of a device.

use serde::{Deserialize, Serialize};

/// Why the members did not accept a write that a device had made in its copy. See `RefusedWrite`.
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
    /// The write has changed merged fields of a record that someone else has removed.
    #[error("the record was removed meanwhile: create it again")]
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
}
