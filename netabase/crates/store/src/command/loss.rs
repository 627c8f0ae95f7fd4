//! Why a write to an eventually consistent record could lose the changes of others.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LossOfChanges {
    #[error(
        "its key has another one, and a put cannot replace merged fields: change it with `update_record`, `save_changes` or `open_text`, \
         or over HTTP with a patch"
    )]
    PutOverMergedFields,
    #[error("it has values in newer fields that this program cannot read: move it with an updated app")]
    IncompleteMove,
    #[error("its key has another record by now: store the refused one under a new key, and dismiss it")]
    RetryInOtherRecord,
}

impl LossOfChanges {
    pub(super) fn call(self) -> &'static str {
        match self {
            LossOfChanges::PutOverMergedFields => "put_record",
            LossOfChanges::IncompleteMove => "move_record",
            LossOfChanges::RetryInOtherRecord => "retry_refused_write",
        }
    }
}
