//! The transactions of `update_records`.

use std::sync::Arc;

use super::{Progress, Update};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::handle::backend::Reads as _;
use crate::handle::transaction::{Run, TransactOptions, transact};
use crate::read::UpdateStep;

/// Halves the step while it exceeds a limit of transactions, as when the closure makes the records larger.
pub(super) async fn run(update: &Update<'_, '_>, step: &UpdateStep) -> Progress {
    let mut progress = Progress::default();
    let mut rest = &step.keys[..];
    let mut keys_max = rest.len();
    while !rest.is_empty() && progress.error.is_none() {
        let (keys, later) = rest.split_at(keys_max.min(rest.len()));
        match commit(update, step, keys).await {
            Ok(changed) => {
                progress.changed += changed;
                rest = later;
            }
            Err(Error::TransactionTooLarge { .. } | Error::TransactionTooSlow { .. } | Error::Conflict)
                if keys.len() > 1 =>
            {
                keys_max = keys.len() / 2;
            }
            Err(error) => progress.add(Progress::failed(error, keys.len())),
        }
    }
    progress
}

async fn commit(update: &Update<'_, '_>, step: &UpdateStep, keys: &[Vec<u8>]) -> Result<u64> {
    let closure = |run: Arc<Run>| async move {
        run.note_write_call();
        let selected = run.query(step.plan_for(keys), update.record.vtable).await?;
        let count = selected.len() as u64;
        for stored in selected {
            let value = (update.new_value)(stored).await?;
            run.write(Write::Put { record: update.record.id, value })?;
        }
        Ok(count)
    };
    transact(update.origin, TransactOptions::default(), closure).await.map(|(_, count)| count)
}
