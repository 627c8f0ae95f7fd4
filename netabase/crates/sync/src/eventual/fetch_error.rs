//! The error of a fetch or an audit.

use super::local_copy::RefusedRow;
use crate::error::Error;
use crate::network::RequestError;

/// Why a fetch from a peer ended early. The next one continues at its checkpoint.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
    #[error("the peer does not answer: {0}")]
    Network(#[from] RequestError),
    #[error("the answer is invalid")]
    Invalid,
    #[error("the peer lacks removals and fetches them first")]
    Behind,
    #[error("the peer has dropped the view of this fetch")]
    Expired,
    #[error("the difference may be a large push that is crossing the link")]
    Busy,
    #[error("a row was refused: {0}")]
    Refused(RefusedRow),
    #[error(
        "this program has {ours} and the peer has {theirs}, so this node takes no records from it: a struct was changed \
         without a new version; undo that change, or declare it with `since` or `retyped`, or with `version` and `from`"
    )]
    OtherSchema { ours: String, theirs: String },
    /// No peer has everything of a writer whose disk was lost, so they send each other its rows again and again.
    #[error("all rows are known")]
    Known,
    #[error("{0}")]
    Disk(#[from] Error),
}
