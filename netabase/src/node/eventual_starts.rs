//! Detects that the `eventual.redb` of a member was removed, or replaced by a copy from before its last start.
//!
//! Both stores count the starts. `eventual.redb` counts first, so no crash leaves it with the smaller number.

use bytes::Bytes;

use crate::error::Result;
use crate::storage::{Store, layout};

pub(crate) const EVENTUAL_IS_OLDER: &str = "`eventual.redb` is missing or older than the other files";
pub(crate) const REFETCH_EVENTUAL: &str = "A running node fetches these records from the other nodes. Records that only this \
    node had are lost, unless you put the newest file back or restore a backup";

pub(super) fn is_older(replicated: &Store, eventual: Option<&Store>) -> Result<bool> {
    Ok(eventual.map_or(Ok(0), starts)? < starts(replicated)?)
}

pub(super) fn count_start(replicated: &mut Store, eventual: &mut Store) -> Result<()> {
    let count = starts(replicated)?.max(starts(eventual)?).saturating_add(1);
    let row = Bytes::copy_from_slice(&count.to_be_bytes());
    eventual.set_meta(layout::META_STARTS, row.clone())?;
    replicated.set_meta(layout::META_STARTS, row)
}

fn starts(store: &Store) -> Result<u64> {
    Ok(store.meta(layout::META_STARTS)?.and_then(|row| row[..].try_into().ok()).map_or(0, u64::from_be_bytes))
}
