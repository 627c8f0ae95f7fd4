//! One run of a transaction's closure whose records are at a member.
//!
//! ```text
//! closure ─ reads ──▶ writes so far + step ─▶ member: applies the writes, reads, notes what it read ─▶ rows
//!         └ writes ─▶ kept here, and expected to succeed unless an earlier run showed otherwise (PredictedRefusals)
//! ```
//!
//! A write returns immediately, so its refusal is only predicted. The member reports the real result with the next step
//! or with the last one.
//!
//! Invariants:
//! - No result that depends on a wrong prediction is returned or committed: the closure runs again with the right one.
//! - What the member keeps for a run is used by that run only, and only until the client leaves the member.

mod known_values;
mod predicted_refusals;
mod waiting_reads;

use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join, join_all};
use serde::de::DeserializeOwned;
use tokio::sync::OwnedSemaphorePermit;

use self::known_values::KnownValues;
pub(crate) use self::predicted_refusals::PredictedRefusals;
use self::predicted_refusals::WriteNames;
use self::waiting_reads::{Bundle, Found, WaitingRead, WaitingReads, Wanted};
use super::ask::{RETRY_DELAY, into_error};
use super::failure::RequestFailure;
use super::nesting::is_nested;
use super::older_member::select_among;
use super::read::{first_keys, rest};
use super::shared::{CurrentMember, Shared};
use crate::cluster::client_message::{LeaseRef, Page, Request, ServerError, Step, StepResult};
use crate::command::{Refusal, Transaction, Write};
use crate::entropy;
use crate::error::{Error, Result};
use crate::level::Level;
use crate::machine::explain_changed_index;
use crate::memory::Part;
use crate::schema::{Catalog, Plan, RecordId};
use crate::sync::lock;
use crate::tasks::time;

/// How long a run waits for a lease. It is less than the time limit of a run, so that the caller learns the real cause.
const LEASE_TIMEOUT: Duration = Duration::from_secs(3);
/// Requests that are sent together may arrive in any order, so each has the unsent writes. With more of them, a read goes alone.
const REPEATED_BYTES_MAX: usize = 16 << 10;

/// The result of a run.
#[derive(Debug, Default)]
pub(crate) struct RunResult {
    pub(crate) transaction: Transaction,
    /// Whether the closure must run again, regardless of what it returned.
    pub(crate) again: bool,
}

pub(crate) struct Run {
    shared: Arc<Shared>,
    predicted_refusals: Arc<Mutex<PredictedRefusals>>,
    id: u64,
    /// The view at the member has at least this round.
    seen_round: u64,
    state: Mutex<State>,
    waiting_reads: WaitingReads,
    /// One step at a time, since each continues where the previous one ended.
    sent_writes: tokio::sync::Mutex<SentWrites>,
}

#[derive(Debug, Default)]
struct State {
    writes: Vec<KeptWrite>,
    write_names: WriteNames,
    known_values: KnownValues,
    over: bool,
    released: bool,
    /// Whether the closure must run again.
    again: bool,
    /// The place among the running transactions, until the run is released or has ended. A nested run has none.
    place: Option<OwnedSemaphorePermit>,
}

#[derive(Clone, Debug)]
struct KeptWrite {
    write: Write,
    key: Option<Bytes>,
    predicted: Option<Refusal>,
}

/// The writes that go with the next step.
struct UnsentWrites {
    member: CurrentMember,
    /// The number of the first one.
    first: usize,
    writes: Vec<KeptWrite>,
    encoded: Bytes,
}

type Answered<T> = Result<StepResult<T>, RequestFailure>;

/// The part of this run that the member has received.
#[derive(Debug, Default)]
struct SentWrites {
    /// The member that holds the lease; `None` before the first step and after the end.
    member: Option<CurrentMember>,
    /// The number of writes that the member has.
    sent: usize,
    /// Whether a step has succeeded. One that has failed may not have reached the member.
    has_lease: bool,
}

impl Run {
    pub(crate) async fn begin(shared: Arc<Shared>, predicted_refusals: Arc<Mutex<PredictedRefusals>>) -> Result<Run> {
        let place = if is_nested() {
            None
        } else {
            Some(Arc::clone(&shared.runs).acquire_owned().await.map_err(|_| Error::ShutDown)?)
        };
        if shared.has_ended() {
            return Err(shared.end_error());
        }
        let known_values = KnownValues::new(shared.submitter.memory.budget().bytes_of(Part::Queries));
        Ok(Run {
            seen_round: shared.seen(),
            shared,
            predicted_refusals,
            id: u64::from_be_bytes(entropy::bytes()),
            state: Mutex::new(State { known_values, place, ..State::default() }),
            waiting_reads: WaitingReads::default(),
            sent_writes: tokio::sync::Mutex::default(),
        })
    }

    /// Whether the client has seen a round that the view of this run may lack.
    pub(crate) fn may_be_stale(&self) -> bool {
        self.shared.seen() > self.seen_round
    }

    /// Ends a run that takes too long: if the closure continues to use it, the closure must run again.
    pub(crate) fn release(&self) {
        let mut state = lock(&self.state);
        (state.released, state.place) = (true, None);
    }

    /// Ends the run without a result, also at the member. If a step is running, its lease ends when the run is dropped.
    pub(crate) fn abandon(&self) {
        let mut state = lock(&self.state);
        (state.over, state.place) = (true, None);
        if let Some(member) = self.sent_writes.try_lock().ok().and_then(|mut sent_writes| sent_writes.member.take()) {
            self.shared.release(member.peer, self.id);
        }
    }

    /// Keeps a write, and returns its predicted result.
    pub(crate) fn write(&self, write: Write) -> Result<()> {
        let mut state = lock(&self.state);
        state.check_running()?;
        let catalog = &self.shared.catalog;
        let refusal = lock(&self.predicted_refusals).of(state.writes.len(), &write, &mut state.write_names, catalog);

        let kept = KeptWrite { key: write.key(catalog), write, predicted: refusal.clone() };
        state.known_values.on_write(&kept, self.shared.may_have_rules());
        state.writes.push(kept);
        refusal.map_or(Ok(()), |refusal| Err(refusal.into_error(catalog)))
    }

    pub(crate) async fn get_all(&self, record: RecordId, keys: Vec<Bytes>) -> Result<Vec<Option<Bytes>>> {
        let mut all = Vec::with_capacity(keys.len());
        while all.len() < keys.len() {
            let keys = first_keys(&keys[all.len()..]).to_vec();
            let Found::Values(values) = self.read(Wanted::Values { record, keys }).await? else {
                return Err(self.run_again());
            };
            all.extend(values);
        }
        Ok(all)
    }

    pub(crate) async fn query(&self, plan: Plan) -> Result<Vec<Bytes>> {
        // A member with the old program cannot tell which concurrent writes fall into the range.
        if self.shared.may_change_keys(&plan) {
            lock(&self.state).check_running()?;
            self.shared.member_until(time::now() + self.shared.timeout).await?;
            if self.shared.member_supports(Level::THIRD) {
                self.step::<()>(Step::DependOnType { record: plan.record }).await?;
            }
        }

        let error = match self.query_at_member(plan.clone()).await {
            Err(error) => error,
            values => return values,
        };
        let vtable = self.shared.scannable(&plan, &error).ok_or(error)?;
        let values = self.query_at_member(Plan::all(plan.record)).await.map_err(explain_changed_index)?;
        select_among(values, &plan, vtable)
    }

    async fn query_at_member(&self, mut plan: Plan) -> Result<Vec<Bytes>> {
        self.shared.check_plan(&plan)?;
        let mut all = Vec::new();
        loop {
            let found = self.read(Wanted::Page(Box::new(plan.clone()))).await?;
            let Found::Page(Page { values, next, .. }) = found else { return Err(self.run_again()) };
            plan = rest(plan, values.len(), &next);
            all.extend(values);
            if next.is_none() {
                return Ok(all);
            }
        }
    }

    /// Ends the run after the closure has returned. Asks the member for what the run has read if that is needed: to
    /// commit writes, to verify a predicted refusal, and always for a `named` call, which has a request id.
    pub(crate) async fn end(&self, returned_ok: bool, named: bool) -> Result<RunResult> {
        lock(&self.state).over = true;
        let (has_sent_all, writes) = {
            let sent = self.sent_writes.lock().await.sent;
            let state = lock(&self.state);
            let done = state.writes.iter().filter(|kept| kept.predicted.is_none());
            (sent == state.writes.len(), done.map(|kept| kept.write.clone()).collect::<Vec<_>>())
        };
        let needed = !has_sent_all || (returned_ok && (named || !writes.is_empty()));
        let mut transaction = Transaction { writes, ..Transaction::default() };
        if needed && !lock(&self.state).again {
            match self.step::<Bytes>(Step::Conclude).await {
                Ok(notes) => {
                    // This step has ended the lease.
                    self.sent_writes.lock().await.member = None;
                    match Transaction::decode(notes) {
                        Ok(concluded) => transaction.reads = concluded.reads,
                        Err(_) => lock(&self.state).again = true,
                    }
                }
                Err(Error::Conflict) => {}
                Err(error) => return Err(error),
            }
        }
        self.abandon();
        Ok(RunResult { transaction, again: lock(&self.state).again })
    }

    /// Takes the step for one read, and at the same time those for the reads that wait behind it.
    async fn read(&self, wanted: Wanted) -> Result<Found> {
        lock(&self.state).check_running()?;
        let read = self.waiting_reads.add(wanted);
        let mut sent_writes = self.sent_writes.lock().await;
        lock(&self.state).check_running()?;
        if let Some(found) = lock(&self.state).answer_to(&read, &self.shared.catalog) {
            return Ok(found);
        }

        let unsent = &self.unsent_writes(&mut sent_writes).await?;
        let mut own = Bundle::of(&read);
        let_siblings_begin().await;
        let has_company = unsent.encoded.len() <= REPEATED_BYTES_MAX;
        let others = if has_company { self.waiting_reads.accompany(&mut own) } else { Vec::new() };

        let early = join_all(others.into_iter().map(|bundle| self.fetch_early(unsent, bundle)));
        let (answer, early) = join(self.fetch(unsent, !sent_writes.has_lease, &own), early).await;

        let found = self.check(&mut sent_writes, unsent, answer)?;
        own.distribute(found, sent_writes.sent, &self.waiting_reads);
        for (answer, bundle) in early.into_iter().flatten() {
            bundle.distribute(answer.result, sent_writes.sent, &self.waiting_reads);
        }

        let found = read.take_answer(&[]).ok_or_else(|| self.run_again())?;
        let mut state = lock(&self.state);
        if state.writes.len() == sent_writes.sent {
            state.known_values.on_answer(&read.wanted, &found);
        }
        Ok(found)
    }

    /// After a failure, each read of the bundle asks again in its turn, and gets its own error.
    async fn fetch_early(&self, unsent: &UnsentWrites, bundle: Bundle) -> Option<(StepResult<Found>, Bundle)> {
        if let Ok(_turn) = self.shared.asks.try_acquire() {
            // Only one request may create the lease. A second lease would lack the notes of the first.
            let answer = self.fetch(unsent, false, &bundle).await;
            if !matches!(answer, Err(RequestFailure::ServerError(ServerError::NoLease))) {
                return Some((answer.ok()?, bundle));
            }
        }
        bundle.postpone(&self.waiting_reads);
        None
    }

    async fn fetch(&self, unsent: &UnsentWrites, is_new: bool, bundle: &Bundle) -> Answered<Found> {
        Ok(match bundle.wanted() {
            Wanted::Page(plan) => {
                self.ask(unsent, is_new, Step::Page { plan: Plan::clone(plan) }).await?.map(Found::Page)
            }
            Wanted::Values { .. } if self.shared.network().level_with(unsent.member.peer) >= Some(Level::FIFTH) => {
                self.ask(unsent, is_new, Step::GetAll { keys: bundle.keys() }).await?.map(Found::Values)
            }
            Wanted::Values { record, keys } => {
                let step = Step::Get { record: *record, key: keys[0].clone() };
                self.ask(unsent, is_new, step).await?.map(|value| Found::Values(vec![value]))
            }
        })
    }

    /// Sends the writes since the last step to the member, then takes a step.
    async fn step<T: DeserializeOwned>(&self, step: Step) -> Result<T> {
        let mut sent_writes = self.sent_writes.lock().await;
        let unsent = self.unsent_writes(&mut sent_writes).await?;
        let answer = self.ask(&unsent, !sent_writes.has_lease, step).await;
        self.check(&mut sent_writes, &unsent, answer)
    }

    async fn unsent_writes(&self, sent_writes: &mut SentWrites) -> Result<UnsentWrites> {
        let member = match sent_writes.member {
            Some(member) => member,
            None => self.shared.member_until(time::now() + self.shared.timeout).await?,
        };
        sent_writes.member = Some(member);

        let first = sent_writes.sent;
        let writes = lock(&self.state).writes.get(first..).unwrap_or_default().to_vec();
        let unsent =
            Transaction { writes: writes.iter().map(|kept| kept.write.clone()).collect(), ..Transaction::default() };
        Ok(UnsentWrites { member, first, writes, encoded: unsent.to_bytes() })
    }

    /// Compares the results of the writes with their predictions. If the run cannot continue, the closure must run again, and the
    /// caller does not get this error.
    fn check<T>(&self, sent_writes: &mut SentWrites, unsent: &UnsentWrites, answer: Answered<T>) -> Result<T> {
        let &UnsentWrites { member, first, ref writes, .. } = unsent;
        match answer {
            Ok(StepResult { blocked_by_expired: true, .. })
                if lock(&self.predicted_refusals).awaits_expiry_removal() =>
            {
                Err(self.run_again())
            }
            Ok(StepResult { refusals, result, .. }) if refusals.len() == writes.len() => {
                sent_writes.sent += writes.len();
                sent_writes.has_lease = true;
                if writes.iter().map(|kept| &kept.predicted).eq(&refusals) {
                    return Ok(result);
                }
                let all = lock(&self.state).writes.clone();
                lock(&self.predicted_refusals).learn(&all, first, refusals, &self.shared.catalog);
                Err(self.run_again())
            }
            Ok(_) => Err(self.run_again()),
            Err(RequestFailure::ServerError(ServerError::NoLease)) => Err(self.run_again()),
            Err(failure) if self.shared.is_retryable(member, &failure) => Err(self.run_again()),
            Err(failure) => Err(into_error(failure)),
        }
    }

    /// Sends a step, and again while the member has no room for its lease.
    async fn ask<T: DeserializeOwned>(&self, unsent: &UnsentWrites, is_new: bool, step: Step) -> Answered<T> {
        let request = Request::Transact {
            seen: self.shared.seen(),
            lease: LeaseRef { id: self.id, new: is_new },
            first: u32::try_from(unsent.first).unwrap_or(u32::MAX),
            writes: unsent.encoded.clone(),
            step,
        };
        let deadline = time::now() + LEASE_TIMEOUT;
        loop {
            let answer: Answered<T> = self.shared.ask(unsent.member, &request, self.shared.timeout).await;
            if let Ok(StepResult { refusals, .. }) = &answer {
                self.follow_switch(refusals).await;
            }
            let is_full = matches!(answer, Err(RequestFailure::ServerError(ServerError::Overloaded { .. })));
            if !is_full || time::now() >= deadline {
                return answer;
            }
            time::sleep(RETRY_DELAY).await;
        }
    }

    /// A member refuses the old version of a record with a moved field. The next run must write the new one.
    async fn follow_switch(&self, refusals: &[Option<Refusal>]) {
        if refusals.iter().any(|refusal| matches!(refusal, Some(Refusal::Undecodable { .. })))
            && self.shared.awaits_upgrade()
            && let Ok(welcome) = self.shared.greet().await
        {
            self.shared.on_welcome(&welcome);
        }
    }

    fn run_again(&self) -> Error {
        lock(&self.state).again = true;
        Error::Conflict
    }
}

/// Returns `Pending` once, so that a `join` polls its other futures. Unlike a yield to the runtime, this waits for no other task.
async fn let_siblings_begin() {
    let mut has_yielded = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

pub(crate) fn used_after_return() -> Error {
    Error::InvalidCall {
        call: "transaction",
        reason: "its `tx` was used after the closure had returned: await everything inside the closure".into(),
    }
}

impl State {
    /// Returns an answer that needs no further request.
    fn answer_to(&mut self, read: &WaitingRead, catalog: &Catalog) -> Option<Found> {
        let early = read.take_answer(&self.writes).inspect(|found| self.known_values.on_answer(&read.wanted, found));
        early.or_else(|| self.known_values.find(&read.wanted, catalog))
    }

    fn check_running(&mut self) -> Result<()> {
        if self.over {
            return Err(used_after_return());
        }
        self.again |= self.released;
        // The caller never gets this error: the closure runs again, whatever it returns.
        if self.again { Err(Error::Conflict) } else { Ok(()) }
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.abandon();
    }
}
