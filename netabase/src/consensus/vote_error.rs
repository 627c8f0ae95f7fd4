//! The reasons why a vote does not count.

use std::sync::Arc;

use super::constraints::Phase1Violation;
use super::guard::GuardRefusal;
use super::log::NotLogged;
use crate::network::RequestError;
use crate::schema::codec::CodecError;

/// Why a voter's answer does not count.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum VoteError {
    #[error(transparent)]
    NotLogged(#[from] NotLogged),
    #[error(transparent)]
    Network(#[from] RequestError),
    #[error("{0}")]
    Codec(Arc<CodecError>),
    #[error(transparent)]
    GuardRefusal(#[from] GuardRefusal),
    #[error(transparent)]
    Phase1Violation(#[from] Phase1Violation),
    #[error("the answer is from another cluster or epoch")]
    Foreign,
    #[error("the peer's data directory was replaced since its votes were first counted")]
    OtherIncarnation,
    #[error("the quorum was complete without this promise")]
    Surplus,
    #[error("a quorum agreed without this voter")]
    Outvoted,
    #[error("the voter lags too far to vote, or its disk hangs")]
    Withheld,
}

impl From<CodecError> for VoteError {
    fn from(error: CodecError) -> Self {
        VoteError::Codec(Arc::new(error))
    }
}
