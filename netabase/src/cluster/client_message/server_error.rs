//! The errors that a member sends to a client.

use serde::{Deserialize, Serialize};

use crate::error::{Cause, Error, Reason};
use crate::network::ClusterId;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ServerError {
    /// The member has not applied everything that the client has seen. Another member may have.
    Behind,
    /// The member is stopping, or cannot serve. Another member may.
    Elsewhere {
        reason: Reason,
    },
    /// The lease has ended, or never existed.
    NoLease,
    NoQuorum,
    /// The client was removed from the cluster.
    Removed,
    /// The cluster does not know the client, and this member has all admissions.
    NotAClient,
    InviteExpired,
    Compacted {
        oldest: u64,
    },
    Overloaded {
        limit: u64,
    },
    NotAuthorized {
        reason: Reason,
    },
    /// The member belongs to this other cluster.
    OtherCluster {
        cluster: ClusterId,
    },
    /// The first difference between the schemas of the member and the client.
    SchemaMismatch {
        member: String,
        client: String,
    },
    Codec {
        record: String,
        reason: String,
    },
    /// A query continues after a record that is not in its index.
    After {
        reason: String,
    },
    TransactionTooLarge {
        reason: String,
    },
    /// The request is invalid.
    Malformed {
        reason: String,
    },
    /// The index does not contain every record yet, at any member.
    IndexNotReady {
        record: String,
        index: String,
    },
    /// The write may have been made.
    OutcomeUnknown,
    /// The request of an admin has failed, for a reason that asking again does not change.
    Failed {
        reason: String,
    },
    /// The index cannot be built.
    ConversionStuck {
        record: String,
        records: u64,
        reason: String,
    },
    /// The conditions or the groups of a query cannot be used.
    InvalidQuery {
        reason: String,
    },
    /// The rules wait for migration steps.
    MigrationPending {
        record: String,
    },
}

impl ServerError {
    pub(crate) fn malformed(reason: impl Into<String>) -> Self {
        ServerError::Malformed { reason: reason.into() }
    }

    pub(crate) fn is_login_refused(&self) -> bool {
        matches!(self, ServerError::NotAuthorized { reason } if reason.cause() == Some(&Cause::LoginRefused))
    }
}

impl From<Error> for ServerError {
    fn from(error: Error) -> Self {
        match error {
            Error::NoQuorum | Error::Timeout | Error::ConnectionLost => ServerError::NoQuorum,
            Error::Compacted { oldest } => ServerError::Compacted { oldest },
            Error::Overloaded { limit, .. } => ServerError::Overloaded { limit: limit as u64 },
            Error::Codec { record, reason } => ServerError::Codec { record, reason },
            Error::InvalidCall { call: "query", reason } => ServerError::InvalidQuery { reason },
            Error::InvalidCall { reason, .. } => ServerError::After { reason },
            Error::TransactionTooLarge { reason } => ServerError::TransactionTooLarge { reason },
            Error::IndexNotReady { record, index } => ServerError::IndexNotReady { record, index },
            Error::ConversionStuck { record, records, reason } => {
                ServerError::ConversionStuck { record, records, reason }
            }
            // Only the answer to a greeting refuses a token. A watch then waits for a new one, and does not end.
            Error::NotAuthorized { reason } if reason.cause() == Some(&Cause::LoginRefused) => {
                ServerError::Elsewhere { reason }
            }
            Error::NotAuthorized { reason } => ServerError::NotAuthorized { reason },
            Error::MigrationPending { record } => ServerError::MigrationPending { record },
            Error::Network { reason } if reason.cause().is_some() => ServerError::Elsewhere { reason },
            Error::Storage { reason, source: Some(source) } if source.downcast_ref() == Some(&Cause::LackOfSpace) => {
                ServerError::Elsewhere { reason: Reason::new(Cause::LackOfSpace, reason) }
            }
            other => ServerError::Elsewhere { reason: other.to_string().into() },
        }
    }
}
