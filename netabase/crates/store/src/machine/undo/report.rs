//! What a user learns about removals and their undo. The public types are also messages, from protocol level 5 on.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::history::{Loss, STEP_GAP_ROUNDS};
use super::values::Values;
use crate::command::{RecordKey, Refusal};
use crate::error::Error;
use crate::schema::Catalog;

/// These keep an answer within one message.
const LIST_ROWS_MAX: usize = 1_000;
const LIST_KEYS_MAX: usize = 3;
const GROUP_KEYS_MAX: usize = 100;

/// A full step of a large removal has this many records, unless they are large.
const STEP_RECORDS: usize = 64;

/// A series of rounds with removals. One call can take several such entries, and one entry can have several calls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RemovalRounds {
    /// The first and the last one.
    pub rounds: RangeInclusive<u64>,
    /// The number of removed records of each type.
    pub removed: BTreeMap<String, u64>,
    /// The number of records of each type that have lost a reference.
    pub cleared: BTreeMap<String, u64>,
    /// Up to three removed keys of the named type, as text.
    pub keys: Vec<String>,
}

/// What an undo has done, or would do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UndoReport {
    /// Each record is in one of these.
    pub groups: Vec<UndoGroup>,
    /// Wider rounds, if there are more such removals just before or after the named ones. They may belong to the same call.
    pub nearby_rounds: Option<RangeInclusive<u64>>,
}

impl UndoReport {
    /// Returns the number of records with this outcome.
    #[must_use]
    pub fn count(&self, outcome: UndoOutcome) -> u64 {
        self.groups.iter().filter(|group| group.outcome == outcome).map(|group| group.records).sum()
    }
}

/// The records of one type with the same outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UndoGroup {
    /// The stored name of their type.
    pub record_type: String,
    /// What the undo does with them.
    pub outcome: UndoOutcome,
    /// For [`UndoOutcome::Refused`], the cause and the remedy.
    pub reason: Option<String>,
    /// Their number.
    pub records: u64,
    /// The first 100 keys, as text.
    pub keys: Vec<String>,
}

/// What an undo does with one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum UndoOutcome {
    /// The removed record returns.
    Restored,
    /// The record gets its cleared references back.
    ReferencesRestored,
    /// The record gets its old value, except for references with `clear` to records that are still missing.
    LacksReference,
    /// The record already has its old value.
    AlreadyRestored,
    /// The record was written or removed again, and stays as it is.
    WrittenSince,
    /// The record has expired, and does not return.
    Expired,
    /// The record cannot return yet.
    Refused,
    /// The record gets none of its cleared references back, since their targets are still missing.
    StillCleared,
    /// The record had only lost references, and another removal has taken it since. Repeat this undo if you undo that one.
    RemovedSince,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Verdict {
    pub(super) outcome: UndoOutcome,
    reason: Option<String>,
}

impl From<UndoOutcome> for Verdict {
    fn from(outcome: UndoOutcome) -> Verdict {
        Verdict { outcome, reason: None }
    }
}

impl Verdict {
    pub(super) fn refused(reason: impl Into<String>) -> Verdict {
        Verdict { outcome: UndoOutcome::Refused, reason: Some(reason.into()) }
    }

    pub(super) fn of_refusal(refusal: Refusal, catalog: &Catalog) -> Verdict {
        Verdict::refused(match refusal.into_error(catalog) {
            Error::AlreadyExists { .. } => return UndoOutcome::WrittenSince.into(),
            Error::UniqueViolation { index, .. } => {
                format!("another record has taken its value in the unique index `{index}`: change that record")
            }
            Error::MissingReference { index, .. } => {
                format!("its `{index}` refers to a missing record: restore that first")
            }
            error => error.to_string(),
        })
    }
}

pub(super) fn group(values: &Values, verdicts: impl Iterator<Item = (RecordKey, Verdict)>) -> Vec<UndoGroup> {
    let mut groups: BTreeMap<_, Vec<RecordKey>> = BTreeMap::new();
    for (key, verdict) in verdicts {
        groups.entry((verdict, values.type_name(key.0))).or_default().push(key);
    }

    let groups = groups.into_iter().map(|((Verdict { outcome, reason }, record_type), mut all)| {
        all.sort_unstable();
        let keys = all.iter().take(GROUP_KEYS_MAX).map(|key| values.show_key(key)).collect();
        UndoGroup { record_type, outcome, reason, records: all.len() as u64, keys }
    });
    groups.collect()
}

pub(super) fn list_rounds(values: &Values, losses: Vec<&Loss>, limit: usize) -> Vec<RemovalRounds> {
    let describe = |series: &[&Loss]| {
        let roots = series.iter().filter(|loss| loss.is_root);
        let mut entry = RemovalRounds {
            rounds: series[0].position.round..=series[series.len() - 1].position.round,
            removed: BTreeMap::new(),
            cleared: BTreeMap::new(),
            keys: roots.take(LIST_KEYS_MAX).map(|loss| values.show_key(&loss.key)).collect(),
        };
        for loss in series {
            let counts = if loss.is_removal { &mut entry.removed } else { &mut entry.cleared };
            *counts.entry(values.type_name(loss.key.0)).or_default() += 1;
        }
        entry
    };
    let rounds = Vec::from_iter(losses.chunk_by(|one, other| one.position.round == other.position.round));
    let all = rounds.chunk_by(|earlier, later| share_entry(earlier, later));
    all.rev().take(limit.min(LIST_ROWS_MAX)).map(|series| describe(&series.concat())).collect()
}

/// On a busy node, other rounds come between the steps of a large removal. Those would otherwise fill the list.
fn share_entry(earlier: &[&Loss], later: &[&Loss]) -> bool {
    let gap = later[0].position.round - earlier[0].position.round;
    let is_first_step = later.len() >= STEP_RECORDS && !earlier.iter().any(|loss| loss.is_root);
    gap == 1 || (gap <= STEP_GAP_ROUNDS && (earlier.len() >= STEP_RECORDS || is_first_step))
}
