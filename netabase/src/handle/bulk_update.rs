//! Changes all records of a query, in steps.
//!
//! ```text
//! a page of keys ─▶ agreed:   one transaction: query them again, and put each one
//!                   eventual: for each one: get it, query it again, and replace the value that was read
//! ```
//! Invariant: the steps have different keys, so several run at a time. After an error, no further one begins.

#[cfg(feature = "client")]
mod agreed;

use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::sync::oneshot;

use super::encode::encode_update;
use super::origin::Origin;
use super::save::{Change, save};
use super::{Answer, Netabase};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::read::execute::{Count, Keys};
use crate::read::{StoredType, UpdateProgress, UpdateStep, UpdateSteps};
use crate::schema::{Key as _, KeyForm, Plan, Query, QueryInternal as _, RecordOf, Schema, apply_change, merge};

/// While the log syncs and applies some steps, the closure runs for the next one.
const RUNNING_STEPS_MAX: usize = 4;

/// Returns the new value for a stored one. In JSON, a tool must ask a member for it.
pub(super) type NewValue<'c> = dyn Fn(Bytes) -> BoxFuture<'c, Result<Bytes>> + Sync + 'c;

impl<S: Schema> Netabase<S> {
    /// Changes the records that a query selects, however many they are. Returns their number.
    ///
    /// The call works in steps of up to 256 records. Each one is a transaction that checks the query again, so no update of another
    /// writer is lost. The call as a whole is not atomic: for that, use [`Tx::update_records`](crate::Tx::update_records).
    ///
    /// Each record is changed at most once, also if that moves it within the index of the query. The closure may run several times
    /// for it, each time on a new copy. A record that begins to match during the call may be left out.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Post { #[netabase(key)] id: u64, #[netabase(index)] is_read: bool }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Post>::start().data_dir(directory.path()).await?;
    /// db.put_records((0..1_500).map(|id| Post { id, is_read: false })).await?;
    /// assert_eq!(db.update_records(Post::by_is_read(false), |post| post.is_read = true).await?, 1_500);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// The order of the query only decides which records a limit, an offset or a start selects. With one of those, the call holds all
    /// keys in memory. If other writers take some of them out of the query, further records fill the limit.
    ///
    /// A record with `consistency = "eventual"` is a step of its own, and changes as in [`update_record`](Self::update_record).
    ///
    /// # Cancel safety
    /// If you drop the future, no further step begins. To continue later, use a query that excludes the changed records.
    ///
    /// # Errors
    /// As for [`query`](Self::query) and [`update_record`](Self::update_record). If a record is refused, or others have changed by then,
    /// [`Error::UpdateFailed`] has the error, its key and their number. They need not be the first ones of the query.
    ///
    /// [`Error::InvalidCall`] if a `matching` or a `referred_by` leads to the changed type, and the records need several steps.
    pub fn update_records<R: RecordOf<S>>(
        &self,
        query: Query<R>,
        change: impl Fn(&mut R) + Send + Sync + 'static,
    ) -> Answer<u64> {
        let new_value = move |origin: &Origin, stored: &Bytes| {
            let encode = |record: &R| encode_update::<S, R>(origin, record, Some(stored));
            Ok(merge::update(stored, |record| apply_change(record, &change), encode)?.value)
        };
        let plan = query.plan::<S>();
        update_of(self.origin.clone(), StoredType::of::<S, R>(), R::Key::form(), plan, Box::new(new_value))
    }
}

type TypedChange = Box<dyn Fn(&Origin, &Bytes) -> Result<Bytes> + Send + Sync>;

/// The box of the answer keeps the code of the future in this crate.
fn update_of(origin: Origin, record: StoredType, key_form: KeyForm, plan: Plan, change: TypedChange) -> Answer<u64> {
    Answer::pending(async move {
        let new_value = |stored| Box::pin(std::future::ready(change(&origin, &stored))) as _;
        Update { origin: &origin, record, new_value: &new_value }.run(plan, &key_form).await
    })
}

pub(super) struct Update<'u, 'c> {
    pub(super) origin: &'u Origin,
    pub(super) record: StoredType,
    pub(super) new_value: &'u NewValue<'c>,
}

/// Completes when the previous step has ended, which drops its sender.
type PreviousStep = oneshot::Receiver<()>;

impl Update<'_, '_> {
    pub(super) async fn run(&self, plan: Plan, key_form: &KeyForm) -> Result<u64> {
        plan.check_parts()?;
        #[cfg(feature = "client")]
        if !self.record.vtable.eventual {
            // On a node that lags, the pages would lack records.
            self.origin.confirm_reads().await?;
        }

        let mut steps = UpdateSteps::of(plan);
        let mut progress = UpdateProgress::default();
        loop {
            self.run_steps(&mut steps, &mut progress).await;
            if progress.has_failed() || !steps.refill(progress.changed) {
                return progress.into_result(key_form);
            }
        }
    }

    async fn run_steps(&self, steps: &mut UpdateSteps, progress: &mut UpdateProgress) {
        let mut running = FuturesUnordered::new();
        let mut last_step = oneshot::channel().1;
        while !progress.has_failed() {
            if running.len() == RUNNING_STEPS_MAX {
                progress.add(running.next().await.unwrap_or_default());
                continue;
            }
            // A running transaction must not stand still during this read.
            let mut next = std::pin::pin!(self.next_step(steps));
            let next = loop {
                tokio::select! {
                    biased;
                    Some(ended) = running.next() => progress.add(ended),
                    next = &mut next => break next,
                }
            };
            match next {
                Ok(Some(step)) if !progress.has_failed() => {
                    let (ending, ended) = oneshot::channel();
                    running.push(self.run_step(step, std::mem::replace(&mut last_step, ended), ending));
                }
                Ok(_) => break,
                Err(error) => progress.fail(error, 0, None),
            }
        }

        while let Some(ended) = running.next().await {
            progress.add(ended);
        }
    }

    async fn next_step(&self, steps: &mut UpdateSteps) -> Result<Option<UpdateStep>> {
        let vtable = self.record.vtable;
        while let Some(plan) = steps.needed_page() {
            // A page without records never waits.
            tokio::task::coop::consume_budget().await;
            steps.add_page(self.origin.records(vtable).read(plan, vtable, Keys {}).await?)?;
        }
        Ok(steps.next_step())
    }

    #[cfg_attr(not(feature = "client"), expect(unused_variables, reason = "all records are eventually consistent"))]
    async fn run_step(&self, step: UpdateStep, previous: PreviousStep, _ending: oneshot::Sender<()>) -> UpdateProgress {
        #[cfg(feature = "client")]
        if !self.record.vtable.eventual {
            return agreed::run(self, &step, previous).await;
        }

        let mut progress = UpdateProgress::default();
        let outcomes = join_all(step.keys.iter().map(|key| self.update_eventual(&step, key))).await;
        for (key, outcome) in step.keys.iter().zip(outcomes) {
            match outcome {
                Ok(is_changed) => progress.changed += u64::from(is_changed),
                Err(error) => progress.fail(error, 1, Some(key.clone())),
            }
        }
        progress
    }

    /// The write succeeds only if the record still has the value from before the query, so the query has seen that value.
    async fn update_eventual(&self, step: &UpdateStep, key: &[u8]) -> Result<bool> {
        let vtable = self.record.vtable;
        let change = |stored: Bytes| async move {
            if self.origin.records(vtable).read(step.plan_for(&[key.to_vec()]), vtable, Count {}).await? == 0 {
                return Ok(Change::None);
            }
            Ok(Change::Replace((self.new_value)(stored).await?))
        };
        Ok(save(self.origin, self.record, key, change).await?.is_some())
    }
}
