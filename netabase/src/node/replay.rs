//! Replays the log at the start of a node, without a gap (D7).

use super::metadata::NodeMetadata;
use super::volume::Volume;
use crate::cluster::Round;
use crate::consensus::{Log, Replica};
use crate::directory::LOW_WATER_BYTES;
use crate::error::{Error, Result, damaged_directory, lost_log_advice};
use crate::memory::STEP_BYTES;

/// A flush to scattered keys copies this many times its size in pages.
const PAGE_FACTOR: u64 = 16;

/// Applies the chosen rounds that the store does not hold yet.
pub(super) async fn replay(replica: &Replica, log: &Log, metadata: &NodeMetadata, volume: &dyn Volume) -> Result<()> {
    let chosen: Round = log.durable(|log| log.chosen());
    while replica.applied() < chosen {
        let from = replica.applied() + 1;
        let rows = log.read_chosen(from, STEP_BYTES).map_err(|error| match error {
            Error::DataDirectory { reason } => {
                Error::DataDirectory { reason: format!("{reason}. {}", lost_log_advice(metadata.cluster())).into() }
            }
            other => other,
        })?;
        if rows.is_empty() {
            let end = from - 1;
            return Err(damaged_directory(&format!(
                "its records end at round {end}, but its consensus log begins later"
            )));
        }
        for row in rows {
            replica.replay(row.round, &row.entry).map_err(|failed| match &*failed.0 {
                Error::SchemaMismatch { ours, theirs } => {
                    Error::SchemaMismatch { ours: ours.clone(), theirs: theirs.clone() }
                }
                _ => Error::Storage { reason: format!("a chosen entry cannot be applied: {failed}"), source: None },
            })?;
        }
        flush_if_too_large(replica, log, volume).await?;
    }
    Ok(())
}

/// The last run may have had a larger budget, as after the kernel has killed it for lack of memory.
async fn flush_if_too_large(replica: &Replica, log: &Log, volume: &dyn Volume) -> Result<()> {
    let bytes = replica.machine().store().overlay_bytes();
    // With the same budget, a crash leaves two buffers and the writes in progress. That start needs no flush.
    if bytes < volume.memory().budget().write_buffer_bytes() / 2 * 5 {
        return Ok(());
    }

    // A start must succeed on a full disk. And the log syncs its rows before the store does (D10).
    let has_room = volume.free_bytes().is_none_or(|free| free > LOW_WATER_BYTES + PAGE_FACTOR * bytes as u64);
    if !has_room || log.barrier().await.is_err() {
        return Ok(());
    }
    let Some(flush) = replica.machine().begin_flush() else { return Ok(()) };
    replica.end_flush(flush.run()?).map(drop)
}
