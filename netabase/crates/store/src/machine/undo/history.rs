//! Finds the changes that belong to a removal. The history does not say which call has made a change, so the user names the rounds.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::values::Values;
use crate::collections::HashMap;
use crate::command::RecordKey;
use crate::error::{Error, Result};
use crate::schema::{OnRemoval, RecordId};
use crate::storage::{Change, ChangePosition, Changes, PAGE_BYTES, View};

/// Up to this many rounds of other writes are assumed between two steps of a removal. It leads to hints and refusals, never to a write.
pub(super) const STEP_GAP_ROUNDS: u64 = 256;

/// Visits the changes from a round on, as far as the history has them.
pub(super) fn each_change(
    view: &View,
    first_round: u64,
    mut visit: impl FnMut(ChangePosition, Change) -> Result<()>,
) -> Result<()> {
    let mut from = ChangePosition::start_of(first_round);
    while from.round <= view.applied() {
        from = match view.changes(from, PAGE_BYTES)? {
            Changes::Pruned { oldest } => ChangePosition::start_of(oldest),
            Changes::Page { changes, next } => {
                changes.into_iter().try_for_each(|(position, change)| visit(position, change))?;
                next
            }
        };
    }
    Ok(())
}

/// The rounds in which records of referenced types were removed, oldest first.
#[derive(Default)]
pub(super) struct RemovedTargets(HashMap<RecordKey, Vec<u64>>);

impl RemovedTargets {
    pub(super) fn on_change(&mut self, values: &Values, round: u64, change: &Change) {
        if change.after.is_none() && values.is_referred_to(change.record) {
            self.0.entry((change.record, Bytes::copy_from_slice(&change.key))).or_default().push(round);
        }
    }

    /// Returns the first removal of a record in this round or later.
    pub(super) fn first_from(&self, target: &RecordKey, first_round: u64) -> Option<u64> {
        let rounds = self.0.get(target)?;
        rounds.get(rounds.partition_point(|round| *round < first_round)).copied()
    }
}

/// A change that has removed a record, or has only cleared references in it.
pub(super) struct Loss {
    pub(super) position: ChangePosition,
    pub(super) key: RecordKey,
    pub(super) is_removal: bool,
    /// Whether it removes a record that the user has named.
    pub(super) is_root: bool,
    /// The records whose removal leads to this change. `None` if the program cannot decode the value any more.
    causes: Option<Vec<RecordKey>>,
    /// The round in which the lost value was written.
    written_round: u64,
    has_expired: bool,
    /// Whether an undo or a user has written the record since.
    is_settled: bool,
}

impl Loss {
    /// A comment goes with its issue or with its author, whichever is removed first. Returns whether that one has none of these types.
    fn is_of_other_cascade(&self, removed: &RemovedTargets, types: &BTreeSet<RecordId>) -> bool {
        let first_round = (self.written_round + 1).min(self.position.round);
        let causes = self.causes.iter().flatten().filter(|cause| **cause != self.key);
        let ends =
            causes.filter_map(|cause| Some((removed.first_from(cause, first_round)?, !types.contains(&cause.0))));
        self.is_removal && !self.is_root && ends.min().is_some_and(|(_, is_other)| is_other)
    }
}

/// The losses in the record types that a removal can reach, oldest first.
pub(super) struct Losses(Vec<Loss>);

impl Losses {
    pub(super) fn read(
        view: &View,
        values: &Values,
        root: RecordId,
        root_key: Option<Bytes>,
        is_awaited: &dyn Fn() -> bool,
    ) -> Result<Losses> {
        let removed_types = values.cascading_types(root);
        let cleared_types = values.referring_types(&removed_types, OnRemoval::Clear);

        let mut losses: Vec<Loss> = Vec::new();
        let mut removed = RemovedTargets::default();
        let mut unsettled: HashMap<RecordKey, Vec<usize>> = HashMap::default();
        each_change(view, 1, |position, change| {
            if !is_awaited() {
                return Err(Error::ShutDown);
            }
            removed.on_change(values, position.round, &change);
            let Change { record, key, before, after } = change;
            let causes = match (&before, &after) {
                (Some((_, before)), None) if removed_types.contains(&record) => values.cascade_targets(record, before),
                (Some((_, before)), Some(after)) if cleared_types.contains(&record) => {
                    values.cleared_targets(record, before, after)
                }
                _ => Some(Vec::new()),
            };
            if after.is_some() && causes.as_ref().is_some_and(Vec::is_empty) {
                for number in unsettled.remove(&(record, key.clone())).unwrap_or_default() {
                    losses[number].is_settled = true;
                }
            }

            let Some((written_round, before)) = before else { return Ok(()) };
            let is_removal = after.is_none();
            let is_root = is_removal && record == root && root_key.as_ref().is_none_or(|root_key| *root_key == key);
            if is_root || causes.as_ref().is_none_or(|causes| !causes.is_empty()) {
                let has_expired = values.has_expired(view, record, &before)?;
                // The key shares the memory of its whole row.
                let key = (record, Bytes::copy_from_slice(&key));
                unsettled.entry(key.clone()).or_default().push(losses.len());
                losses.push(Loss {
                    position,
                    key,
                    is_removal,
                    is_root,
                    causes,
                    written_round,
                    has_expired,
                    is_settled: false,
                });
            }
            Ok(())
        })?;
        losses.retain(|loss| !loss.is_of_other_cascade(&removed, &removed_types));
        Ok(Losses(losses))
    }

    /// Returns the roots in these rounds, and the losses in these rounds to which they lead, oldest first.
    pub(super) fn select(&self, rounds: &RangeInclusive<u64>) -> Vec<&Loss> {
        let in_rounds = || self.0.iter().filter(|loss| rounds.contains(&loss.position.round));
        let mut effects: HashMap<&RecordKey, Vec<&Loss>> = HashMap::default();
        for loss in in_rounds() {
            for cause in loss.causes.iter().flatten() {
                effects.entry(cause).or_default().push(loss);
            }
        }

        let mut open = Vec::from_iter(in_rounds().filter(|loss| loss.is_root));
        if !open.is_empty() {
            // These may belong to the removal, so the report must name them.
            open.extend(in_rounds().filter(|loss| loss.causes.is_none()));
        }
        let mut selected = Vec::new();
        while let Some(loss) = open.pop() {
            selected.push(loss);
            if loss.is_removal {
                open.extend(effects.remove(&loss.key).unwrap_or_default());
            }
        }

        selected.sort_unstable_by_key(|loss| loss.position);
        selected.dedup_by_key(|loss| loss.position);
        selected
    }

    /// Selects in all rounds. Expiry also removes records, which would hide the mistakes.
    pub(super) fn unexpired(&self) -> Vec<&Loss> {
        let mut all = self.select(&(0..=u64::MAX));
        all.retain(|loss| !loss.has_expired);
        all
    }

    /// Returns wider rounds, if losses next to these may be further steps of the same removal.
    pub(super) fn nearby_rounds(&self, rounds: &RangeInclusive<u64>) -> Option<RangeInclusive<u64>> {
        let open =
            self.unexpired().into_iter().filter(|loss| !loss.is_settled || rounds.contains(&loss.position.round));
        let all = Vec::from_iter(open.map(|loss| loss.position.round));
        let (mut first, mut last) = rounds.clone().into_inner();
        for series in all.chunk_by(|earlier, later| later - earlier <= STEP_GAP_ROUNDS) {
            if series.iter().any(|round| rounds.contains(round)) {
                first = first.min(series[0]);
                last = last.max(series[series.len() - 1]);
            }
        }
        Some(first..=last).filter(|wider| wider != rounds)
    }
}

/// Returns whether the first steps of this removal may be older than the history.
pub(super) fn may_lack_beginning(selected: &[&Loss], oldest_round: u64, is_eventual: bool) -> bool {
    let is_near_start = selected.first().is_some_and(|first| first.position.round < oldest_round + STEP_GAP_ROUNDS);

    // A large removal locks all its records before its first step. So if the history has the last write to one of them, it has
    // all steps. Eventually consistent records have no locks, and one of them may be written between two steps.
    let has_write = |loss: &&Loss| loss.written_round >= oldest_round;
    let has_begun_later = if is_eventual { selected.iter().all(has_write) } else { selected.iter().any(has_write) };
    oldest_round > 1 && is_near_start && !has_begun_later && !begins_with_single_command(selected)
}

/// A large removal clears all references before the step that removes its first record. Only a single command does both at once.
fn begins_with_single_command(selected: &[&Loss]) -> bool {
    let first = selected.chunk_by(|one, other| one.position.round == other.position.round).next().unwrap_or_default();
    let removed = BTreeSet::from_iter(first.iter().filter(|loss| loss.is_removal).map(|loss| &loss.key));
    let clears = first.iter().filter(|loss| !loss.is_removal);
    clears.flat_map(|loss| loss.causes.iter().flatten()).any(|cause| removed.contains(cause))
}
