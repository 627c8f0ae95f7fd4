//! Gives the spellings of one condition the same checks, so that they get the same plan.
//!
//! | Spelling | Normal form |
//! | --- | --- |
//! | `not (a and b)` | `not a or not b` |
//! | `time >= 5 and not time >= 9` | `time in 5..9` |
//! | `shop = 1 or (shop = 2 or b)` | `shop in [1, 2] or b` |
//! | `(tenant and a) or (tenant and b)` | `tenant and (a or b)` |
//!
//! A list of checks stands for their `and`. Each function takes normal forms, and returns one that has no more comparisons.

use super::check::{Check, Indexed};
use super::{Bounds, Ranges};

pub(super) fn all(checks: impl IntoIterator<Item = Check>) -> Vec<Check> {
    let mut checks = Vec::from_iter(checks);
    // This also puts the ranges of an index before their negations.
    checks.sort();

    let mut joined: Vec<Check> = Vec::with_capacity(checks.len());
    for check in checks {
        if !joined.iter_mut().any(|known| absorbs(known, &check)) {
            joined.push(check);
        }
    }
    joined.retain(|check| !is_always_met(check));
    if joined.iter().any(is_never_met) { never() } else { joined }
}

pub(super) fn any(branches: impl Iterator<Item = Vec<Check>>) -> Vec<Check> {
    let flattened = branches.flat_map(|mut checks| match &mut checks[..] {
        [Check::Any(inner)] => std::mem::take(inner),
        _ => vec![checks],
    });

    let mut possible = Vec::from_iter(flattened.filter(|checks| !checks.iter().any(is_never_met)));
    // The negations of an index come first here.
    possible.sort_by(|one, other| other.cmp(one));

    let mut joined: Vec<Vec<Check>> = Vec::new();
    for branch in possible {
        if !joined.iter_mut().any(|known| widens(known, &branch)) {
            joined.push(branch);
        }
    }
    if joined.iter().any(|checks| checks.iter().all(is_always_met)) {
        return Vec::new();
    }
    if joined.len() < 2 {
        return joined.pop().unwrap_or_else(never);
    }

    let is_common = |check: &&Check| joined[1..].iter().all(|checks| checks.contains(check));
    let common: Vec<Check> = joined[0].iter().filter(is_common).cloned().collect();
    if common.is_empty() {
        joined.sort();
        return vec![Check::Any(joined)];
    }
    joined.iter_mut().for_each(|checks| checks.retain(|check| !common.contains(check)));
    all(common.into_iter().chain(any(joined.into_iter())))
}

/// Turns `known` into the `and` of both, if one check can say that. With several keys, each check may be met by another one.
fn absorbs(known: &mut Check, other: &Check) -> bool {
    let has_one_key = |index: &Option<Indexed>| index.is_none_or(|index| index.has_one_key);
    match (known, other) {
        (Check::Within(index, ours), Check::Within(same, theirs)) if index == same && has_one_key(index) => {
            *ours = ours.and(theirs);
        }
        (Check::Within(Some(index), ours), Check::Outside(same, theirs)) if index == same && index.has_one_key => {
            *ours = ours.and(&theirs.others());
        }
        (Check::Outside(index, ours), Check::Outside(same, theirs)) if index == same => *ours = ours.or(theirs),
        (known, other) => return known == other,
    }
    true
}

/// Turns `known` into the `or` of both, if one check can say that.
fn widens(known: &mut [Check], other: &[Check]) -> bool {
    match (known, other) {
        ([Check::Outside(index, ours)], [Check::Outside(same, theirs)]) if index == same && index.has_one_key => {
            *ours = ours.and(theirs)
        }
        ([Check::Outside(index, ours)], [Check::Within(Some(same), theirs)]) if index == same && index.has_one_key => {
            *ours = ours.and(&theirs.others())
        }
        ([Check::Within(index, ours)], [Check::Within(same, theirs)]) if index == same => *ours = ours.or(theirs),
        (known, other) => return known == other,
    }
    true
}

fn never() -> Vec<Check> {
    vec![Check::Within(None, Ranges::from(Vec::new()))]
}

fn is_never_met(check: &Check) -> bool {
    matches!(check, Check::Within(_, ranges) if ranges.iter().all(Bounds::is_empty))
}

fn is_always_met(check: &Check) -> bool {
    match check {
        Check::Within(index, ranges) => {
            index.is_none_or(|index| index.is_dense) && ranges[..] == [Bounds::everything()]
        }
        Check::Outside(_, ranges) => ranges.is_empty(),
        _ => false,
    }
}
