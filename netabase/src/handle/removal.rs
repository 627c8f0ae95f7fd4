//! Removes the records of a query, and those of a cascade.

#[cfg(feature = "client")]
mod agreed;
mod eventual;
#[cfg(feature = "client")]
mod targets;

use super::origin::Origin;
use super::{Answer, Netabase};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::schema::{Plan, Query, QueryInternal as _, RecordOf, RecordVtable, Schema};

#[cfg(feature = "client")]
pub(super) use self::agreed::{CONFLICTS_MAX, remove_values, with_cascade};

impl<S: Schema> Netabase<S> {
    /// Removes the records that a query selects, however many they are. Returns their number, without those of cascades.
    ///
    /// The call is one decision: it removes all of the records with their cascades, or none. References among them do not
    /// prevent it. A record that is changed during the call is removed only if the query still selects it, and one that is added
    /// may remain.
    ///
    /// A [large removal](crate::docs::modelling#large-removals) first locks its records. Then all disappear from reads at one moment.
    /// Watches report them over the next rounds, each before the records to which it refers. One node holds all their keys in
    /// memory, so remove many millions of records by repeating a call with a `limit`.
    ///
    /// For records with `consistency = "eventual"`, the call works in steps, among those that this node has. If the rules for
    /// clients refuse one of them, a client without a copy removes none, unless a record or a right changes during the call. A device
    /// removes them from its copy, and the nodes decide about each one later.
    ///
    /// A `matching` or a `referred_by` is refused if it reads more rows than a transaction may.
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
    /// # Calls that wait
    /// While a large removal locks its records, these calls wait without a deadline:
    ///
    /// - writes to those records, and writes that refer to one that will be removed;
    /// - a write to that type, if its transaction or rule has read a locked record;
    /// - other large removals, and schema upgrades.
    ///
    /// They fail if the majority is lost. If the removal's caller dies before the decision, the locks end after 5
    /// seconds. If it loses the cluster afterwards, the call can return before the records disappear.
    ///
    /// References with `clear` go first, in steps. `with_current` includes the records that the watch has yet to report
    /// as removed.
    ///
    /// # Cancel safety
    /// If you drop the future, or your process ends, the cluster removes all of the records or none. Of eventually consistent
    /// records, the rest stays.
    ///
    /// # Errors
    /// As for [`query`](Self::query) and [`remove_record`](Self::remove_record). If the call works in steps and has removed records
    /// before the failure, [`Error::Batch`] has the error and their number.
    pub fn remove_records<R: RecordOf<S>>(&self, query: Query<R>) -> Answer<u64> {
        removal_of(self.origin.clone(), query.plan::<S>(), &R::__VTABLE)
    }
}

/// The box of the answer keeps the code of the future in this crate.
fn removal_of(origin: Origin, plan: Plan, vtable: &'static RecordVtable) -> Answer<u64> {
    Answer::pending(async move { remove_all(&origin, plan, vtable).await })
}

/// Returns the number of records that the plan has selected.
pub(super) async fn remove_all(origin: &Origin, plan: Plan, vtable: &'static RecordVtable) -> Result<u64> {
    plan.check_parts()?;
    #[cfg(feature = "client")]
    if !vtable.eventual {
        return agreed::remove_all(origin, plan, vtable).await;
    }
    eventual::remove_all(origin, plan, vtable).await
}
