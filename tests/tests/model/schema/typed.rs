//! Converts the arguments of plain calls to the types of the application.

use std::ops::RangeFull;

use netabase::prelude::*;
use netabase::{IntoKey, Record, Referenced};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::call::{Bounds, Edit, Row, Select, Selection, Table, elements, number};
use crate::ways::direction;

/// Converts the arguments of a call for one record type.
pub(crate) trait Typed: Record + Serialize + DeserializeOwned {
    /// The targets of references, in the same release.
    type Project: Typed;
    type Issue: Typed;

    fn key_from(key: &[u64]) -> impl IntoKey<Self::Key> + Send;

    fn selection(selection: Selection) -> Query<Self>;

    /// Returns the `by_…` function of an index or a filter.
    fn by(index: &'static str) -> impl FnOnce(RangeFull) -> Query<Self> + Send {
        move |_| Self::selection(Selection::all_in(index))
    }

    fn from_row(row: &Row) -> Self {
        Self::deserialize(row).expect("the row has all fields")
    }

    fn edit(&mut self, edit: &Edit) {
        *self = Self::from_row(&edit.apply(json!(self)));
    }

    /// Returns the fields that refer to other records.
    fn references() -> &'static [(&'static str, Table)] {
        Table::AGREED.into_iter().find(|table| table.name() == Self::NAME).map_or(&[], Table::references)
    }

    fn with_references(select: &Select) -> Query<Self> {
        let query = Self::query(select);
        if Self::references().is_empty() { query } else { query.include::<Self::Project>().include::<Self::Issue>() }
    }

    /// Returns this record, and the loaded ones behind each of its references.
    fn with_targets(&self, referenced: &Referenced) -> netabase::Result<Row> {
        let row = json!(self);
        let mut targets = Vec::new();
        for (field, table) in Self::references() {
            let target = |key| match table {
                Table::Project => referenced
                    .get_record::<Self::Project>(Self::Project::key_from(&[number(key)]))
                    .map(|project| json!(project)),
                _ => referenced
                    .get_record::<Self::Issue>(Self::Issue::key_from(&[number(key)]))
                    .map(|issue| json!(issue)),
            };
            targets.push(elements(&row[field]).iter().map(target).collect::<netabase::Result<Vec<_>>>()?);
        }
        Ok(json!([row, targets]))
    }

    fn query(select: &Select) -> Query<Self> {
        let mut query = Self::selection(select.by);
        if let Some(other) = select.and {
            query = query.and(Self::selection(other));
        }
        if let Some(other) = select.and_not {
            query = query.and_not(Self::selection(other));
        }
        if let Some(other) = select.or {
            query = query.or(Self::selection(other));
        }
        if let Some(index) = select.order_by {
            query = query.order_by(Self::by(index));
        }
        for then in &select.then_by {
            // `reverse` comes later, and turns this direction.
            query = query.then_by(Self::by(then.index), direction(then.descends != select.reverse));
        }
        if let Some(total) = select.group_order {
            query = query.order_groups_by(total);
        }
        if let Some(limit) = select.limit {
            query = query.limit(limit);
        }
        query = query.offset(select.offset);
        if select.reverse { query.reverse() } else { query }
    }
}

/// Calls the `by_…` function of a number.
macro_rules! by_number {
    ($by:path, $bounds:expr) => {
        match $bounds {
            Bounds::Any => $by(..),
            Bounds::Is(value) => $by(value),
            Bounds::Between(from, below) => $by(from..below),
            Bounds::Above(start, end) => {
                $by(netabase::between(Bound::Excluded(start), end.map_or(Bound::Unbounded, Bound::Included)))
            }
            Bounds::Missing => $by(None::<u64>),
            Bounds::AnyOf(values) => $by(any_of(values)),
            Bounds::OwnedBy(owner) => $by(matching(Issue::by_owner(owner))),
            Bounds::InProjectOf(owner) => $by(matching(Issue::by_project(matching(Project::by_owner(owner))))),
            bounds => unreachable!("{bounds:?} selects no numbers"),
        }
    };
}
pub(super) use by_number;

pub(super) fn by_id<R: Record>(selection: Selection) -> Query<R>
where
    u64: IntoKey<R::Key>,
{
    match (selection.index, selection.bounds) {
        (None, Bounds::Any) => R::all(),
        (None, Bounds::Between(from, below)) => R::range(from..below),
        _ => unreachable!("`{}` has no {selection:?}", R::NAME),
    }
}

pub(super) fn referred_by<R: Record, Referrer: Typed>(field: &'static str, owner: Option<u64>) -> Query<R> {
    let owned = |owner| Referrer::selection(Selection { index: Some("owner"), bounds: Bounds::Is(owner) });
    R::referred_by(Referrer::by(field), owner.map_or_else(Referrer::all, owned))
}

/// Implements [`Typed`] for the records of one release.
macro_rules! conversions {
    ($($barred:ident)?) => {
        impl Typed for Member {
            type Project = Project;
            type Issue = Issue;

            fn key_from(key: &[u64]) -> impl IntoKey<Self::Key> + Send {
                (key[0], key[1])
            }

            fn selection(selection: Selection) -> Query<Self> {
                match selection.bounds {
                    Bounds::Leading(user, from, below) => Self::range(leading(user).then(from..below)),
                    _ => Self::all(),
                }
            }
        }

        impl Typed for Project {
            type Project = Project;
            type Issue = Issue;

            fn key_from(key: &[u64]) -> impl IntoKey<Self::Key> + Send {
                key[0]
            }

            fn selection(selection: Selection) -> Query<Self> {
                match (selection.index, selection.bounds) {
                    (Some("owner"), bounds) => by_number!(Self::by_owner, bounds),
                    (Some("name"), Bounds::Any) => Self::by_name(..),
                    (_, Bounds::ReferredBy(Table::Issue, field, owner)) => referred_by::<_, Issue>(field, owner),
                    (_, Bounds::ReferredBy(Table::Claim, field, owner)) => referred_by::<_, Claim>(field, owner),
                    _ => by_id(selection),
                }
            }
        }

        impl Typed for Issue {
            type Project = Project;
            type Issue = Issue;

            fn key_from(key: &[u64]) -> impl IntoKey<Self::Key> + Send {
                key[0]
            }

            fn selection(selection: Selection) -> Query<Self> {
                match (selection.index, selection.bounds) {
                    (Some("owner"), bounds) => by_number!(Self::by_owner, bounds),
                    (Some("project"), Bounds::OwnedBy(owner)) => Self::by_project(matching(Project::by_owner(owner))),
                    (Some("project"), bounds) => by_number!(Self::by_project, bounds),
                    (Some("parent"), bounds) => by_number!(Self::by_parent, bounds),
                    (Some("related"), bounds) => by_number!(Self::by_related, bounds),
                    (Some("rank"), bounds) => by_number!(Self::by_rank, bounds),
                    (Some("board"), Bounds::Leading(project, from, below)) => {
                        Self::by_board(leading(project).then(from..below))
                    }
                    (Some("labels"), Bounds::Text(label)) => Self::by_labels(label),
                    (Some("labels"), Bounds::StartsWith(prefix)) => Self::by_labels(starts_with(prefix)),
                    (Some("title"), Bounds::Words(words)) => Self::by_title(words),
                    (_, Bounds::ReferredBy(Table::Issue, field, owner)) => referred_by::<_, Issue>(field, owner),
                    (_, Bounds::ReferredBy(Table::Claim, field, owner)) => referred_by::<_, Claim>(field, owner),
                    _ => by_id(selection),
                }
            }
        }

        impl Typed for Claim {
            type Project = Project;
            type Issue = Issue;

            fn key_from(key: &[u64]) -> impl IntoKey<Self::Key> + Send {
                key[0]
            }

            fn selection(selection: Selection) -> Query<Self> {
                match selection.index {
                    Some("owner") => by_number!(Self::by_owner, selection.bounds),
                    Some("issue") => by_number!(Self::by_issue, selection.bounds),
                    Some("paid_by") => by_number!(Self::by_paid_by, selection.bounds),
                    Some("desk") => by_number!(Self::by_desk, selection.bounds),
                    _ => by_id(selection),
                }
            }
        }

        impl Typed for Task {
            type Project = Project;
            type Issue = Issue;

            fn key_from(key: &[u64]) -> impl IntoKey<Self::Key> + Send {
                key[0]
            }

            fn selection(selection: Selection) -> Query<Self> {
                match selection.index {
                    Some("owner") => by_number!(Self::by_owner, selection.bounds),
                    Some("priority") => by_number!(Self::by_priority, selection.bounds),
                    _ => by_id(selection),
                }
            }
        }

        impl Typed for Note {
            type Project = Project;
            type Issue = Issue;

            fn key_from(key: &[u64]) -> impl IntoKey<Self::Key> + Send {
                (key[0], key[1])
            }

            fn selection(selection: Selection) -> Query<Self> {
                match (selection.index, selection.bounds) {
                    (Some("owner"), bounds) => by_number!(Self::by_owner, bounds),
                    (Some("priority"), bounds) => by_number!(Self::by_priority, bounds),
                    (_, Bounds::Leading(team, from, below)) => Self::range(leading(team).then(from..below)),
                    _ => Self::all(),
                }
            }

            fn edit(&mut self, edit: &Edit) {
                let edited = Note::from_row(&edit.apply(json!(self)));
                self.id = edited.id;
                self.owner = edited.owner;
                self.priority = edited.priority;
                $(self.$barred = edited.$barred;)?
                self.likes.add(edited.likes.value() - self.likes.value());
            }
        }
    };
}
pub(super) use conversions;
