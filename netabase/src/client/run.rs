//! One run of a transaction's closure whose records are at a member.
//!
//! ```text
//! closure ─ reads ──▶ writes so far + step ─▶ member: applies the writes, reads, notes what it read ─▶ rows
//!         └ writes ─▶ kept here, and expected to succeed unless an earlier run showed otherwise (PredictedRefusals)
//! ```
//!
//! A write returns immediately, so its refusal is only predicted. The member reports the real result with the next step
//! or with the last one. If a run ends with puts and inserts, and has the notes of all its reads, it skips that last step: the log
//! checks those writes, too. After a refusal there, the closure runs again, and does not skip the step.
//!
//! Invariants:
//! - No result that depends on a wrong prediction is returned or committed: the closure runs again with the right one.
//! - What the member keeps for a run is used by that run only, and only until the client leaves the member.

mod expected_reads;
mod known_values;
mod predicted_refusals;
mod steps;
mod waiting_reads;

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures::future::{join, join_all};
use tokio::sync::OwnedSemaphorePermit;

use self::expected_reads::{ExpectedReads, RunReads};
use self::known_values::KnownValues;
use self::predicted_refusals::{PredictedRefusals, WriteNames};
use self::steps::SentWrites;
use self::waiting_reads::{Bundle, Found, WaitingRead, WaitingReads, Wanted};
use super::nesting::is_nested;
use super::older_member::select_among;
use super::read::first_keys;
use super::shared::Shared;
use crate::cluster::client_message::{Conclude, DependOnType, Noted, TRANSACTION_LIFETIME};
use crate::command::{Read, Refusal, Transaction, Write};
use crate::entropy;
use crate::error::{Error, Result};
use crate::machine::explain_changed_index;
use crate::memory::Part;
use crate::schema::{Catalog, Plan, RecordId, RecordVtable};
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// Requests that are sent together may arrive in any order, so each has the unsent writes. With more of them, a read goes alone.
const REPEATED_BYTES_MAX: usize = 16 << 10;

/// The result of a run.
#[derive(Debug, Default)]
pub(crate) struct RunResult {
    pub(crate) transaction: Transaction,
    /// Whether the closure must run again, regardless of what it returned.
    pub(crate) again: bool,
}

/// What the earlier runs of a closure have shown.
#[derive(Debug, Default)]
pub(crate) struct EarlierRuns {
    pub(crate) refusals: PredictedRefusals,
    pub(crate) reads: ExpectedReads,
}

pub(crate) struct Run {
    shared: Arc<Shared>,
    earlier_runs: Arc<Mutex<EarlierRuns>>,
    id: u64,
    /// The view at the member has at least this round.
    seen_round: u64,
    began: Instant,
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
    /// Those that the next run can fetch ahead.
    reads: RunReads,
    has_fetched_ahead: bool,
    /// Whether the member has reported that its view lacks no acknowledged write.
    is_current: bool,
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

impl Run {
    pub(crate) async fn begin(shared: Arc<Shared>, earlier_runs: Arc<Mutex<EarlierRuns>>) -> Result<Run> {
        let place = if is_nested() { None } else { Some(shared.permits().run().await) };
        if shared.has_ended() {
            return Err(shared.end_error());
        }
        let known_values = KnownValues::new(shared.submitter().memory.budget().bytes_of(Part::Queries));
        Ok(Run {
            seen_round: shared.seen(),
            began: time::now(),
            shared,
            earlier_runs,
            id: u64::from_be_bytes(entropy::bytes()),
            state: Mutex::new(State { known_values, place, ..State::default() }),
            waiting_reads: WaitingReads::default(),
            sent_writes: tokio::sync::Mutex::default(),
        })
    }

    pub(crate) fn is_current(&self) -> bool {
        lock(&self.state).is_current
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
        let holder = self.sent_writes.try_lock().ok().and_then(|mut sent_writes| sent_writes.member.take());
        if let Some(member) = holder.map(|member| member.peer).or_else(|| self.shared.ended_leases().take(self.id)) {
            self.shared.release(member, self.id);
        }
    }

    /// Keeps a write, and returns its predicted result.
    pub(crate) fn write(&self, write: Write) -> Result<()> {
        let mut state = lock(&self.state);
        state.check_running()?;
        let catalog = self.shared.catalog();
        let refusal = lock(&self.earlier_runs).refusals.of(state.writes.len(), &write, &mut state.write_names, catalog);

        let kept = KeptWrite { key: write.key(catalog), write, predicted: refusal.clone() };
        state.known_values.on_write(&kept, self.shared.may_have_rules());
        if let Some(key) = kept.key.clone() {
            state.reads.on_write((kept.write.record(), key));
        }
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
            self.step(|writes| DependOnType { writes, record: plan.record }).await?;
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
        plan.check_parts()?;
        let mut all = Vec::new();
        loop {
            let found = self.read(Wanted::Page(Box::new(plan.clone()))).await?;
            let Found::Page(page) = found else { return Err(self.run_again()) };
            let rest = page.rest_of(plan);
            all.extend(page.rows);
            let Some(rest) = rest else { return Ok(all) };
            plan = rest;
        }
    }

    /// Ends the run after the closure has returned. Asks the member for what the run has read if that is needed: to
    /// commit writes, to verify a predicted refusal, and always for a `named` call, which has a request id.
    pub(crate) async fn end(&self, returned_ok: bool, named: bool) -> Result<RunResult> {
        lock(&self.state).over = true;
        let reads = std::mem::take(&mut lock(&self.state).reads);
        lock(&self.earlier_runs).reads.learn(reads);

        let (has_sent_all, writes) = {
            let sent = self.sent_writes.lock().await.sent;
            let state = lock(&self.state);
            let done = state.writes.iter().filter(|kept| kept.predicted.is_none());
            (sent == state.writes.len(), done.map(|kept| kept.write.clone()).collect::<Vec<_>>())
        };
        let needed = !has_sent_all || (returned_ok && (named || !writes.is_empty()));
        let mut transaction = Transaction { writes, ..Transaction::default() };
        if returned_ok
            && !named
            && !transaction.writes.is_empty()
            && let Some(reads) = self.end_with_commit().await
        {
            transaction.reads = reads;
            return Ok(RunResult { transaction, again: false });
        }

        if needed && !lock(&self.state).again {
            match self.step(|writes| Conclude { writes }).await {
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

    /// Returns the reads of the run, unless the member must see its last writes first. The lease then ends with the commit.
    async fn end_with_commit(&self) -> Option<Vec<Read>> {
        let mut sent_writes = self.sent_writes.lock().await;
        let mut state = lock(&self.state);
        let is_plain = |kept: &KeptWrite| {
            kept.predicted.is_none() && matches!(kept.write, Write::Put { .. } | Write::Insert { .. })
        };
        let is_late = state.released || self.began.elapsed() >= TRANSACTION_LIFETIME;
        if state.again || is_late || !state.writes[sent_writes.sent..].iter().all(is_plain) {
            return None;
        }

        let reads = Transaction::decode(sent_writes.notes.take()?).ok()?.reads;
        if !lock(&self.earlier_runs).refusals.leave_check_to_log() {
            return None;
        }

        self.shared.ended_leases().add(sent_writes.member.take()?.peer, self.id);
        state.place = None;
        Some(reads)
    }

    /// Takes the step for one read, and at the same time those for the reads that wait behind it.
    async fn read(&self, wanted: Wanted) -> Result<Found> {
        lock(&self.state).check_running()?;
        let read = self.waiting_reads.add(wanted);
        let mut sent_writes = self.sent_writes.lock().await;
        lock(&self.state).check_running()?;
        let is_expectable = self.note_for_next_run(&read.wanted);
        if let Some(found) = lock(&self.state).answer_to(&read, self.shared.catalog()) {
            return Ok(found);
        }

        let unsent = &self.unsent_writes(&mut sent_writes).await?;
        let mut own = Bundle::of(&read);
        // This lets a `join` poll its other futures.
        crate::tasks::yield_once().await;
        let expected = if is_expectable { self.begin_request_for_records() } else { Vec::new() };
        let has_company = unsent.encoded.len() <= REPEATED_BYTES_MAX;
        let others = if has_company { self.waiting_reads.accompany(&mut own) } else { Vec::new() };

        let is_alone = others.is_empty();

        let early = join_all(others.into_iter().map(|bundle| self.fetch_early(unsent, bundle)));
        let (answer, early) = join(self.fetch(unsent, !sent_writes.has_lease, &own), early).await;

        let Noted { found, notes } = self.check(&mut sent_writes, unsent, answer)?;
        // The member may have taken the other steps later.
        if is_alone {
            sent_writes.notes = notes;
        }
        own.distribute(found, sent_writes.sent, &self.waiting_reads);
        for (answer, bundle) in early.into_iter().flatten() {
            bundle.distribute(answer.result.found, sent_writes.sent, &self.waiting_reads);
        }

        let found = read.take_answer(&[]).ok_or_else(|| self.run_again())?;
        let mut state = lock(&self.state);
        if state.writes.len() == sent_writes.sent {
            state.known_values.on_answer(&read.wanted, &found);
            for read in expected {
                read.take_answer(&[]).inspect(|found| state.known_values.on_answer(&read.wanted, found));
            }
        }
        Ok(found)
    }

    /// Returns whether the next run could fetch these records ahead.
    fn note_for_next_run(&self, wanted: &Wanted) -> bool {
        let Wanted::Values { record, keys } = wanted else { return false };
        // With rules or an expiry, the writes of the run can change whether it gets a record.
        if self.shared.may_have_rules() || self.shared.catalog().record(*record).is_none_or(RecordVtable::expires) {
            return false;
        }

        let mut state = lock(&self.state);
        keys.iter().for_each(|key| state.reads.on_read((*record, key.clone())));
        true
    }

    /// Counts the request. For the first one of this run, also queues the other reads of the last run, and returns them.
    fn begin_request_for_records(&self) -> Vec<Arc<WaitingRead>> {
        let mut state = lock(&self.state);
        state.reads.count_request();
        if std::mem::replace(&mut state.has_fetched_ahead, true) {
            return Vec::new();
        }

        let expected = lock(&self.earlier_runs).reads.missing_in(&state.reads);
        expected.into_iter().map(|wanted| self.waiting_reads.add(wanted)).collect()
    }

    fn run_again(&self) -> Error {
        lock(&self.state).again = true;
        Error::Conflict
    }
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
