//! Sends a run to the log, and says what its outcome means for the call.

use std::sync::Arc;

use super::group::{Group, Outcome};
use super::renewable::RenewableReads;
use crate::command::{Action, Applied, IdempotentRequest, Read, Transaction};
use crate::error::{Error, Result};
use crate::handle::{Origin, Receipt};

/// How often the writes of one run are sent again because a lock that it has checked was renewed.
const RENEWALS_MAX: u32 = 8;

/// The end of one run.
pub(super) enum RunEnd {
    Done(Receipt),
    Again(Again),
}

/// Why a closure runs again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Again {
    /// The log has found that another write has changed what it has read.
    Lost,
    /// It has lost its view, or one of its writes now has another result.
    Disturbed,
    /// It depends on a whole record type, so every write is a conflict. That must delay the call, but not fail it.
    Upgrade,
    /// It must wait for other transactions, which probably change what it has read.
    Queued,
    /// It cannot be part of a group.
    Alone,
    /// It has nothing to write, and its node may have lagged.
    Stale,
    /// On a client, it must get a refusal that the member has reported.
    NewRefusal,
    /// An expired record prevents a write. This ends, too: after a while, the write returns its refusal to the closure.
    ExpiredRecord,
    TooSlow,
}

/// How a run takes part in the log.
pub(super) enum Commit {
    Alone {
        transaction: Box<Transaction>,
        renewable: RenewableReads,
    },
    InGroup {
        group: Group,
        existed: bool,
    },
    /// The run writes nothing. But it has seen the writes of the group, so its result stands only if they commit.
    ReadsInGroup {
        group: Group,
        result: Result<()>,
    },
}

impl Commit {
    pub(super) fn group(&self) -> Option<&Group> {
        match self {
            Commit::Alone { .. } => None,
            Commit::InGroup { group, .. } | Commit::ReadsInGroup { group, .. } => Some(group),
        }
    }

    pub(super) async fn outcome(self, origin: &Origin) -> Result<RunEnd> {
        match self {
            Commit::Alone { transaction, renewable } => commit_alone(origin, transaction.into(), &renewable).await,
            Commit::InGroup { group, existed } => match group.outcome().await {
                Outcome::Committed { round } => Ok(RunEnd::Done(Receipt::of(Applied::new(round, existed)))),
                Outcome::Conflict => Ok(RunEnd::Again(Again::Lost)),
                Outcome::Refused => Ok(RunEnd::Again(Again::Alone)),
                Outcome::Failed(error) => Err(error()),
            },
            Commit::ReadsInGroup { group, result } => match group.outcome().await {
                Outcome::Committed { .. } => result.map(|()| RunEnd::Done(Receipt::nothing())),
                Outcome::Conflict => Ok(RunEnd::Again(Again::Lost)),
                Outcome::Refused | Outcome::Failed(_) => Ok(RunEnd::Again(Again::Alone)),
            },
        }
    }
}

async fn commit_alone(origin: &Origin, transaction: Arc<Transaction>, renewable: &RenewableReads) -> Result<RunEnd> {
    let reads_whole_type = transaction.reads.iter().any(|read| matches!(read, Read::WholeType { .. }));
    let keeps_refusal = transaction.name.as_ref().is_some_and(IdempotentRequest::keeps_refusal);
    match submit(origin, transaction, renewable).await {
        Ok(applied) => Ok(RunEnd::Done(Receipt::of(applied))),
        Err(Error::Conflict) if reads_whole_type => Ok(RunEnd::Again(Again::Upgrade)),
        Err(Error::Conflict) => Ok(RunEnd::Again(Again::Lost)),
        // The write was valid when the closure ran, so run it again: the write then returns this error there.
        Err(
            Error::UniqueViolation { .. }
            | Error::AlreadyExists { .. }
            | Error::MissingReference { .. }
            | Error::StillReferenced { .. },
        ) if !keeps_refusal => Ok(RunEnd::Again(Again::Disturbed)),
        Err(error) => Err(error),
    }
}

/// Submits a transaction, and again while its only conflicts are renewals.
async fn submit(origin: &Origin, mut transaction: Arc<Transaction>, reads: &RenewableReads) -> Result<Applied> {
    for _ in 0..=RENEWALS_MAX {
        let outcome = origin.submit(Action::Transact(Arc::clone(&transaction))).await;
        if !matches!(outcome, Err(Error::Conflict)) || !reads.renew(origin, &mut transaction).await {
            return outcome;
        }
    }
    Err(Error::Conflict)
}
