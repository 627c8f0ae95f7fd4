//! Runs the closure of a transaction again until it has a result.
//!
//! Invariants:
//! - A run that ended in a conflict changes nothing.
//! - The next run reads at least the writes that caused the conflict, because this node has applied them.

use std::time::Duration;

use futures::future::BoxFuture;

use super::call::{Closure, TransactOptions, TransactionCall};
use super::commit::{Again, RunEnd};
use super::late_snapshot::Site;
use super::run::VIEW_LIFETIME;
use crate::error::{Error, Result};
use crate::handle::{Origin, Receipt};
use crate::tasks::time;

/// How often the closure runs before the transaction fails with [`Error::Conflict`].
const RUNS_MAX: u32 = 64;
/// After this many conflicts, a call leaves the groups: it loses with each of their runs, and then lines up again.
const GROUPED_CONFLICTS_MAX: u32 = 8;
/// The maximum pause after the first conflict. It doubles with each conflict, up to [`PAUSE_MAX`]. The actual pause is
/// a random part of it.
const PAUSE: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(64);
/// The pause before the closure runs again if an expired record prevents one of its writes.
const EXPIRY_REMOVAL_PAUSE: Duration = Duration::from_millis(50);

/// Runs the closure until its writes are committed or cannot be. The box keeps the code of the loop in this crate.
pub(super) fn run_to_end<'c>(
    origin: &'c Origin,
    options: TransactOptions<'c>,
    site: Site,
    closure: Closure<'c>,
) -> BoxFuture<'c, Result<Receipt>> {
    Box::pin(retry(origin, options, site, closure))
}

async fn retry<'c>(
    origin: &'c Origin,
    options: TransactOptions<'c>,
    site: Site,
    closure: Closure<'c>,
) -> Result<Receipt> {
    let is_member = !origin.is_client();
    let mut call = TransactionCall::new(origin, options, site, closure)?;
    let mut conflicts = 0;
    let mut was_slow = false;
    while conflicts < options.runs_max.unwrap_or(RUNS_MAX) {
        let again = match call.attempt().await? {
            RunEnd::Done(receipt) => return Ok(receipt),
            RunEnd::Again(again) => again,
        };
        match again {
            Again::Queued | Again::Stale | Again::NewRefusal => {}
            Again::Alone => call.leave_groups(),
            Again::ExpiredRecord => time::sleep(EXPIRY_REMOVAL_PAUSE).await,
            // A single slow run may be due to a pause of the process.
            Again::TooSlow if was_slow => return Err(Error::TransactionTooSlow { limit: VIEW_LIFETIME }),
            Again::Upgrade if options.runs_max.is_none() => pause(conflicts).await,
            Again::Lost if options.updated.is_some() => {}
            // Its node knows the order of the losers.
            Again::Lost if is_member && conflicts < GROUPED_CONFLICTS_MAX => conflicts += 1,
            Again::Lost | Again::Disturbed | Again::Upgrade | Again::TooSlow => {
                pause(conflicts).await;
                conflicts += 1;
            }
        }

        was_slow = again == Again::TooSlow;
        if conflicts >= GROUPED_CONFLICTS_MAX {
            call.leave_groups();
        }
    }
    Err(Error::Conflict)
}

async fn pause(conflicts: u32) {
    let longest = PAUSE_MAX.min(PAUSE * (1 << conflicts.min(8)));
    time::sleep(longest.mul_f64(crate::entropy::fraction())).await;
}
