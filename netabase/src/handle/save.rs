//! The one way in which a call changes an eventually consistent record that it must read first.
//!
//! ```text
//! read ─▶ the change of the call ─▶ write
//!   ▲                                 │
//!   └──── another write was first ────┘
//! ```

use bytes::Bytes;
use futures::future::BoxFuture;

use super::origin::Origin;
use crate::command::{Applied, Write};
use crate::error::{Error, Result};
use crate::eventual::Basis;
use crate::read::StoredType;

/// Where a call reads and writes, with its request id and its rights.
pub(super) trait Target: Sync {
    fn read_value(&self, record: StoredType, key: Vec<u8>) -> BoxFuture<'_, Result<Option<Bytes>>>;

    fn write_on(&self, basis: Basis, write: Write) -> BoxFuture<'_, Result<Applied>>;
}

impl Target for Origin {
    fn read_value(&self, record: StoredType, key: Vec<u8>) -> BoxFuture<'_, Result<Option<Bytes>>> {
        Box::pin(self.get(record, key))
    }

    fn write_on(&self, basis: Basis, write: Write) -> BoxFuture<'_, Result<Applied>> {
        self.write_eventual(None, basis, write)
    }
}

/// What a call makes of the stored value.
pub(super) enum Change {
    None,
    /// Takes the place of the value that was read. If there was none, the key must still have none.
    Replace(Bytes),
    /// Is stored whatever the key has by then.
    Put(Basis, Bytes),
}

/// Stores a change of the record with this key. Returns `None` for [`Change::None`].
pub(super) async fn save<Fut: Future<Output = Result<Change>>>(
    target: &dyn Target,
    record_type: StoredType,
    key: &[u8],
    change: impl Fn(Option<Bytes>) -> Fut,
) -> Result<Option<Applied>> {
    let record = record_type.id;
    let mut was_insert_refused = false;
    loop {
        let stored = target.read_value(record_type, key.to_vec()).await?;
        let (basis, write) = match (change(stored.clone()).await?, stored) {
            (Change::None, _) => return Ok(None),
            (Change::Put(basis, value), _) => (basis, Write::Put { record, value }),
            (Change::Replace(value), Some(stored)) => (Basis::Stored(stored), Write::Put { record, value }),
            // The rules hide the record, so no insert would ever succeed.
            (Change::Replace(value), None) if was_insert_refused => (Basis::Nothing, Write::Put { record, value }),
            (Change::Replace(value), None) => (Basis::Nothing, Write::Insert { record, value }),
        };

        let is_insert = matches!(write, Write::Insert { .. });
        was_insert_refused = match target.write_on(basis, write).await {
            Err(Error::Conflict) => false,
            Err(Error::AlreadyExists { .. }) if is_insert => true,
            outcome => return outcome.map(Some),
        };
    }
}

/// A put finds an existing record in its way only if that may have replaced the one which it has read.
pub(super) fn explain_replaced(error: Error) -> Error {
    let Error::AlreadyExists { record, .. } = error else { return error };
    let reason = format!(
        "the key of this `{record}` was used again after a removal, and its record may have other readers than the one that you \
         have read: read it again, or store yours under a new key"
    );
    Error::InvalidCall { call: "write", reason }
}
