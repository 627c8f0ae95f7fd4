//! Why a request to a member has failed.

use crate::cluster::client_message::ServerError;

/// Why a request has no usable answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RequestFailure {
    /// The member has not received the request.
    NotSent,
    /// The member may have executed the request.
    Lost,
    /// The member serves no request of this client at the moment.
    Refused(String),
    /// The member answered with an error.
    ServerError(ServerError),
}

impl RequestFailure {
    /// Returns whether the member will refuse every further request, whatever this client does.
    pub(super) fn is_permanent(&self) -> bool {
        matches!(
            self,
            RequestFailure::ServerError(
                ServerError::NotAClient
                    | ServerError::InviteExpired
                    | ServerError::SchemaMismatch { .. }
                    | ServerError::OtherCluster { .. }
            )
        )
    }
}

/// Why a read failed. One read can serve several callers, so this can be cloned, unlike the error that they get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ReadFailure {
    /// The client has ended.
    Ended,
    /// No member has answered in time.
    NoMember,
    /// The members that answer lack rounds that this client has already seen.
    OutdatedMembers,
    Request(RequestFailure),
}
