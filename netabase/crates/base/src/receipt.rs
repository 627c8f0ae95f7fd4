//! The result of a successful write.

/// Confirms that a write is durable.
///
/// A majority of the voters has synced the write to disk, and this node has applied it. For a
/// `Store`, the write is on its disk.
///
/// ```
/// # use netabase::prelude::*;
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64, balance: i64 }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
/// let first = db.put_record(Account { id: 7, balance: 10 }).await?;
/// let second = db.put_record(Account { id: 7, balance: 20 }).await?;
/// assert!(!first.existed() && second.existed());
/// assert!(first.round() < second.round());
/// # db.shutdown().await
/// # }
/// ```
#[derive(Clone, Copy, Debug, Eq)]
pub struct Receipt {
    round: u64,
    existed: bool,
    is_repetition: bool,
}

/// A repetition has the receipt of its first call.
impl PartialEq for Receipt {
    fn eq(&self, other: &Receipt) -> bool {
        self.round == other.round && self.existed == other.existed
    }
}

/// For the other crates of Netabase.
#[doc(hidden)]
impl Receipt {
    pub fn new(round: u64, existed: bool, is_repetition: bool) -> Self {
        Receipt { round, existed, is_repetition }
    }

    pub fn of(applied: impl Into<Receipt>) -> Self {
        applied.into()
    }

    /// Creates the receipt of a `Store`, which has no rounds.
    pub fn local(applied: impl Into<Receipt>) -> Self {
        Receipt { round: 0, ..applied.into() }
    }

    pub fn nothing() -> Self {
        Receipt { round: 0, existed: false, is_repetition: false }
    }

    /// Returns the receipt of an update that has found its record.
    pub fn of_update(self) -> Self {
        Receipt { existed: true, ..self }
    }

    /// Returns one receipt for the writes of both.
    pub fn and(self, other: Receipt) -> Self {
        Receipt { round: self.round.max(other.round), existed: self.existed || other.existed, is_repetition: false }
    }
}

impl Receipt {
    /// Returns the consensus round in which the write was decided. Later writes have higher rounds.
    ///
    /// `None` if nothing was written, or if the write was made by a `Store`.
    #[must_use]
    pub fn round(&self) -> Option<u64> {
        (self.round > 0).then_some(self.round)
    }

    /// Returns whether a record with this key existed before the write. After `put_records`: whether any of them did.
    ///
    /// An expired record (`ttl`) can count until it is removed from the disk.
    #[must_use]
    pub fn existed(&self) -> bool {
        self.existed
    }

    /// Returns whether an earlier call under the same request id has made this write. This call has then changed nothing.
    ///
    /// A successful write to an eventually consistent record always has `false`.
    #[must_use]
    pub fn is_repetition(&self) -> bool {
        self.is_repetition
    }
}
