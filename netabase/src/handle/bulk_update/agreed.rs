//! The transactions of `update_records`.

use std::sync::Arc;

use super::{PreviousStep, Update};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::handle::backend::Reads as _;
use crate::handle::transaction::{Run, TransactOptions, transact};
use crate::read::{UpdateProgress, UpdateStep};

/// Halves the step while it exceeds a limit of transactions, as when the closure makes the records larger, or to find a refused record.
pub(super) async fn run(update: &Update<'_, '_>, step: &UpdateStep, previous: PreviousStep) -> UpdateProgress {
    let mut progress = UpdateProgress::default();
    let mut previous = Some(previous);
    let mut rest = &step.keys[..];
    let mut keys_max = rest.len();
    while !rest.is_empty() && !progress.has_failed() {
        let (keys, later) = rest.split_at(keys_max.min(rest.len()));
        match commit(update, step, keys).await {
            Ok(changed) => {
                progress.changed += changed;
                rest = later;
            }
            // An earlier step may free the value, as in `position -= 1`.
            Err(Error::UniqueViolation { .. }) if previous.is_some() => wait_for(previous.take()).await,
            Err(error) if keys.len() > 1 && (exceeds_limit(&error) || UpdateProgress::is_refusal(&error)) => {
                keys_max = keys.len() / 2;
            }
            Err(error) => progress.fail(error, keys.len(), keys.last().cloned()),
        }
    }

    // So the next step waits for all earlier ones.
    wait_for(previous).await;
    progress
}

async fn wait_for(step: Option<PreviousStep>) {
    if let Some(step) = step {
        let _ = step.await;
    }
}

fn exceeds_limit(error: &Error) -> bool {
    matches!(error, Error::TransactionTooLarge { .. } | Error::TransactionTooSlow { .. } | Error::Conflict)
}

async fn commit(update: &Update<'_, '_>, step: &UpdateStep, keys: &[Vec<u8>]) -> Result<u64> {
    let closure = |run: Arc<Run>| async move {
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
