//! Detects that the `eventual.redb` of a member was removed, or replaced by a copy from before its last start.
//!
//! That file and the node metadata both count the starts. `eventual.redb` counts first, so no crash leaves it with the smaller number.

use bytes::Bytes;

use super::metadata::NodeMetadata;
use crate::error::Result;
use crate::storage::{Store, layout};

pub(crate) const EVENTUAL_IS_OLDER: &str = "`eventual.redb` is missing or older than the other files";
pub(crate) const REFETCH_EVENTUAL: &str = "A running node fetches these records from the other nodes. Records that only this \
    node had are lost, unless you put the newest file back or restore a backup";

pub(super) fn is_older(metadata: &NodeMetadata, eventual: Option<&Store>) -> Result<bool> {
    Ok(eventual.map_or(Ok(0), starts)? < metadata.eventual_starts)
}

/// The caller writes the metadata afterwards.
pub(super) fn count_start(metadata: &mut NodeMetadata, eventual: &mut Store) -> Result<()> {
    metadata.eventual_starts = metadata.eventual_starts.max(starts(eventual)?).saturating_add(1);
    eventual.set_meta(layout::META_STARTS, Bytes::copy_from_slice(&metadata.eventual_starts.to_be_bytes()))
}

fn starts(store: &Store) -> Result<u64> {
    Ok(store.meta(layout::META_STARTS)?.and_then(|row| row[..].try_into().ok()).map_or(0, u64::from_be_bytes))
}
