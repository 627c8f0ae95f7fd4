//! Runs an election: campaigns, completes the rounds that earlier leaders left open, and decides a no-op.
//!
//! Invariants:
//! - Every append is driven until it resolves.
//! - The new leader serves nothing before it has applied every round with a phase-1 constraint.

use std::time::Duration;

use futures::future::join_all;

use super::context::EpochContext;
use super::entries::EntryFactory;
use super::guard::WINDOW;
use super::id::{Ballot, Round};
use super::instance::{AppendOutcome, Appender};

/// How long a chosen round may take to be applied here before the election is given up.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for the row of a round that turned out to be decided.
const ROW_TIMEOUT: Duration = Duration::from_millis(300);

/// How many campaigns one election may make. A new one follows if the round of the last one was already decided.
const CAMPAIGNS_MAX: usize = 4;

/// Campaigns in the round after the last applied one. Returns the ballot with which this node has won, or the failed append.
pub(crate) async fn run(
    context: &EpochContext,
    appender: &Appender,
    entries: &EntryFactory,
) -> Result<Ballot, AppendOutcome> {
    let mut campaigns = 0;
    let (round, mut no_op_round) = loop {
        let (round, known) = (context.replica.applied() + 1, context.observed());
        campaigns += 1;
        match appender.campaign(round, entries.no_op()).await {
            AppendOutcome::Chosen(chosen) => break (round, Some(chosen)),
            AppendOutcome::Railroaded => break (round, None),
            // The last commits of the previous leader were still in transit. There is no rival, so campaign again
            // immediately.
            lost if campaigns < CAMPAIGNS_MAX && lost_to_decided_round(context, round, known, lost).await => {}
            lost => return Err(lost),
        }
    };
    let (ballot, greatest_constrained_round) = {
        let constraints = context.constraints();
        (constraints.ballot(), constraints.greatest_constrained_round())
    };
    applied(context, round).await?;
    // Earlier leaders may have left entries in the rounds up to this one. Each append completes one such round: paxakos
    // proposes the earlier entry instead of the no-op, and the append is `Railroaded`.
    loop {
        let done = context.replica.applied() >= greatest_constrained_round
            && no_op_round.is_some_and(|round| round >= greatest_constrained_round);
        if done {
            return Ok(ballot);
        }
        let appends =
            (0..parallel_appends(context, greatest_constrained_round)).map(|_| appender.append(entries.no_op()));
        for appended in join_all(appends).await {
            match appended {
                AppendOutcome::Chosen(round) => no_op_round = no_op_round.max(Some(round)),
                AppendOutcome::Railroaded | AppendOutcome::Converged => {}
                lost => return Err(lost),
            }
        }
        if let Some(round) = no_op_round {
            applied(context, round).await?;
        }
    }
}

/// Returns how many rounds to complete at once. One after the other, 16 rounds would take most of a minute on slow disks.
///
/// Each append must find a free round within the window of paxakos. One beyond it would wait for a round that may fail.
fn parallel_appends(context: &EpochContext, greatest_constrained_round: Round) -> u64 {
    let window_end = context.replica.applied() + WINDOW as u64;
    greatest_constrained_round.min(window_end).saturating_sub(context.decided()).max(1)
}

/// Returns whether the campaign was lost only because its round was already decided, and not to a greater ballot. Waits
/// briefly for the missing row.
async fn lost_to_decided_round(context: &EpochContext, round: Round, known: Ballot, lost: AppendOutcome) -> bool {
    let unrivalled = || context.observed() <= context.constraints().ballot().max(known);
    if lost == AppendOutcome::Converged && unrivalled() {
        // The commit may be lost, so request the row.
        context.note_claim(round);
        let mut follow = context.replica.follow();
        let _ = tokio::time::timeout(ROW_TIMEOUT, follow.wait_for(|applied| *applied >= round)).await;
    }
    context.replica.applied() >= round && unrivalled()
}

async fn applied(context: &EpochContext, round: Round) -> Result<(), AppendOutcome> {
    let mut follow = context.replica.follow();
    match tokio::time::timeout(APPLY_TIMEOUT, follow.wait_for(|applied| *applied >= round)).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(AppendOutcome::InstanceEnded),
    }
}
