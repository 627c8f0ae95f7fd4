//! Why a node stopped by itself. It is kept, so that every later call can return it.

use std::sync::Arc;

use super::Error;

/// Why a node stopped by itself.
#[derive(Clone, Debug)]
pub struct NodeFailure(Arc<Error>);

impl NodeFailure {
    pub fn of(error: &Error) -> Self {
        NodeFailure(Arc::new(copy_of(error)))
    }

    pub fn to_error(&self) -> Error {
        copy_of(&self.0)
    }

    /// Whether the local records are wrong or obsolete. After any other failure they stay readable.
    pub fn invalidates_records(&self) -> bool {
        matches!(*self.0, Error::Quarantined { .. } | Error::Superseded { .. })
    }
}

/// Copies an error that stops a node, without its source. Any other error becomes a failure of the storage.
fn copy_of(error: &Error) -> Error {
    match error {
        Error::Removed => Error::Removed,
        Error::Quarantined { round } => Error::Quarantined { round: *round },
        Error::Superseded { cluster, aside } => Error::Superseded { cluster: cluster.clone(), aside: aside.clone() },
        Error::SchemaMismatch { ours, theirs } => Error::SchemaMismatch { ours: ours.clone(), theirs: theirs.clone() },
        Error::Configuration { option, reason } => Error::Configuration { option, reason: reason.clone() },
        Error::Storage { reason, .. } => Error::Storage { reason: reason.clone(), source: None },
        other => Error::Storage { reason: other.to_string(), source: None },
    }
}
