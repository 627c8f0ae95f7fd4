//! Chooses the state for a restore.
//!
//! 1. A series is out if another cluster has replaced it, and it has written nothing since.
//! 2. The remaining clusters must descend from the same one. If one has begun empty, only the operator knows which one is right.
//! 3. Of those, the one that has written last wins.
//! 4. Of its nodes, the one with the greatest round wins. For an earlier time, that may be a node of an ancestor.

use std::collections::BTreeMap;
use std::time::SystemTime;

use humantime::format_rfc3339_seconds;

use super::inventory::{Inventory, Object, Series};
use super::name::Kind;

#[derive(Clone, Debug, Default)]
pub(crate) struct Wanted {
    pub(crate) before: Option<SystemTime>,
    pub(crate) series: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Choice<'i> {
    pub(crate) series: &'i Series,
    pub(crate) point: &'i Object,
    /// The series of other clusters that have written since they were replaced.
    pub(crate) rivals: Vec<&'i Series>,
    /// A node of the same cluster with a greater round, if the caller has named the series.
    pub(crate) better: Option<&'i Series>,
}

/// Completes a sentence that begins with the place.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoChoice {
    #[error("has no full backup of a schedule: correct the path, or name another copy or a single file")]
    Empty,
    #[error("has no complete backup of that series: choose one of {0}")]
    UnknownSeries(String),
    #[error("has nothing from before that time: choose {} or later", format_rfc3339_seconds(*.0))]
    TooEarly(SystemTime),
    #[error(
        "has the backups of several databases: {0}. If a node has started empty after a lost disk, the records are in the series from \
         before that. Choose one with `netabase restore --series ID` or `Restore::series`"
    )]
    Unrelated(String),
}

impl<'i> Choice<'i> {
    pub(crate) fn of(inventory: &'i Inventory, wanted: &Wanted) -> Result<Self, NoChoice> {
        let usable = Vec::from_iter(inventory.series.values().filter(|series| series.last_point(None).is_some()));
        if usable.is_empty() {
            return Err(NoChoice::Empty);
        }
        if let Some(id) = &wanted.series {
            let series = usable.iter().find(|series| series.id == *id);
            let series = series.ok_or_else(|| NoChoice::UnknownSeries(describe(&usable)))?;
            let choice = Choice::in_cluster(&[series], wanted.before).ok_or_else(|| too_early(&[series]))?;
            let best = Choice::in_cluster(&Vec::from_iter(inventory.of_cluster(series.cluster())), wanted.before);
            let better = best.filter(|best| {
                best.series.id != *id && (best.known_round() != choice.known_round() || best.known_round().is_none())
            });
            return Ok(Choice { better: better.map(|best| best.series), ..choice });
        }

        let current = current_series(&usable);
        let first_ancestor = |series: &'i Series| inventory.ancestry(series.cluster()).pop();
        if current.iter().any(|series| first_ancestor(series) != first_ancestor(current[0])) {
            return Err(NoChoice::Unrelated(describe(&current)));
        }
        let last_end = |series: &&&Series| series.last_point(None).map(|point| point.name.end());
        let cluster = current.iter().max_by_key(last_end).ok_or(NoChoice::Empty)?.cluster();
        let rivals = current.iter().copied().filter(|series| series.cluster() != cluster).collect();

        let generations =
            inventory.ancestry(cluster).into_iter().map(|cluster| inventory.of_cluster(cluster).collect());
        let generations: Vec<Vec<&Series>> = generations.collect();
        let choice = generations.iter().find_map(|members| Choice::in_cluster(members, wanted.before));
        Ok(Choice { rivals, ..choice.ok_or_else(|| too_early(&generations.concat()))? })
    }

    /// The last upload may be that of a node that was cut off, so its time proves little. But a full backup is written only after a
    /// majority has confirmed its records.
    fn in_cluster(members: &[&'i Series], before: Option<SystemTime>) -> Option<Self> {
        let of_member = |series: &&'i Series| {
            Some(Choice { series, point: series.last_point(before)?, rivals: Vec::new(), better: None })
        };
        let choices = Vec::from_iter(members.iter().filter_map(of_member));
        let last_confirmed = choices.iter().filter_map(Choice::confirmed_time).max();

        let recent = choices.into_iter().filter(|choice| Some(choice.point.name.time) >= last_confirmed);
        recent.max_by_key(|choice| (choice.known_round(), choice.point.name.end()))
    }

    fn earlier_objects(&self) -> impl Iterator<Item = &'i Object> {
        self.series.objects.iter().rev().skip_while(|object| object.name.number > self.point.name.number)
    }

    fn confirmed_time(&self) -> Option<SystemTime> {
        let full = self.earlier_objects().find(|object| object.name.is_full())?;
        // The clock may have been set back since.
        Some(full.name.time.min(self.point.name.time))
    }

    /// The point has at least this round.
    fn known_round(&self) -> Option<u64> {
        self.earlier_objects().find_map(|object| match object.name.kind {
            Kind::Increment { round, .. } => Some(round),
            Kind::Scheduled | Kind::Extra => None,
        })
    }
}

fn current_series<'i>(usable: &[&'i Series]) -> Vec<&'i Series> {
    let is_replaced = |series: &Series| {
        let others = usable.iter().filter(|other| other.cluster() != series.cluster());
        let replaced_numbers = others.filter_map(|other| other.note.as_ref()?.replaced_number(&series.id));
        replaced_numbers.max().is_some_and(|number| !series.has_written_after(number))
    };
    let current = Vec::from_iter(usable.iter().copied().filter(|series| !is_replaced(series)));
    if current.is_empty() { usable.to_vec() } else { current }
}

fn too_early(series: &[&Series]) -> NoChoice {
    let first = series.iter().flat_map(|series| series.full_backups()).map(|object| object.name.end()).min();
    first.map_or(NoChoice::Empty, NoChoice::TooEarly)
}

/// Lists the best series of each cluster for a message, the oldest one first.
fn describe(series: &[&Series]) -> String {
    let mut clusters: BTreeMap<&str, Vec<&Series>> = BTreeMap::new();
    for series in series {
        clusters.entry(series.cluster()).or_default().push(series);
    }

    let mut lines = Vec::new();
    for Choice { series, point, .. } in clusters.values().filter_map(|members| Choice::in_cluster(members, None)) {
        let first = series.objects.first().unwrap_or(point);
        let kibibytes = series.objects.iter().map(|object| object.bytes).sum::<u64>().div_ceil(1 << 10);
        let [from, to] = [first, point].map(|object| format_rfc3339_seconds(object.name.time));
        lines.push((first.name.time, format!("series {} ({from} to {to}, {kibibytes} KiB)", series.id)));
    }
    lines.sort_unstable();
    Vec::from_iter(lines.into_iter().map(|(_, line)| line)).join(", ")
}

#[cfg(test)]
mod tests;
