//! The state that a member keeps for a transaction of a client.

use bytes::Bytes;

use crate::cluster::client_message::ServerError;
use crate::command::{Refusal, Transaction};
use crate::rights::GuardedTransaction;

/// One run of a closure that executes at the client.
#[derive(Debug)]
pub(super) struct TransactionRun {
    pub(super) open_transaction: GuardedTransaction,
    /// Why each write so far was refused; `None` if it was not.
    pub(super) refusals: Vec<Option<Refusal>>,
    /// Whether any write was refused because of an expired record that is not removed yet.
    pub(super) blocked_by_expired: bool,
    /// Whether its view has each write that was acknowledged before its first step.
    pub(super) is_current: bool,
    /// How much its reads and writes take in an entry, approximately.
    pub(super) bytes: usize,
}

impl TransactionRun {
    pub(super) fn new(open_transaction: GuardedTransaction, is_current: bool) -> Self {
        TransactionRun { open_transaction, refusals: Vec::new(), blocked_by_expired: false, is_current, bytes: 0 }
    }

    /// Returns what the run has read so far, as an encoded transaction.
    pub(super) fn notes(&self) -> Bytes {
        Transaction { reads: self.open_transaction.visible_reads(), ..Transaction::default() }.to_bytes()
    }

    /// Fails once the transaction does not fit into an entry any more, which also bounds its memory.
    pub(super) fn add_bytes(&mut self, bytes: usize, bytes_max: usize) -> Result<(), ServerError> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes <= bytes_max {
            return Ok(());
        }
        Err(ServerError::TransactionTooLarge {
            reason: format!(
                "its reads and writes take more than the {bytes_max} bytes of one log entry: split it into several \
                 transactions"
            ),
        })
    }
}
