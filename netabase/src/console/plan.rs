//! Turns a filter into a query, and reads its result in bounded steps.
//!
//! ```text
//! the rows of one index ─▶ the node checks other indexes and filters ─▶ the console checks the rest ─▶ a page
//! ```
//! A stopped node has no Rust types, so there the console checks everything that the first index does not decide.

use super::check::Check;
use super::filter::Filter;
use super::layout::Site;
use super::model::{Index, KEY, Model, Role};
use super::term::{Selection, Term};
use crate::error::Result;
use crate::handle::{JsonEntry, JsonQuery, JsonRecords, PageToken};

/// The most records that a node returns at once.
const STEP_RECORDS: usize = 256;
/// One request reads no more steps than this.
const STEPS_MAX: usize = 40;
/// A step that the node ends early, after 1 MiB or 4,096 rejected records, counts as this many.
const LONG_STEP: usize = 4;

pub(super) struct Plan<'m> {
    model: &'m Model,
    /// The index that gives the order.
    pub(super) index: String,
    /// The rows that the node reads.
    pub(super) rows: JsonQuery,
    /// Those with the conditions that the node checks.
    query: JsonQuery,
    /// The indexes and filters of these conditions.
    pub(super) at_node: Vec<&'m Index>,
    pub(super) checks: Vec<Check<'m>>,
}

pub(super) struct Found {
    pub(super) entries: Vec<JsonEntry>,
    pub(super) next: Option<PageToken>,
}

impl<'m> Plan<'m> {
    pub(super) fn new(site: &Site, model: &'m Model, filter: &Filter) -> Result<Plan<'m>> {
        let mut terms = Vec::from_iter((!filter.search.is_empty()).then(|| Term::search(model, filter)).transpose()?);
        for condition in &filter.conditions {
            terms.push(Term::condition(model, condition)?);
        }
        for term in terms.iter_mut().filter(|term| site.is_directory() && term.check.is_some()) {
            term.selection.take_if(|selection| selection.index.has_many);
        }
        let can_lead = |selection: &&Selection<'_>| match filter.index.as_str() {
            _ if selection.is_negated => false,
            "" => selection.index.role != Role::Filter,
            name => selection.index.name == name,
        };
        let leading =
            terms.iter().enumerate().filter_map(|(at, term)| Some((at, term.selection.as_ref().filter(can_lead)?)));
        let leading = leading.min_by_key(|(_, selection)| selection.range.width());
        let default = if filter.index.is_empty() { KEY } else { &filter.index };
        let index = leading.map_or(default, |(_, selection)| &selection.index.name).to_owned();
        // A range may have two ends. Those of an index with several keys could be met by different elements.
        let other_end = leading.filter(|(_, first)| !first.index.has_many).and_then(|(_, first)| {
            terms.iter().position(|term| term.selection.as_ref().is_some_and(|other| other.completes(first)))
        });
        let in_rows = [leading.map(|(at, _)| at), other_end];

        let mut rows = if filter.reverse { Index::rows(&index).reverse() } else { Index::rows(&index) };
        let (mut at_node, mut checks) = (Vec::new(), Vec::new());
        for (position, Term { selection, check }) in terms.into_iter().enumerate() {
            match selection {
                Some(selection) if in_rows.contains(&Some(position)) => {
                    rows = selection.range.narrow(rows);
                    checks.extend(check.filter(|_| !selection.is_exact).transpose()?);
                }
                Some(selection) if check.is_none() || (selection.is_exact && !site.is_directory()) => {
                    at_node.push(selection);
                }
                _ => checks.extend(check.transpose()?),
            }
        }
        let query = at_node.iter().fold(rows.clone(), |query, selection| {
            let other = selection.range.narrow(Index::rows(&selection.index.name));
            if selection.is_negated { query.and_not(other) } else { query.and(other) }
        });
        Ok(Plan { model, index, rows, query, at_node: at_node.iter().map(|it| it.index).collect(), checks })
    }

    /// Returns about this many records after the token. It returns fewer if the result ends, or after [`STEPS_MAX`] steps.
    pub(super) async fn read(&self, records: &JsonRecords, after: Option<PageToken>, wanted: usize) -> Result<Found> {
        let (mut found, mut steps) = (Found { entries: Vec::new(), next: after }, 0);
        loop {
            let missing = wanted - found.entries.len();
            let limit = if self.checks.is_empty() { missing } else { STEP_RECORDS };
            let mut step = self.step(records, found.next.as_ref(), limit).await?;
            steps += if step.read < limit { LONG_STEP } else { 1 };
            if let Some((last, _)) = step.accepted.get(missing - 1).filter(|(last, _)| last + 1 < step.read) {
                // Only the end of a step has a token.
                step = self.step(records, found.next.as_ref(), last + 1).await?;
            }
            found.entries.extend(step.accepted.into_iter().map(|(_, entry)| entry));
            found.next = step.next;
            if found.next.is_none() || found.entries.len() >= wanted || steps >= STEPS_MAX {
                return Ok(found);
            }
        }
    }

    /// Returns the records of one step after the token, which may be none.
    pub(super) async fn read_step(&self, records: &JsonRecords, after: Option<&PageToken>) -> Result<Found> {
        let Step { accepted, next, .. } = self.step(records, after, STEP_RECORDS).await?;
        Ok(Found { entries: accepted.into_iter().map(|(_, entry)| entry).collect(), next })
    }

    async fn step(&self, records: &JsonRecords, after: Option<&PageToken>, limit: usize) -> Result<Step> {
        // A local read never waits, and the node may share this thread.
        tokio::task::yield_now().await;
        let page = records.page(&self.model.name, &self.query.clone().limit(limit), after).await?;
        let is_accepted =
            |(_, entry): &(usize, JsonEntry)| self.checks.iter().all(|check| check.accepts(&entry.record));
        let read = page.records.len();
        Ok(Step { read, accepted: page.records.into_iter().enumerate().filter(is_accepted).collect(), next: page.next })
    }
}

struct Step {
    /// The number of records that the node has returned.
    read: usize,
    /// Those that pass the checks, each with its position among them.
    accepted: Vec<(usize, JsonEntry)>,
    next: Option<PageToken>,
}
