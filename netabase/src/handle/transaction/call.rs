//! One call of a transaction: runs its closure once in its turn, and chooses the way of that run into the log.
//!
//! Invariants:
//! - No write is sent before the closure has returned `Ok`.
//! - The result of each run is checked: by the log if it commits, and otherwise at a read index.
//! - A run that has seen the writes of a group ends with that group, or is discarded.

use std::mem::take;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{BoxFuture, join};

use super::claims::Claims;
use super::commit::{Again, Commit, RunEnd};
use super::contender::{Contender, Grouping};
use super::generated_keys::GeneratedKeys;
use super::group::{Basis, Group, fit_together};
use super::late_snapshot::{LateSnapshot, Site};
use super::one_record;
use super::open_turn::OpenTurn;
use super::renewable::RenewableReads;
use super::run::{Run, Sequel, Snapshot, VIEW_LIFETIME, check_size};
use crate::client::nesting::with_nesting;
use crate::client::{EarlierRuns, RunResult};
use crate::cluster::TURN_TIME_MAX;
use crate::command::{CallKind, GroupedRequest, IdempotentRequest, RecordKey, Transaction, TurnRequest};
use crate::error::{Error, Result};
use crate::handle::backend::cluster::InCluster;
use crate::handle::request::Request;
use crate::handle::{Origin, Receipt};
use crate::schema::RecordId;
use crate::sync::lock;
use crate::tasks::time;

/// For how many rounds the first conflict holds other writes, if a run depends on a whole record type. It doubles with each conflict.
const HOLD_ROUNDS: u8 = 8;

/// The closure of a transaction without its types.
pub(super) type Closure<'c> = Box<dyn Fn(Arc<Run>) -> BoxFuture<'c, Result<()>> + Send + 'c>;

#[derive(Clone, Copy, Default)]
pub(in crate::handle) struct TransactOptions<'o> {
    pub(in crate::handle) request: Option<(&'o Request, CallKind)>,
    /// Set if the closure only updates this record. Then conflicts do not count, so the call never fails because of other
    /// writers.
    pub(in crate::handle) updated: Option<&'o RecordKey>,
    /// Whether the call has already waited for a read index.
    pub(in crate::handle) is_confirmed: bool,
    /// Replaces the usual limit, for a caller that has another way to its result.
    pub(in crate::handle) runs_max: Option<u32>,
}

/// What a transaction keeps from run to run.
pub(super) struct TransactionCall<'c> {
    origin: &'c Origin,
    cluster: &'c dyn InCluster,
    options: TransactOptions<'c>,
    closure: Closure<'c>,
    /// Until the first run of a call that does not know its queue.
    site: Option<Site>,
    contender: Contender<'c>,
    open_turn: OpenTurn<'c>,
    earlier_runs: Arc<Mutex<EarlierRuns>>,
    generated_keys: GeneratedKeys,
    hold_rounds: u8,
}

/// What a closure has returned.
struct Returned {
    result: Result<()>,
    time: Duration,
    basis: Option<Basis>,
}

/// The way of a finished run.
enum Route {
    /// It has nothing to commit, and has seen only committed records.
    WritesNothing,
    /// It has nothing to commit, but has seen the writes of a group.
    ChecksInGroup(Basis),
    /// Others are ahead of it, and will change what it has read.
    Waits,
    JoinsGroup(Basis, Sequel),
    /// It has seen the writes of a group, but is too large for one, or must renew its reads.
    LeavesGroup,
    OpensGroup(Sequel),
    CommitsAlone,
}

impl<'c> TransactionCall<'c> {
    pub(super) fn new(
        origin: &'c Origin,
        options: TransactOptions<'c>,
        site: Site,
        closure: Closure<'c>,
    ) -> Result<Self> {
        let cluster = origin.in_cluster("transaction")?;
        let grouping = if !origin.is_client() || options.updated.is_some() {
            Grouping::Joins
        } else if cluster.catalog().records().next().is_some() && !cluster.may_have_rules() {
            Grouping::OnOneRecord
        } else {
            // Without record types, a tool cannot tell which record a write replaces. And a rule may hide the new value.
            Grouping::Never
        };
        Ok(TransactionCall {
            origin,
            cluster,
            options,
            closure,
            site: options.updated.is_none().then_some(site),
            contender: Contender::new(cluster.submitter(), cluster.queues().of_caller(), grouping, options.updated),
            open_turn: OpenTurn::new(cluster.submitter()),
            earlier_runs: Arc::default(),
            generated_keys: GeneratedKeys::default(),
            hold_rounds: HOLD_ROUNDS,
        })
    }

    pub(super) fn leave_groups(&mut self) {
        self.contender.leave_groups();
    }

    pub(super) async fn attempt(&mut self) -> Result<RunEnd> {
        let keep_turn = self.contender.take_turn().await;
        let mut attempt = pin!(self.run_and_commit());
        if let Some(keep_turn) = keep_turn {
            tokio::select! {
                biased;
                ended = &mut attempt => return ended,
                _ = time::timeout(TURN_TIME_MAX, keep_turn) => {}
            }
        }
        attempt.await
    }

    async fn run_and_commit(&mut self) -> Result<RunEnd> {
        let origin = self.origin;
        let (mut snapshot, basis) = self.snapshot_in_turn().await?;
        let mut late = None;
        if let Some(site) = self.site.take() {
            snapshot = Box::new(late.insert(LateSnapshot::new(self.contender.line(), site, snapshot)).clone());
        }

        let run = Run::on(origin, snapshot, take(&mut self.generated_keys));
        let _ends = EndOnDrop(&run);
        let mut closure = (self.closure)(Arc::clone(&run));
        let returned = match &late {
            Some(late) => self.run_first(&run, &mut closure, late).await?,
            None => Some(run_closure(&run, &mut closure, basis).await?),
        };
        self.generated_keys = run.generated_keys.for_next_run();
        let Some(returned) = returned else { return Ok(RunEnd::Again(Again::Queued)) };

        if let Some(late) = late {
            self.contender.set_opening(late.opening());
        }
        self.contender.on_run(returned.time);
        self.finish(&run, returned).await
    }

    async fn snapshot_in_turn(&mut self) -> Result<(Box<dyn Snapshot>, Option<Basis>)> {
        let earlier_runs = Arc::clone(&self.earlier_runs);
        Ok(match self.contender.wait_to_run().await {
            Some((basis, sequel)) => ((sequel.begin)(earlier_runs), Some(basis)),
            None => (self.cluster.snapshot(earlier_runs).await?, None),
        })
    }

    /// Interrupts the closure if its first read must wait. Returns `None` if it must start again instead.
    async fn run_first(
        &mut self,
        run: &Run,
        closure: &mut BoxFuture<'_, Result<()>>,
        late: &LateSnapshot,
    ) -> Result<Option<Returned>> {
        let began = time::now();
        let standstill = tokio::select! {
            biased;
            returned = run_closure(run, closure, None) => return returned.map(Some),
            busy = late.waits() => self.contender.enter_queue_of(busy),
        };
        let time_before = began.elapsed();

        let mut turn = Box::pin(self.contender.take_turn());
        let has_turn = tokio::select! {
            biased;
            () = late.spoiled() => false,
            _ = &mut turn => true,
            () = standstill => false,
        };
        if !has_turn {
            // Free what the closure holds, but stay in line.
            *closure = Box::pin(std::future::pending());
            turn.await;
            return Ok(None);
        }
        drop(turn);

        let rest = async {
            let (snapshot, basis) = self.snapshot_in_turn().await?;
            late.resume(snapshot);
            run_closure(run, closure, basis).await
        };
        tokio::select! {
            biased;
            () = late.spoiled() => Ok(None),
            returned = rest => returned.map(|returned| Some(Returned { time: time_before + returned.time, ..returned })),
        }
    }

    async fn finish(&mut self, run: &Run, Returned { result, time, basis }: Returned) -> Result<RunEnd> {
        let has_company = basis.is_some() || self.contender.has_followers();
        let mut sequel = if has_company { run.snapshot.sequel() } else { None };
        let ending = time::now();
        let mut transaction = match run.snapshot.end(result.is_ok(), self.options.request.is_some()).await {
            Ok(RunResult { again: false, transaction }) => transaction,
            Ok(_) if basis.is_some() => return Ok(RunEnd::Again(Again::Alone)),
            Ok(_) => return Ok(RunEnd::Again(self.why_unfinished(time + ending.elapsed()))),
            Err(error) => return Err(result.err().unwrap_or(error)),
        };

        // A call with a request id is sent even if it writes nothing, because its return value must be stored.
        let commits = result.is_ok() && (self.options.request.is_some() || !transaction.writes.is_empty());
        if commits {
            add_name(run, self.options.request, &mut transaction).await?;
        }

        if has_company && self.origin.is_client() && basis.is_none() {
            sequel = one_record::sequel_of(&transaction, self.options.updated, self.origin);
        }
        let renewable = take(&mut *lock(&run.renewable_reads));
        if renewable.record().is_some() || !fit_together(&[&transaction]) {
            sequel = None;
        }

        let route = if commits {
            self.route_of_writer(&transaction, basis, sequel)
        } else {
            basis.map_or(Route::WritesNothing, Route::ChecksInGroup)
        };
        self.follow(route, run, transaction, renewable, result).await
    }

    async fn follow(
        &mut self,
        route: Route,
        run: &Run,
        mut transaction: Transaction,
        renewable: RenewableReads,
        result: Result<()>,
    ) -> Result<RunEnd> {
        let turn = self.turn_request(renewable.record());
        transaction.turn = turn;
        let commit = match route {
            Route::WritesNothing => return self.end_without_writes(run, result).await,
            Route::Waits => return Ok(RunEnd::Again(Again::Queued)),
            Route::LeavesGroup => return Ok(RunEnd::Again(Again::Alone)),
            Route::ChecksInGroup(basis) => {
                basis.join(transaction, None).map(|group| Commit::ReadsInGroup { group, result })
            }
            Route::JoinsGroup(basis, sequel @ Sequel { existed, .. }) => basis
                .join(for_group(transaction, existed), Some(sequel))
                .map(|group| Commit::InGroup { group, existed }),
            Route::OpensGroup(sequel @ Sequel { existed, .. }) => {
                let group = Group::open(self.origin, for_group(transaction, existed), sequel);
                Some(Commit::InGroup { group, existed })
            }
            Route::CommitsAlone => {
                transaction.set_hold_rounds(self.hold_rounds);
                self.hold_rounds = self.hold_rounds.saturating_mul(2);
                Some(Commit::Alone { transaction: Box::new(transaction), renewable })
            }
        };

        let Some(commit) = commit else {
            self.contender.on_missed_group();
            return Ok(RunEnd::Again(Again::Queued));
        };
        self.open_turn.on_sent(turn);
        self.commit(commit).await
    }

    fn route_of_writer(&mut self, transaction: &Transaction, basis: Option<Basis>, sequel: Option<Sequel>) -> Route {
        if lock(&self.earlier_runs).reads.spare_round_trips() {
            self.contender.prefer_exploring();
        }
        let knows_claims = self.options.updated.is_some() && self.contender.is_queued();
        if !knows_claims && self.contender.must_queue(Claims::of(transaction, self.cluster.catalog()), basis.is_some())
        {
            return Route::Waits;
        }
        match (basis, sequel) {
            (Some(basis), Some(sequel)) => Route::JoinsGroup(basis, sequel),
            (Some(_), None) => Route::LeavesGroup,
            (None, Some(sequel)) => Route::OpensGroup(sequel),
            (None, None) => Route::CommitsAlone,
        }
    }

    fn turn_request(&self, renewable: Option<RecordId>) -> Option<TurnRequest> {
        let turn = self.contender.turn_request(renewable)?;
        // A caller with another way to its result may give up while others wait.
        let hold_ms = if self.options.runs_max.is_some() { 0 } else { turn.hold_ms };
        Some(TurnRequest { hold_ms, ..turn })
    }

    async fn commit(&mut self, commit: Commit) -> Result<RunEnd> {
        if let Some(group) = commit.group() {
            self.contender.pass_on(group);
        }

        let began = time::now();
        let (attempt, ()) =
            join(commit.outcome(self.origin), self.generated_keys.give_back(self.cluster.submitter())).await;
        match attempt {
            Ok(RunEnd::Done(_)) => self.open_turn.on_committed(),
            Ok(RunEnd::Again(Again::Lost)) => self.contender.on_conflict(began.elapsed()),
            Ok(RunEnd::Again(Again::Disturbed)) | Err(_) if self.must_learn_refusal(&attempt) => {
                return Ok(RunEnd::Again(Again::NewRefusal));
            }
            _ => {}
        }
        attempt
    }

    /// Returns whether the log may have refused a write that the closure of a client took for accepted.
    fn must_learn_refusal(&self, attempt: &Result<RunEnd>) -> bool {
        let is_refusal = matches!(
            attempt,
            Ok(_)
                | Err(Error::SchemaMismatch { .. }
                    | Error::UpgradePending { .. }
                    | Error::Codec { .. }
                    | Error::CheckFailed { .. }
                    | Error::NotAuthorized { .. })
        );
        is_refusal && lock(&self.earlier_runs).refusals.on_refused_commit()
    }

    fn why_unfinished(&self, duration: Duration) -> Again {
        let predicted = &mut lock(&self.earlier_runs).refusals;
        if duration >= VIEW_LIFETIME {
            Again::TooSlow
        } else if predicted.take_awaits_expiry_removal() {
            Again::ExpiredRecord
        } else if predicted.take_progress() {
            Again::NewRefusal
        } else {
            Again::Disturbed
        }
    }

    /// On a node that lags, the closure may have read old records.
    async fn end_without_writes(&mut self, run: &Run, result: Result<()>) -> Result<RunEnd> {
        // These errors say nothing about the records, and a second wait is of no use.
        if let Err(error @ (Error::NoQuorum | Error::Overloaded { .. })) = result {
            return Err(error);
        }
        self.open_turn.end();

        if !self.options.is_confirmed && !run.snapshot.is_current() {
            self.contender.leave_queue();
            self.origin.confirm_reads().await?;
            // Every later run has the writes that were acknowledged before the call, so this repeats only once.
            self.options.is_confirmed = true;
            if run.snapshot.may_be_stale()? {
                return Ok(RunEnd::Again(Again::Stale));
            }
        }
        result.map(|()| RunEnd::Done(Receipt::nothing()))
    }
}

/// Adds the request id with the returned value. Fails if the transaction does not fit into an entry.
async fn add_name(run: &Run, request: Option<(&Request, CallKind)>, transaction: &mut Transaction) -> Result<()> {
    let value = run.stored_result();
    check_size(&run.origin, transaction.bytes() + value.len())?;
    if let Some((request, kind)) = request {
        transaction.name = Some(IdempotentRequest { value, ..request.name(&run.origin, kind)? });
    }
    Ok(())
}

fn for_group(mut transaction: Transaction, existed: bool) -> Transaction {
    transaction.grouped.extend(transaction.name.take().map(|name| GroupedRequest { name, existed }));
    transaction
}

/// Runs the closure to its end. Releases its view if that takes too long.
async fn run_closure(run: &Run, closure: &mut BoxFuture<'_, Result<()>>, basis: Option<Basis>) -> Result<Returned> {
    let began = time::now();
    let to_end = async {
        let mut closure = pin!(with_nesting(true, closure));
        tokio::select! {
            biased;
            result = &mut closure => return result,
            () = time::sleep(VIEW_LIFETIME) => run.snapshot.release(),
        }
        closure.await
    };
    let result = run.origin.until_shutdown(to_end).await?;
    Ok(Returned { result, time: began.elapsed(), basis })
}

/// Frees what a run holds, even if a task of the application still has a clone of its `Tx`.
struct EndOnDrop<'r>(&'r Run);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        self.0.snapshot.abandon();
    }
}
