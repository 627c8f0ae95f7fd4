//! Why a node stopped by itself. It is kept, so that every later call can return it.

use super::Error;

/// Why a node stopped by itself.
#[derive(Clone, Debug)]
pub(crate) enum NodeFailure {
    Storage(String),
    /// This node left the cluster.
    Removed,
    /// A majority of the voters holds other records than this node.
    Quarantined {
        round: u64,
    },
    /// This node is a member of another cluster.
    Superseded {
        cluster: String,
        aside: String,
    },
    /// An option differs from that of the other members.
    Configuration {
        option: &'static str,
        reason: String,
    },
    /// The cluster writes records that this program cannot read.
    SchemaMismatch {
        ours: String,
        theirs: String,
    },
}

impl NodeFailure {
    pub(crate) fn of(error: &Error) -> Self {
        match error {
            Error::Removed => NodeFailure::Removed,
            Error::Quarantined { round } => NodeFailure::Quarantined { round: *round },
            Error::Superseded { cluster, aside } => {
                NodeFailure::Superseded { cluster: cluster.clone(), aside: aside.clone() }
            }
            Error::SchemaMismatch { ours, theirs } => {
                NodeFailure::SchemaMismatch { ours: ours.clone(), theirs: theirs.clone() }
            }
            Error::Configuration { option, reason } => NodeFailure::Configuration { option, reason: reason.clone() },
            Error::Storage { reason, .. } => NodeFailure::Storage(reason.clone()),
            other => NodeFailure::Storage(other.to_string()),
        }
    }

    pub(crate) fn to_error(&self) -> Error {
        match self {
            NodeFailure::Storage(reason) => Error::Storage { reason: reason.clone(), source: None },
            NodeFailure::Removed => Error::Removed,
            NodeFailure::Quarantined { round } => Error::Quarantined { round: *round },
            NodeFailure::Superseded { cluster, aside } => {
                Error::Superseded { cluster: cluster.clone(), aside: aside.clone() }
            }
            NodeFailure::Configuration { option, reason } => Error::Configuration { option, reason: reason.clone() },
            NodeFailure::SchemaMismatch { ours, theirs } => {
                Error::SchemaMismatch { ours: ours.clone(), theirs: theirs.clone() }
            }
        }
    }
}
