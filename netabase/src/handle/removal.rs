//! Removes the records of a query, and those of a large cascade, in small steps.
//!
//! ```text
//! read the next keys ─▶ one transaction: if these records are unchanged, remove them ─▶ next keys …
//!                         └─ their cascades are too large: first remove the records that refer to them, in the same way
//! ```
//! Invariants:
//! - A step is an ordinary command. So it happens once, also if the leader changes, and other writes pass between two steps.
//! - Records go before those to which they refer, so no step leaves a reference to a missing record.

#[cfg(feature = "client")]
mod agreed;
mod eventual;
mod pace;

use self::pace::Pace;
use super::origin::Origin;
use super::{Answer, Netabase};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::schema::{After, Plan, Query, RecordOf, RecordVtable, Schema};
use crate::tasks::time::{self, Instant};

#[cfg(feature = "client")]
pub(super) use self::agreed::with_cascade;

impl<S: Schema> Netabase<S> {
    /// Removes the records that a query selects, however many they are. Returns their number, without those of cascades.
    ///
    /// This is not a transaction. The call removes a few records at a time, in the order of the query, and other writes pass in
    /// between. Readers and watches see the records disappear step by step, but never a reference to a missing record. A record
    /// that is changed meanwhile is removed only if the query still selects it. One that is written behind the current step remains.
    ///
    /// For records with `consistency = "eventual"`, the query selects among those that this node has. If the rules for clients
    /// refuse one of them, a client without a copy removes none, unless a record or a right changes during the call. A device
    /// removes them from its copy, and the nodes decide about each one later.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// db.put_records((0..100).map(|id| Account { id })).await?;
    /// assert_eq!(db.remove_records(Account::range(10..)).await?, 90);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If you drop the future, or your process ends, the remaining records stay. Repeat the call to remove them.
    ///
    /// # Errors
    /// As for [`query`](Self::query) and [`remove_record`](Self::remove_record). If records were removed before the failure,
    /// [`Error::Batch`] has the error, and their number including the steps of cascades. [`Error::Conflict`] if one record is
    /// written without a pause.
    pub fn remove_records<R: RecordOf<S>>(&self, query: Query<R>) -> Answer<u64> {
        let (origin, plan) = (self.origin.clone(), query.plan::<S>());
        Answer::pending(async move { remove_all(&origin, plan, &R::__VTABLE).await })
    }
}

/// Returns the number of records that the plan has selected.
pub(super) async fn remove_all(origin: &Origin, plan: Plan, vtable: &'static RecordVtable) -> Result<u64> {
    #[cfg(feature = "client")]
    if !vtable.eventual {
        return agreed::remove_all(origin, plan, vtable).await;
    }
    eventual::remove_all(origin, plan, vtable).await
}

/// The records of a plan that are still to be removed.
struct Rest {
    plan: Plan,
    vtable: &'static RecordVtable,
    pace: Pace,
}

struct Step {
    /// The position of each record, and the round of its last write.
    rows: Vec<(After, u64)>,
    next: Option<After>,
    began: Instant,
}

impl Rest {
    fn new(plan: Plan, vtable: &'static RecordVtable) -> Rest {
        Rest { plan, vtable, pace: Pace::new() }
    }

    fn is_empty(&self) -> bool {
        self.plan.limit == Some(0)
    }

    async fn next_step(&self, origin: &Origin) -> Result<Step> {
        // A step without records never waits.
        tokio::task::coop::consume_budget().await;
        let began = time::now();
        let limit = self.pace.records().min(self.plan.limit.unwrap_or(usize::MAX));
        let plan = Plan { limit: Some(limit), ..self.plan.clone() };
        let (rows, next) = origin.records(self.vtable).keys(plan, self.vtable).await?;
        let last = rows.last().filter(|_| rows.len() == limit).map(|(place, _)| place.clone());
        Ok(Step { rows, next: next.or(last), began })
    }

    fn advance(&mut self, Step { rows, next, began }: Step) {
        let left = self.plan.limit.map(|limit| limit.saturating_sub(rows.len()));
        self.plan.limit = if next.is_some() { left } else { Some(0) };
        self.plan.after = next;
        self.pace.advance(time::now() - began);
    }
}
