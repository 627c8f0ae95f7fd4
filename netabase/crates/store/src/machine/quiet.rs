//! Checks in constant time that no record of a type was written since a transaction has read it ([`Read::WholeType`]).
//!
//! An upgrade may change the keys of an index. A node with the old program then cannot tell which writes fall into a range.
//!
//! ```text
//! no quiet period ─ such a transaction has a conflict ─▶ quiet, other writes are held ─ its next run commits ─▶ quiet
//!        ▲                                                     │ some rounds pass, and another write follows     │
//!        └─────────────────────────────────────────────────────┴─────────────────────────────────────────────────┘
//! ```
//! Invariants:
//! - No record of the type was written after the first round of its quiet period.
//! - Only a new period holds writes, and only another write ends a period. So the two sides take turns.

use super::versions::{QuietPeriod, Versions};
use crate::command::{Action, Read, Transaction, Write};
use crate::schema::RecordId;
use crate::storage::Draft;

/// Returns whether an action must wait for the next run of another transaction.
pub(super) fn is_held(versions: &Versions, action: &Action, round: u64) -> bool {
    let mut holding = versions.quiet_periods().filter(|(_, period)| round <= period.holds_until_round);
    holding.any(|(record, _)| writes(action, record) && whole_read_round(action, record).is_none())
}

/// Returns whether the types that a transaction has read as a whole are unchanged. Begins the quiet periods that it lacks.
pub(super) fn check(versions: &mut Versions, draft: &mut Draft<'_>, transaction: &Transaction, round: u64) -> bool {
    let mut are_unchanged = true;
    for read in &transaction.reads {
        let &Read::WholeType { record, round: read_round, hold_rounds } = read else { continue };
        let period = versions.quiet_period(record);
        are_unchanged &= period.is_some_and(|period| period.since_round <= read_round);

        if period.is_none() && versions.get(record).is_some() {
            let period = QuietPeriod { since_round: round, holds_until_round: round + u64::from(hold_rounds) };
            draft.write(versions.set_quiet_period(record, Some(period)));
        }
    }
    are_unchanged
}

/// Keeps the invariants after an action.
pub(super) fn follow(versions: &mut Versions, draft: &mut Draft<'_>, action: &Action, round: u64) {
    // Each view has all writes of a round or none, so those of a period's first round do not matter.
    let periods: Vec<_> = versions.quiet_periods().filter(|(_, period)| period.since_round != round).collect();
    for (record, period) in periods {
        let has_had_turn = whole_read_round(action, record) >= Some(period.since_round);
        let next = match (draft.has_changed(record), has_had_turn) {
            (false, false) => continue,
            (false, true) => Some(QuietPeriod { holds_until_round: 0, ..period }),
            (true, true) => Some(QuietPeriod { since_round: round, holds_until_round: 0 }),
            (true, false) => None,
        };
        draft.write(versions.set_quiet_period(record, next));
    }
}

fn writes(action: &Action, record: RecordId) -> bool {
    // A large removal loses its marks if its decision is late.
    let counts = |write: &Write| write.record() == record && !matches!(write, Write::RemoveMarked { .. });
    match action {
        Action::Write(write) => counts(write),
        Action::Transact(transaction) => transaction.writes.iter().any(counts),
        Action::Convert(conversion) => conversion.record == record,
        _ => false,
    }
}

/// Returns the round as of which an action has read this whole type.
fn whole_read_round(action: &Action, wanted: RecordId) -> Option<u64> {
    let Action::Transact(transaction) = action else { return None };
    transaction.reads.iter().find_map(|read| match read {
        Read::WholeType { record, round, .. } if *record == wanted => Some(*round),
        _ => None,
    })
}
