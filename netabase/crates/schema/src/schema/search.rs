//! What a query selects: a range of one index or of the records, and conditions on each of them. Typed queries and those in JSON
//! both build this. The range gives the order, but the node decides which rows it reads.

#[cfg(feature = "search")]
mod words;

use std::collections::BTreeSet;

use super::condition::{Condition, ReferrerType, Target};
use super::plan::Plan;
use super::selection::Selection;
use super::{Bounds, IndexId, Indexed, KeyForm, Lookup, RecordId, RecordVtable};

#[derive(Clone, Debug)]
pub struct Search {
    pub(super) index: Option<IndexId>,
    pub(super) bounds: Bounds,
    pub(super) conditions: Vec<Condition>,
    /// The index of the values that the first condition lists, if the search has begun with them.
    listed: Option<IndexId>,
}

/// Which parts a query has besides its conditions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Modifiers {
    pub has_limit: bool,
    /// An offset, or a position to start after.
    pub has_start: bool,
    /// `order_by`, `then_by` or `reverse`.
    pub has_order: bool,
    pub has_group_order: bool,
    pub has_include: bool,
}

impl Search {
    pub fn new(index: Option<IndexId>, bounds: Bounds) -> Search {
        Search { index, bounds, conditions: Vec::new(), listed: None }
    }

    /// `words` is the layout of the index, if that may end in words.
    pub fn of(index: Option<IndexId>, selection: Selection, words: Option<&KeyForm>) -> Search {
        let words = words.filter(|form| form.fields().last().is_some_and(|last| last.is_words()));
        match (selection, index) {
            (Selection::Range(bounds), _) => words.into_iter().fold(Search::new(index, bounds), Search::by_words),
            (Selection::AnyOf(selections), _) => Search::any_of(index, selections, words),
            (Selection::Matching(_, target), Some(index)) => Search::referring(index, target),
            (Selection::Missing, Some(index)) => Search::missing_in(index),
            // Each record has a key, and a key is no reference.
            (Selection::Missing | Selection::Matching(..), None) => Search::new(None, Bounds::nothing()),
        }
    }

    fn any_of(index: Option<IndexId>, selections: Vec<Selection>, words: Option<&KeyForm>) -> Search {
        let mut ranges = Vec::with_capacity(selections.len());
        let mut others = Vec::new();
        for selection in selections {
            match selection {
                Selection::Range(bounds) if words.is_none() => ranges.push(bounds),
                other => others.push(Search::of(index, other, words)),
            }
        }

        let in_ranges = Search { listed: index, ..Search::meeting(Condition::In(index, ranges.into())) };
        others.into_iter().fold(in_ranges, Search::or)
    }

    pub fn referring(index: IndexId, target: Target) -> Search {
        Search::meeting(Condition::Refers(index, target))
    }

    pub fn referred_by(index: IndexId, referrers: Target, vtable: &'static RecordVtable) -> Search {
        Search::meeting(Condition::ReferredBy(index, referrers, ReferrerType(Some(vtable))))
    }

    /// Makes the query fail.
    #[must_use]
    pub fn refused(mut self, reason: &str) -> Search {
        self.conditions.push(Condition::Refused(reason.to_owned()));
        self
    }

    /// Refuses the modifiers that only `load` and the calls with groups use. These calls remove theirs first.
    #[must_use]
    pub fn for_records(self, modifiers: Modifiers) -> Search {
        if modifiers.has_group_order {
            self.refused("`order_groups_by` is only for the outer query of `count_by` and `totals_by`: remove it here")
        } else if modifiers.has_include {
            self.refused("`include` is only for the outer query of `load`: call `load`, or remove the `include`")
        } else {
            self
        }
    }

    /// Refuses all modifiers. An inner query becomes a condition on one record, which has no order and no position.
    #[must_use]
    pub fn for_condition(self, modifiers: Modifiers) -> Search {
        const INNER: &str = "a query in `and`, `and_not`, `or`, `matching` or `referred_by`";
        const REMEDY: &str = "run it first and pass its keys to `any_of`, or move that part to the outer query";

        if modifiers.has_limit {
            self.refused(&format!("{INNER} cannot have a limit: {REMEDY}"))
        } else if modifiers.has_start {
            self.refused(&format!("{INNER} cannot have an offset or a start: {REMEDY}"))
        } else if modifiers.has_order {
            self.refused(&format!("{INNER} cannot sort: move `order_by`, `then_by` and `reverse` to the outer query"))
        } else {
            self.for_records(modifiers)
        }
    }

    /// Returns whether it selects by nothing but `..` in this index or filter, or in the key.
    pub(super) fn is_all_of(&self, field: Option<IndexId>) -> bool {
        let is_all = |condition: &Condition| *condition == Condition::Has(field, Bounds::everything());
        self.bounds == Bounds::everything() && self.conditions.iter().all(is_all)
    }

    /// Selects the records without a key in this index. They have no rows, so this scans.
    fn missing_in(index: IndexId) -> Search {
        Search::meeting(Condition::Not(vec![Condition::Has(Some(index), Bounds::everything())]))
    }

    fn meeting(condition: Condition) -> Search {
        Search { conditions: vec![condition], ..Search::new(None, Bounds::everything()) }
    }

    /// Selects the same records in the order of their keys, as a filter must.
    #[must_use]
    pub fn in_key_order(self) -> Search {
        if self.index.is_none() {
            Search { listed: None, ..self }
        } else {
            Search::new(None, Bounds::everything()).and(self)
        }
    }

    #[must_use]
    pub fn and(mut self, other: Search) -> Search {
        self.conditions.extend(other.into_conditions());
        self
    }

    /// Moves the conditions on its own index into the range, so that `time >= 5 and time < 9` needs no planner.
    pub(super) fn join_ranges(&mut self, vtable: &RecordVtable) {
        let Some(id) = self.index else { return };
        // With several keys, each condition may be met by another one.
        let has_one_key = || Indexed::new(Lookup::new(vtable, id), vtable).has_one_key;
        self.conditions.retain(|condition| match condition {
            Condition::Has(Some(index), bounds) if *index == id && has_one_key() => {
                let both = self.bounds.and(bounds);
                self.bounds = if both.is_empty() { Bounds::nothing() } else { both };
                false
            }
            _ => true,
        });
    }

    #[must_use]
    pub fn and_not(mut self, other: Search) -> Search {
        self.conditions.push(Condition::Not(other.into_conditions()));
        self
    }

    /// `a or b` is `not (not a and not b)`.
    #[must_use]
    pub fn or(self, other: Search) -> Search {
        let negated = |search: Search| {
            let mut conditions = search.into_conditions();
            match &mut conditions[..] {
                [Condition::Not(negation)] => std::mem::take(negation),
                _ => vec![Condition::Not(conditions)],
            }
        };
        Search::meeting(Condition::Not([negated(self), negated(other)].concat()))
    }

    /// Returns the index by whose values the records can be grouped.
    pub fn grouped_by(&self) -> Option<IndexId> {
        self.index.or(self.listed)
    }

    fn into_conditions(mut self) -> Vec<Condition> {
        if self.index.is_some() || self.bounds != Bounds::everything() {
            self.conditions.insert(0, Condition::Has(self.index, self.bounds));
        }
        self.conditions
    }

    /// `form` returns the layout of an index or a filter in this program. The node may have another version.
    pub fn into_plan(mut self, record: RecordId, form: impl Fn(IndexId) -> Option<KeyForm>) -> Plan {
        let checked: BTreeSet<IndexId> = Condition::leaves(&self.conditions).into_iter().flatten().collect();
        self.conditions
            .extend(checked.into_iter().filter_map(|index| Some(Condition::Layout(index, form(index)?.layout()))));
        Plan { conditions: self.conditions, ..Plan::of(record, self.index, self.bounds) }
    }

    /// Like [`into_plan`](Self::into_plan), for the records to which those of another query must refer.
    pub fn into_target(
        self,
        record: RecordId,
        version: Option<u8>,
        modifiers: Modifiers,
        form: impl Fn(IndexId) -> Option<KeyForm>,
    ) -> Target {
        let plan = Search::new(None, Bounds::everything()).and(self).for_condition(modifiers).into_plan(record, form);
        Target { record: Some(record), version, conditions: plan.conditions }
    }

    #[cfg(not(feature = "search"))]
    fn by_words(self, _: &KeyForm) -> Search {
        self
    }
}
