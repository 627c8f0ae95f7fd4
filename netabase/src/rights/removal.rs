//! The part of a member in a large removal (`machine::removal`), for its own handle and for clients.
//!
//! Invariant: the caller gets the ticket only if the marks are exactly the cascade: a check has found that, or no record has changed
//! since the check from which they come.

mod check;

use std::sync::Arc;
use std::time::Duration;

use self::check::{Check, Verdict};
use super::access::{Access, AgreedView};
use super::turns::{Turn, Turns};
use crate::batch_size::batch_size;
use crate::cluster::{MarkedRemoval, Roots, Submitter};
use crate::command::{Action, RecordKey, RemovalCommand, RemovalStep};
use crate::consensus::ReadQueue;
use crate::error::{Error, Result};
use crate::machine::{EXPIRY_REMOVAL_TIMEOUT, Versions};
use crate::schema::Catalog;
use crate::storage::{Mark, PendingRemoval, RemovalPhase, Ticket, View};
use crate::tasks::time;
use crate::{entropy, tasks};

/// The limits of the marks in one command.
const STEP_MARKS: usize = 2_048;
const STEP_BYTES: usize = 256 << 10;
/// How often a long check shows the leader that this member still works.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// In this many checks, a query can select more records. Later ones only drop records, so that steady inserts cannot starve it.
const GROWING_CHECKS: u32 = 3;
/// Only a chain of references that grows all the time needs more checks.
const CHECKS_MAX: u32 = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Longer than the pause between two tries of a locked command.
const HANDOVER_PAUSE: Duration = Duration::from_millis(400);

/// The parts of a member that a large removal uses.
pub(crate) struct LargeRemovals {
    catalog: Catalog,
    record_bytes_max: usize,
    view: AgreedView,
    submitter: Arc<Submitter>,
    reads: ReadQueue,
    /// A member checks one large removal at a time, since each holds all of its keys in memory.
    turns: Arc<Turns>,
}

impl LargeRemovals {
    pub(crate) fn new(
        catalog: Catalog,
        record_bytes_max: usize,
        view: AgreedView,
        submitter: Arc<Submitter>,
        reads: ReadQueue,
        turns: Arc<Turns>,
    ) -> Self {
        LargeRemovals { catalog, record_bytes_max, view, submitter, reads, turns }
    }

    /// Checks a removal and marks its records. Changes no record, whatever happens.
    pub(crate) async fn mark(&self, roots: Roots, access: Access) -> Result<MarkedRemoval> {
        let turn = self.turns.take(&access).await;
        self.confirm_reads().await?;
        if !access.is_unlimited() {
            self.let_others_begin().await?;
        }

        let check = Check::new(self.catalog.clone(), self.record_bytes_max, roots, access);
        let mut marking = Marking { member: self, check: Arc::new(check), turn: Arc::new(turn), ticket: None };

        let marked = marking.run().await;
        if let (Ok(MarkedRemoval::Refused(_) | MarkedRemoval::Empty), Some(ticket)) = (&marked, marking.ticket) {
            // If this fails, the leader gives up later.
            let _ = self.submit(ticket, RemovalStep::GiveUp).await;
        }
        marked.map_err(|error| if error.may_have_happened() { Error::NoQuorum } else { error })
    }

    /// Waits until the cluster has finished a decided removal. Gives up one that is not decided.
    pub(crate) async fn end(&self, ticket: Ticket) -> Result<()> {
        loop {
            let locks = self.submitter.locks.current();
            let pending = PendingRemoval::load(&(self.view)()?)?.filter(|pending| pending.ticket == ticket);
            match pending.map(|pending| pending.phase) {
                None | Some(RemovalPhase::Unmarking) => return Ok(()),
                Some(RemovalPhase::Marking) => return self.submit(ticket, RemovalStep::GiveUp).await,
                Some(RemovalPhase::Clearing | RemovalPhase::Sweeping) => {
                    self.submitter.locks.changes_until(locks, time::now() + POLL_INTERVAL).await;
                }
            }
            // This ends the wait if the majority is lost.
            self.confirm_reads().await?;
        }
    }

    /// The cluster has one large removal at a time, and other members poll for it. Without this pause, a user who marks records again and
    /// again could always be first.
    async fn let_others_begin(&self) -> Result<()> {
        let pending = || PendingRemoval::load(&(self.view)()?).map(|pending| pending.map(|pending| pending.ticket));
        let Some(ticket) = pending()? else { return Ok(()) };
        while pending()? == Some(ticket) {
            time::sleep(POLL_INTERVAL).await;
            self.confirm_reads().await?;
        }
        time::sleep(HANDOVER_PAUSE).await;
        Ok(())
    }

    async fn confirm_reads(&self) -> Result<()> {
        self.reads.wait().await.ok_or(Error::ShutDown)?
    }

    async fn submit(&self, ticket: Ticket, step: RemovalStep) -> Result<()> {
        let action = Action::Removal(Arc::new(RemovalCommand { ticket, step }));
        Arc::clone(&self.submitter).submit(action).await.map(drop)
    }
}

/// One removal before its decision.
struct Marking<'m> {
    member: &'m LargeRemovals,
    check: Arc<Check>,
    /// The thread that checks holds this, too, because it continues if the call is cancelled.
    turn: Arc<Turn>,
    /// `None` before the first mark.
    ticket: Option<Ticket>,
}

impl Marking<'_> {
    async fn run(&mut self) -> Result<MarkedRemoval> {
        let mut expiry_deadline = None;
        let mut checks = 0;
        while checks < CHECKS_MAX {
            let view = (self.member.view)()?;
            let (round, versions) = (view.applied(), Versions::load(&view)?);
            let (roots, differences) = match self.check(view, checks < GROWING_CHECKS).await? {
                Verdict::Allowed { roots: 0, .. } => return Ok(MarkedRemoval::Empty),
                Verdict::Allowed { roots, differences } => (roots, differences),
                Verdict::BlockedByExpired(_)
                    if time::now() < *expiry_deadline.get_or_insert(time::now() + EXPIRY_REMOVAL_TIMEOUT) =>
                {
                    time::sleep(POLL_INTERVAL).await;
                    continue;
                }
                Verdict::BlockedByExpired(refusal) | Verdict::Refused(refusal) => {
                    return Ok(MarkedRemoval::Refused(refusal));
                }
            };
            checks += 1;

            let ticket = self.begin().await?;
            if differences.iter().all(|it| it.missing.is_empty() && it.surplus.is_empty()) {
                return Ok(MarkedRemoval::Marked { ticket, roots });
            }
            for difference in differences {
                self.send(ticket, &difference.missing, |records| RemovalStep::Mark(difference.mark, records)).await?;
                self.send(ticket, &difference.surplus, |records| RemovalStep::Unmark(difference.mark, records)).await?;
            }
            if self.check.is_unchanged(&(self.member.view)()?, round, &versions)? {
                return Ok(MarkedRemoval::Marked { ticket, roots });
            }
        }
        Err(Error::Conflict)
    }

    /// Waits for the end of any other large removal, and returns the ticket of this one.
    async fn begin(&mut self) -> Result<Ticket> {
        if let Some(ticket) = self.ticket {
            return Ok(ticket);
        }
        let ticket = entropy::bytes();
        self.member.submit(ticket, RemovalStep::Begin).await?;
        Ok(*self.ticket.insert(ticket))
    }

    async fn check(&self, view: View, may_grow: bool) -> Result<Verdict> {
        let check = Arc::clone(&self.check);
        let turn = Arc::clone(&self.turn);
        let ticket = self.ticket;
        let mut verdict = std::pin::pin!(tasks::spawn_blocking(move || {
            let _turn = turn;
            check.run(&view, ticket, may_grow)
        }));

        loop {
            if let Ok(verdict) = time::timeout(KEEP_ALIVE_INTERVAL, &mut verdict).await {
                return verdict?;
            }
            if let Some(ticket) = ticket {
                self.member.submit(ticket, RemovalStep::Mark(Mark::Remove, Vec::new())).await?;
            }
        }
    }

    async fn send(
        &self,
        ticket: Ticket,
        mut rest: &[RecordKey],
        step: impl Fn(Vec<RecordKey>) -> RemovalStep,
    ) -> Result<()> {
        while !rest.is_empty() {
            let mut bytes = 0;
            let fits = |(_, key): &&RecordKey| {
                bytes += key.len();
                bytes <= STEP_BYTES
            };
            let count = rest.iter().take(batch_size(STEP_MARKS)).take_while(fits).count().max(1);

            self.member.submit(ticket, step(rest[..count].to_vec())).await?;
            rest = &rest[count..];
        }
        Ok(())
    }
}
