//! Removes the eventually consistent records of a query.
//!
//! ```text
//! read the next keys ─▶ one commit: remove those that the query still selects, or none if the rules refuse one ─▶ next keys …
//! ```
//! Invariant: before the first of several steps, a member has asked the rules for all records. So a later step is refused only if
//! a record or a right has changed since.

use bytes::Bytes;

use crate::batch_size::batch_size;
use crate::error::{ErrorInternal as _, Result};
use crate::eventual::REMOVAL_KEYS_MAX;
use crate::handle::origin::Origin;
use crate::read::Part;
use crate::read::execute::Keys;
use crate::schema::{Plan, RecordVtable};

/// Returns the number of removed records.
pub(super) async fn remove_all(origin: &Origin, plan: Plan, vtable: &'static RecordVtable) -> Result<u64> {
    let mut removed = 0;
    let result = remove_in_steps(origin, plan, vtable, &mut removed).await;
    result.map(|()| removed).map_err(|error| error.after_writes(removed))
}

async fn remove_in_steps(
    origin: &Origin,
    mut rest: Plan,
    vtable: &'static RecordVtable,
    removed: &mut u64,
) -> Result<()> {
    let total_limit = rest.limit;
    let mut is_checked = false;
    while rest.limit != Some(0) {
        // A step without records never waits.
        tokio::task::coop::consume_budget().await;
        let limit = batch_size(REMOVAL_KEYS_MAX).min(rest.limit.unwrap_or(usize::MAX));
        let Part { rows, next } =
            origin.records(vtable).read(Plan { limit: Some(limit), ..rest.clone() }, vtable, Keys {}).await?;
        let last = rows.last().filter(|_| rows.len() == limit).map(|(place, _)| place.clone());
        let next = next.or(last);

        if next.is_some() && !is_checked {
            origin.check_removable(&rest).await?;
            is_checked = true;
        }
        if !rows.is_empty() {
            let keys = rows.iter().map(|(place, _)| Bytes::copy_from_slice(place.key())).collect();
            *removed += origin.remove_selected(&rest, vtable, keys).await?;
        }

        if next.is_none() {
            break;
        }
        rest.continue_after(next);
        // A record that the query no longer selected at the commit does not count.
        rest.limit = total_limit.map(|limit| limit.saturating_sub(*removed as usize));
    }
    Ok(())
}
