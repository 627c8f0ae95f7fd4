//! Sorts the records of an undo, since a write fails if it refers to a missing record.

use super::lost_record::LostRecord;
use super::values::Values;
use crate::collections::HashMap;
use crate::command::RecordKey;
use crate::schema::OnRemoval::{self, Cascade, Clear, Restrict};

/// Returns the numbers of the records, each after its targets. In a cycle, only a reference with `clear` points forward, since
/// a second write can add it. Marks the records that close a cycle without one.
pub(super) fn targets_first(
    values: &Values,
    records: &mut [LostRecord],
    numbers: &HashMap<RecordKey, usize>,
) -> Vec<usize> {
    let missing_targets = |number: usize, rules: &[OnRemoval]| {
        let targets = records[number].targets(values, rules);
        let lost = targets.iter().filter_map(|target| numbers.get(target).copied());
        Vec::from_iter(lost.filter(|target| records[*target].is_missing()))
    };
    let preferred = sort((0..records.len()).collect(), |number| missing_targets(number, &[Restrict, Cascade, Clear]));
    if preferred.in_cycles.is_empty() {
        return preferred.numbers;
    }

    let required = sort(preferred.numbers, |number| missing_targets(number, &[Restrict, Cascade]));
    for number in required.in_cycles {
        records[number].is_in_cycle = true;
    }
    required.numbers
}

#[derive(Default)]
struct Sorted {
    numbers: Vec<usize>,
    /// Both ends of each reference that points forward.
    in_cycles: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Visit {
    Pending,
    OnPath,
    Done,
}

/// A depth-first search. A chain of references can be too long for recursion.
fn sort(numbers: Vec<usize>, targets_of: impl Fn(usize) -> Vec<usize>) -> Sorted {
    let mut sorted = Sorted::default();
    let mut visits = vec![Visit::Pending; numbers.len()];
    let mut path = Vec::new();
    for first in numbers {
        if visits[first] == Visit::Pending {
            path.push((first, targets_of(first)));
        }
        while let Some((number, targets)) = path.last_mut() {
            visits[*number] = Visit::OnPath;
            let Some(target) = targets.pop() else {
                visits[*number] = Visit::Done;
                sorted.numbers.push(*number);
                path.pop();
                continue;
            };
            match visits[target] {
                Visit::Pending => path.push((target, targets_of(target))),
                Visit::OnPath => sorted.in_cycles.extend([*number, target]),
                Visit::Done => {}
            }
        }
    }
    sorted
}
