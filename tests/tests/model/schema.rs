//! The application: one schema with all features, its rules for clients, and the conversions from plain calls to its types.

use std::time::SystemTime;

use netabase::prelude::*;
use netabase::{AgreedRecords, ClientRules, Counter, IntoKey, Record, RecordOf, Referenced, ScopeAccess, Set};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::call::{Bounds, Edit, Row, Select, Selection, Table, elements, number};

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
pub(crate) struct Member {
    #[netabase(key)]
    user: u64,
    #[netabase(key)]
    team: u64,
    may_write: bool,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(json, unique(name = "by_name", fields(owner, lowercase(name))))]
pub(crate) struct Project {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(filter)]
    owner: u64,
    name: String,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_board", fields(project, priority)))]
#[netabase(index(name = "by_rank", with = rank, key_type = u64))]
pub(crate) struct Issue {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(filter)]
    owner: u64,
    #[netabase(references(Project, cascade))]
    project: u64,
    #[netabase(references(Self, cascade))]
    parent: Option<u64>,
    #[netabase(references(Self))]
    duplicate_of: Option<u64>,
    #[netabase(references(Project, clear))]
    moved_from: Option<u64>,
    #[netabase(references(Self, clear))]
    related: Vec<u64>,
    #[netabase(index)]
    labels: Vec<String>,
    #[netabase(index(words))]
    title: String,
    priority: u64,
}

fn rank(issue: &Issue) -> Option<u64> {
    (issue.priority > 0).then(|| 3 - issue.priority)
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(ttl = "expires")]
pub(crate) struct Claim {
    #[netabase(key)]
    id: u64,
    #[netabase(filter)]
    owner: u64,
    #[netabase(references(Issue))]
    issue: u64,
    #[netabase(references(Project, cascade))]
    paid_by: Option<u64>,
    #[netabase(unique)]
    desk: u64,
    expires: Option<SystemTime>,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
pub(crate) struct Task {
    #[netabase(key)]
    id: u64,
    #[netabase(filter)]
    owner: u64,
    #[netabase(index)]
    priority: u64,
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
pub(crate) struct Note {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    #[netabase(filter)]
    owner: u64,
    #[netabase(index)]
    priority: u64,
    #[netabase(merge)]
    likes: Counter,
    #[netabase(merge)]
    readers: Set<u64>,
}

#[derive(NetabaseSchema)]
pub(crate) enum App {
    Member(Member),
    Project(Project),
    Issue(Issue),
    Claim(Claim),
    Task(Task),
    Note(Note),
}

/// A `Store` cannot have merged fields.
#[derive(NetabaseSchema)]
pub(crate) enum StoreApp {
    Member(Member),
    Project(Project),
    Issue(Issue),
    Claim(Claim),
    Task(Task),
}

/// A token is the number of its user. The owner 0 stands for all users.
pub(crate) fn rules() -> ClientRules<App, u64> {
    fn owns(user: &u64, owner: u64) -> bool {
        owner == 0 || owner == *user
    }

    ClientRules::new(|token| token.parse().ok())
        .allow_reads(|user, member: &Member| member.user == *user)
        .allow_reads(|_, _: &Project| true)
        .allow_reads(|user, issue: &Issue| owns(user, issue.owner))
        .allow_reads(|user, claim: &Claim| owns(user, claim.owner))
        .allow_reads(|user, task: &Task| owns(user, task.owner) || task.priority == 0)
        .allow_scopes(|user, team: &u64, records: &AgreedRecords<App>| {
            Ok(match records.get_record::<Member>((*user, *team))? {
                Some(member) if member.may_write => ScopeAccess::Write,
                Some(_) => ScopeAccess::Read,
                None => ScopeAccess::None,
            })
        })
        .allow_writes::<Project>(|user, old, new| old.into_iter().chain(new).all(|it| owns(user, it.owner)))
        .allow_writes::<Claim>(|user, old, new| old.into_iter().chain(new).all(|it| owns(user, it.owner)))
        .allow_writes::<Task>(|user, old, new| old.into_iter().chain(new).all(|it| owns(user, it.owner)))
        .allow_writes::<Note>(|user, old, new| {
            old.into_iter().chain(new).all(|it| owns(user, it.owner)) && new.is_none_or(|it| it.likes.value() <= 3)
        })
        .allow_writes_with::<Issue>(|user, old, new, records| {
            let teams = records.query(Member::prefix(*user))?.len();
            Ok(old.into_iter().chain(new).all(|it| owns(user, it.owner) && (it.priority < 3 || teams == 2)))
        })
}

/// Converts the arguments of a call for one record type.
pub(crate) trait Typed: RecordOf<App> + Serialize + DeserializeOwned {
    fn key_from(key: &[u64]) -> impl IntoKey<Self::Key> + Send;

    fn selection(selection: Selection) -> Query<Self>;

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
        if Self::references().is_empty() { query } else { query.include::<Project>().include::<Issue>() }
    }

    /// Returns this record, and the loaded ones behind each of its references.
    fn with_targets(&self, referenced: &Referenced) -> netabase::Result<Row> {
        let row = json!(self);
        let mut targets = Vec::new();
        for (field, table) in Self::references() {
            let target = |key| match table {
                Table::Project => referenced.get_record::<Project>(number(key)).map(|project| json!(project)),
                _ => referenced.get_record::<Issue>(number(key)).map(|issue| json!(issue)),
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
            query = query.order_by(|_| Self::selection(Selection { index: Some(index), bounds: Bounds::Any }));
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
            Bounds::Missing => $by(None::<u64>),
            Bounds::AnyOf(values) => $by(any_of(values)),
            Bounds::OwnedBy(owner) => $by(matching(Issue::by_owner(owner))),
            Bounds::InProjectOf(owner) => $by(matching(Issue::by_project(matching(Project::by_owner(owner))))),
            bounds => unreachable!("{bounds:?} selects no numbers"),
        }
    };
}

fn by_id<R: Record>(selection: Selection) -> Query<R>
where
    u64: IntoKey<R::Key>,
{
    match (selection.index, selection.bounds) {
        (None, Bounds::Any) => R::all(),
        (None, Bounds::Between(from, below)) => R::range(from..below),
        _ => unreachable!("`{}` has no {selection:?}", R::NAME),
    }
}

impl Typed for Member {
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
    fn key_from(key: &[u64]) -> impl IntoKey<Self::Key> + Send {
        key[0]
    }

    fn selection(selection: Selection) -> Query<Self> {
        match (selection.index, selection.bounds) {
            (Some("owner"), bounds) => by_number!(Self::by_owner, bounds),
            (Some("name"), Bounds::Any) => Self::by_name(..),
            _ => by_id(selection),
        }
    }
}

impl Typed for Issue {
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
            _ => by_id(selection),
        }
    }
}

impl Typed for Claim {
    fn key_from(key: &[u64]) -> impl IntoKey<Self::Key> + Send {
        key[0]
    }

    fn selection(selection: Selection) -> Query<Self> {
        match selection.index {
            Some("owner") => by_number!(Self::by_owner, selection.bounds),
            Some("issue") => by_number!(Self::by_issue, selection.bounds),
            Some("desk") => by_number!(Self::by_desk, selection.bounds),
            _ => by_id(selection),
        }
    }
}

impl Typed for Task {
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

    /// A merged field that serde has read would store no change.
    fn from_row(row: &Row) -> Self {
        let mut note = Note::deserialize(row).expect("the row has all fields");
        note.likes = Counter::from(note.likes.value());
        note.readers = Set::default();
        for reader in elements(&row["readers"]) {
            note.readers.insert(number(reader));
        }
        note
    }

    fn edit(&mut self, edit: &Edit) {
        let edited = Note::from_row(&edit.apply(json!(self)));
        self.owner = edited.owner;
        self.priority = edited.priority;
        self.likes.add(edited.likes.value() - self.likes.value());
    }
}

/// Evaluates the expression with `R` as the Rust type of a table, which must be in the list.
macro_rules! with_type {
    ($table:expr, all, $body:expr) => { with_type!($table, [Member, Project, Issue, Claim, Task, Note], $body) };
    ($table:expr, stored, $body:expr) => { with_type!($table, [Member, Project, Issue, Claim, Task], $body) };
    ($table:expr, agreed, $body:expr) => { with_type!($table, [Member, Project, Issue, Claim], $body) };
    ($table:expr, generated, $body:expr) => { with_type!($table, [Project, Issue], $body) };
    ($table:expr, [$($name:ident),*], $body:expr) => {
        match $table {
            $($crate::call::Table::$name => {
                type R = $crate::schema::$name;
                $body
            })*
            #[allow(unreachable_patterns, reason = "only some lists have all tables")]
            table => unreachable!("{table:?} does not have this call"),
        }
    };
}
pub(crate) use with_type;
