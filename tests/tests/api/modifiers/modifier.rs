//! The modifiers of a query, in Rust and in JSON.

use netabase::prelude::*;
use netabase::{GroupOrder, JsonQuery, SortDirection};
use netabase_tests::tracker::{Issue, Project};
use serde_json::json;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Modifier {
    And,
    AndNot,
    Or,
    Include,
    Reverse,
    OrderBy(Field),
    ThenBy,
    OrderGroupsBy(GroupOrder),
    Limit(usize),
    Offset,
    After,
    AfterRecord,
    /// A condition whose own query has this modifier, like the next ones.
    InAnd(&'static Modifier),
    InAndNot(&'static Modifier),
    InOr(&'static Modifier),
    InMatching(&'static Modifier),
    InReferredBy(&'static Modifier),
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Field {
    Key,
    /// The index of the query, and of its groups.
    Project,
    /// Another index of the same type.
    Assignee,
    /// A filter of another type.
    Priority,
}

impl Modifier {
    /// Returns the same condition without the modifier of its query.
    pub(super) fn without_inner(self) -> Option<Modifier> {
        let position = match self {
            Modifier::InAnd(_) => Modifier::InAnd,
            Modifier::InAndNot(_) => Modifier::InAndNot,
            Modifier::InOr(_) => Modifier::InOr,
            Modifier::InMatching(_) => Modifier::InMatching,
            Modifier::InReferredBy(_) => Modifier::InReferredBy,
            _ => return None,
        };
        Some(position(&Modifier::Nothing))
    }

    pub(super) fn is_in_json(self) -> bool {
        !matches!(self, Modifier::Include | Modifier::After | Modifier::OrderBy(Field::Key))
    }

    /// `start` is the record for `after`.
    pub(super) fn typed(self, query: Query<Issue>, start: &Issue) -> Query<Issue> {
        let condition = |inner: &Modifier| inner.typed(Issue::by_priority(..50), start);
        match self {
            Modifier::And => query.and(condition(&Modifier::Nothing)),
            Modifier::AndNot => query.and_not(condition(&Modifier::Nothing)),
            Modifier::Or => query.or(condition(&Modifier::Nothing)),
            Modifier::Include => query.include::<Project>(),
            Modifier::Reverse => query.reverse(),
            Modifier::OrderBy(Field::Key) => query.order_by(Issue::range),
            Modifier::OrderBy(Field::Project) => query.order_by(Issue::by_project),
            Modifier::OrderBy(Field::Assignee) => query.order_by(Issue::by_assignee),
            Modifier::OrderBy(Field::Priority) => query.order_by(Issue::by_priority),
            Modifier::ThenBy => query.then_by(Issue::by_priority, SortDirection::Descending),
            Modifier::OrderGroupsBy(total) => query.order_groups_by(total),
            Modifier::Limit(records) => query.limit(records),
            Modifier::Offset => query.offset(1),
            Modifier::After => query.after(start.id),
            Modifier::AfterRecord => query.after_record(start),
            Modifier::InAnd(inner) => query.and(condition(inner)),
            Modifier::InAndNot(inner) => query.and_not(condition(inner)),
            Modifier::InOr(inner) => query.or(condition(inner)),
            Modifier::InMatching(inner) => query.and(Issue::by_parent(matching(condition(inner)))),
            Modifier::InReferredBy(inner) => query.and(Issue::referred_by(Issue::by_parent, condition(inner))),
            Modifier::Nothing => query,
        }
    }

    pub(super) fn json(self, json: JsonQuery, start: &Issue) -> JsonQuery {
        let condition = |inner: &Modifier| inner.json(JsonQuery::index("priority").below(50), start);
        match self {
            Modifier::And => json.and(condition(&Modifier::Nothing)),
            Modifier::AndNot => json.and_not(condition(&Modifier::Nothing)),
            Modifier::Or => json.or(condition(&Modifier::Nothing)),
            Modifier::Reverse => json.reverse(),
            Modifier::OrderBy(field) => json.order_by(format!("{field:?}").to_lowercase()),
            Modifier::ThenBy => json.then_by("priority", SortDirection::Descending),
            Modifier::OrderGroupsBy(total) => json.order_groups_by(total),
            Modifier::Limit(records) => json.limit(records),
            Modifier::Offset => json.offset(1),
            Modifier::AfterRecord => json.after(json!(start)),
            Modifier::InAnd(inner) => json.and(condition(inner)),
            Modifier::InAndNot(inner) => json.and_not(condition(inner)),
            Modifier::InOr(inner) => json.or(condition(inner)),
            Modifier::InMatching(inner) => json.and(JsonQuery::index("parent").matching(condition(inner))),
            Modifier::InReferredBy(inner) => json.and(JsonQuery::referred_by("issue", "parent", condition(inner))),
            Modifier::Nothing => json,
            Modifier::Include | Modifier::After => unreachable!("JSON lacks {self:?}"),
        }
    }
}
