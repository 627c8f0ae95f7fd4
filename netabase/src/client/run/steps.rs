//! Takes the steps of a run at its member. Each step brings along the writes since the last one.

use std::time::Duration;

use bytes::Bytes;

use super::waiting_reads::{Bundle, Found, Wanted};
use super::{KeptWrite, Run};
use crate::client::ask::{RETRY_DELAY, into_error};
use crate::client::connection::CurrentMember;
use crate::client::failure::RequestFailure;
use crate::cluster::client_message::{LeaseRef, Noted, ServerError, StepGet, StepPage, StepResult, StepWrites};
use crate::cluster::rpc::Rpc;
use crate::command::{Refusal, Transaction};
use crate::error::Result;
use crate::schema::Plan;
use crate::sync::lock;
use crate::tasks::time;

/// How long a run waits for a lease. It is less than the time limit of a run, so that the caller learns the real cause.
const LEASE_TIMEOUT: Duration = Duration::from_secs(3);

/// The writes that go with the next step.
pub(super) struct UnsentWrites {
    member: CurrentMember,
    /// The number of the first one.
    first: usize,
    writes: Vec<KeptWrite>,
    pub(super) encoded: Bytes,
}

type Answered<T> = Result<StepResult<T>, RequestFailure>;

/// The part of this run that the member has received.
#[derive(Debug, Default)]
pub(super) struct SentWrites {
    /// The member that holds the lease; `None` before the first step and after the end.
    pub(super) member: Option<CurrentMember>,
    /// The number of writes that the member has.
    pub(super) sent: usize,
    /// Whether a step has succeeded. One that has failed may not have reached the member.
    pub(super) has_lease: bool,
    /// Everything that the run has read, if the answer to the last step had it.
    pub(super) notes: Option<Bytes>,
}

impl Run {
    /// After a failure, each read of the bundle asks again in its turn, and gets its own error.
    pub(super) async fn fetch_early(
        &self,
        unsent: &UnsentWrites,
        bundle: Bundle,
    ) -> Option<(StepResult<Noted<Found>>, Bundle)> {
        if let Some(_turn) = self.shared.permits().try_ask() {
            // Only one request may create the lease. A second lease would lack the notes of the first.
            let answer = self.fetch(unsent, false, &bundle).await;
            if !matches!(answer, Err(RequestFailure::ServerError(ServerError::NoLease))) {
                return Some((answer.ok()?, bundle));
            }
        }
        bundle.postpone(&self.waiting_reads);
        None
    }

    pub(super) async fn fetch(&self, unsent: &UnsentWrites, is_new: bool, bundle: &Bundle) -> Answered<Noted<Found>> {
        let writes = self.step_writes(unsent, is_new);
        Ok(match bundle.wanted() {
            Wanted::Page(plan) => {
                let answer = self.ask(unsent.member, StepPage { writes, plan: Plan::clone(plan) }).await?;
                answer.map(|noted| noted.map(Found::Page))
            }
            Wanted::Values { .. } => {
                let answer = self.ask(unsent.member, StepGet { writes, keys: bundle.keys() }).await?;
                answer.map(|noted| noted.map(Found::Values))
            }
        })
    }

    /// Sends the writes since the last step to the member, then takes a step.
    pub(super) async fn step<T, R: Rpc<Reply = StepResult<T>>>(
        &self,
        request: impl FnOnce(StepWrites) -> R,
    ) -> Result<T> {
        let mut sent_writes = self.sent_writes.lock().await;
        let unsent = self.unsent_writes(&mut sent_writes).await?;
        let answer = self.ask(unsent.member, request(self.step_writes(&unsent, !sent_writes.has_lease))).await;
        self.check(&mut sent_writes, &unsent, answer)
    }

    pub(super) async fn unsent_writes(&self, sent_writes: &mut SentWrites) -> Result<UnsentWrites> {
        let member = match sent_writes.member {
            Some(member) => member,
            None => self.shared.member_until(time::now() + self.shared.timeout()).await?,
        };
        sent_writes.member = Some(member);
        sent_writes.notes = None;

        let first = sent_writes.sent;
        let writes = lock(&self.state).writes.get(first..).unwrap_or_default().to_vec();
        let unsent =
            Transaction { writes: writes.iter().map(|kept| kept.write.clone()).collect(), ..Transaction::default() };
        Ok(UnsentWrites { member, first, writes, encoded: unsent.to_bytes() })
    }

    /// Compares the results of the writes with their predictions. If the run cannot continue, the closure must run again, and the
    /// caller does not get this error.
    pub(super) fn check<T>(
        &self,
        sent_writes: &mut SentWrites,
        unsent: &UnsentWrites,
        answer: Answered<T>,
    ) -> Result<T> {
        let &UnsentWrites { member, first, ref writes, .. } = unsent;
        match answer {
            Ok(StepResult { blocked_by_expired: true, .. })
                if lock(&self.earlier_runs).refusals.awaits_expiry_removal() =>
            {
                Err(self.run_again())
            }
            Ok(StepResult { refusals, is_current, result, .. }) if refusals.len() == writes.len() => {
                lock(&self.state).is_current = is_current;
                sent_writes.sent += writes.len();
                sent_writes.has_lease = true;
                if writes.iter().map(|kept| &kept.predicted).eq(&refusals) {
                    return Ok(result);
                }
                let all = lock(&self.state).writes.clone();
                lock(&self.earlier_runs).refusals.learn(&all, first, refusals, self.shared.catalog());
                Err(self.run_again())
            }
            Ok(_) => Err(self.run_again()),
            Err(RequestFailure::ServerError(ServerError::NoLease)) => Err(self.run_again()),
            Err(failure) if self.shared.is_retryable(member, &failure) => Err(self.run_again()),
            Err(failure) => Err(into_error(failure)),
        }
    }

    fn step_writes(&self, unsent: &UnsentWrites, is_new: bool) -> StepWrites {
        StepWrites {
            lease: LeaseRef { id: self.id, new: is_new },
            first: u32::try_from(unsent.first).unwrap_or(u32::MAX),
            bytes: unsent.encoded.clone(),
        }
    }

    /// Sends a step, and again while the member has no room for its lease.
    async fn ask<T, R: Rpc<Reply = StepResult<T>>>(&self, member: CurrentMember, request: R) -> Answered<T> {
        let deadline = time::now() + LEASE_TIMEOUT;
        loop {
            let answer = self.shared.ask(member, request.clone(), self.shared.timeout()).await;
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
}
