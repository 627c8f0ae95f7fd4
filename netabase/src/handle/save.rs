//! The one way in which a call changes a stored eventually consistent record.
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
    Replace(Bytes),
    /// This value has another key.
    Move(Bytes),
}

/// Stores a change of the record with this key. Returns `None` if there is no record, and for [`Change::None`].
pub(super) async fn save<Fut: Future<Output = Result<Change>>>(
    target: &dyn Target,
    record_type: StoredType,
    key: &[u8],
    change: impl Fn(Bytes) -> Fut,
) -> Result<Option<Applied>> {
    let record = record_type.id;
    while let Some(stored) = target.read_value(record_type, key.to_vec()).await? {
        let (basis, write) = match change(stored.clone()).await? {
            Change::None => break,
            Change::Replace(value) => (Basis::Stored(stored), Write::Put { record, value }),
            Change::Move(value) => {
                (Basis::Move { key: Bytes::copy_from_slice(key), stored }, Write::Insert { record, value })
            }
        };
        match target.write_on(basis, write).await {
            Err(Error::Conflict) => {}
            outcome => return outcome.map(Some),
        }
    }
    Ok(None)
}

/// The error of `save_changes` for a key without a record.
pub(super) fn nothing_to_save(record: &str) -> Error {
    let reason = format!(
        "this `{record}` was removed, or has not reached this copy yet, so nothing was stored: keep your version, and restore the \
         record or insert yours under a new key"
    );
    Error::InvalidCall { call: "save_changes", reason }
}

/// The error of `move_record` for a change that keeps the key.
pub(super) fn key_is_kept(record: &str) -> Error {
    let reason = format!("the `{record}` has kept its key: change a key field, or call `update_record`");
    Error::InvalidCall { call: "move_record", reason }
}
