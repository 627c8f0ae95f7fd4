//! Calls and their outcomes as plain data, which both the model and the ways to the library take.

use std::fmt;

use netabase::GroupOrder;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A record as a JSON object.
pub(crate) type Row = Value;
pub(crate) type Key = Vec<u64>;

/// The field that the next release adds. A row of the model has it only with a value, so most rows are equal in both releases.
pub(crate) const BARRED: &str = "barred";
/// The checks refuse an issue whose title has this word, and a task or a note with this priority.
pub(crate) const INVALID_WORD: &str = "spam";
pub(crate) const INVALID_PRIORITY: u64 = 9;
/// Their message.
pub(crate) const INVALID_REASON: &str = "the app refuses this";

/// Returns a result of the library in the form of the model.
pub(crate) fn plain(value: impl Serialize) -> Value {
    let mut value = json!(value);
    remove_barred_if(&mut value, Value::is_null);
    value
}

/// Removes the field from the rows at any depth.
pub(crate) fn remove_barred_if(value: &mut Value, condition: fn(&Value) -> bool) {
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(|element| remove_barred_if(element, condition)),
        Value::Object(row) if row.get(BARRED).is_some_and(condition) => drop(row.remove(BARRED)),
        _ => {}
    }
}

/// A record type of the schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) enum Table {
    Member,
    Project,
    Issue,
    Claim,
    Task,
    Note,
}

impl Table {
    pub(crate) const AGREED: [Table; 4] = [Table::Member, Table::Project, Table::Issue, Table::Claim];

    /// The types that get the field [`BARRED`].
    pub(crate) const CHANGED: [Table; 3] = [Table::Issue, Table::Task, Table::Note];

    pub(crate) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    pub(crate) fn is_eventual(self) -> bool {
        !Table::AGREED.contains(&self)
    }

    pub(crate) fn is_generated(self) -> bool {
        matches!(self, Table::Project | Table::Issue)
    }

    pub(crate) fn key_fields(self) -> &'static [&'static str] {
        match self {
            Table::Member => &["user", "team"],
            Table::Note => &["team", "id"],
            _ => &["id"],
        }
    }

    /// Returns the fields that refer to other records, each with its target.
    pub(crate) fn references(self) -> &'static [(&'static str, Table)] {
        use Table::{Issue, Project};
        match self {
            Issue => &[
                ("project", Project),
                ("parent", Issue),
                ("duplicate_of", Issue),
                ("moved_from", Project),
                ("related", Issue),
            ],
            Table::Claim => &[("issue", Issue), ("paid_by", Project)],
            _ => &[],
        }
    }

    pub(crate) fn key_of(self, row: &Row) -> Key {
        self.key_fields().iter().map(|field| number(&row[field])).collect()
    }
}

pub(crate) fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("{value} is not a number"))
}

/// Returns the elements of a list or an `Option`, or else the value itself.
pub(crate) fn elements(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(elements) => elements,
        value => std::slice::from_ref(value),
    }
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Call {
    pub(crate) table: Table,
    pub(crate) op: Op,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) enum Op {
    Get(Key),
    GetAll(Vec<Key>),
    Query(Select),
    First(Select),
    Count(Select),
    /// Groups by the first field of the index.
    CountBy(Select),
    /// The totals of an index or a filter.
    Totals(Select, &'static str),
    TotalsBy {
        select: Select,
        by: &'static str,
        of: &'static str,
    },
    /// Reads all pages. The limit is the size of one.
    Pages(Select),
    /// Like `Pages`. Returns each record together with those to which it refers.
    Load(Select),
    Stream(Select),
    Explain(Select),
    /// Reads the record from its last write.
    History(Key),
    /// Runs the query on a new backup.
    Backup(Select),
    /// Returns whether the last used number is at least this one.
    HasUsedNumber(u64),

    Put(Row),
    Insert(Row),
    Create(Row),
    Update(Key, Edit),
    /// Sets one field with a JSON merge patch. Returns whether the record exists.
    Patch(Key, String, Value),
    /// Reads a record, edits a clone, and saves the changes. Returns whether that has written anything.
    SaveChanges(Key, Edit),
    Remove(Key),
    Take(Key),
    /// Takes a record, and restores it.
    Undo(Key),
    ImportMissing(Row),
    /// Gives a record this id. Returns whether it exists.
    Move(Key, u64),
    PutAll(Vec<Row>),
    /// Returns the rows with their new keys. None of them is refused.
    CreateAll(Vec<Row>),
    Import(Vec<Row>),
    RemoveAll(Select),
    /// In JSON, the edit sets a field.
    UpdateAll(Select, Edit),
    SkipNumbers(u64),

    Transaction(Transaction),
    /// A transaction over HTTP, which ends at its first refusal.
    Operations(Vec<Call>),
}

impl Op {
    pub(crate) fn writes(&self) -> bool {
        match self {
            Op::Transaction(transaction) => transaction.calls.iter().any(|call| call.op.writes()),
            Op::Put(_) | Op::Move(..) | Op::Insert(_) | Op::Create(_) | Op::Update(..) | Op::Remove(_) => true,
            Op::Patch(..) | Op::SaveChanges(..) | Op::Take(_) | Op::Undo(_) | Op::ImportMissing(_) => true,
            Op::CreateAll(_) | Op::UpdateAll(..) => true,
            Op::PutAll(_) | Op::Import(_) | Op::RemoveAll(_) | Op::SkipNumbers(_) | Op::Operations(_) => true,
            _ => false,
        }
    }
}

/// The closure continues after a refused call.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Transaction {
    pub(crate) calls: Vec<Call>,
    pub(crate) aborts: bool,
    pub(crate) uses_try: bool,
}

impl Transaction {
    /// Returns the calls of one run. Like a closure that stores the present time, each run writes other values.
    pub(crate) fn in_run(&self, run: usize) -> Transaction {
        let mut varied = self.clone();
        for call in &mut varied.calls {
            let (Op::Put(row) | Op::Insert(row) | Op::Create(row)) = &mut call.op else { continue };
            if let Some(Value::String(title)) = row.get_mut("title") {
                title.push_str(&"!".repeat(run));
            }
            // Its unique index ignores the case.
            if let Some(Value::String(name)) = row.get_mut("name") {
                let letters = run % name.len();
                name[..letters].make_ascii_uppercase();
            }
        }
        varied
    }
}

#[derive(Clone, Debug, Serialize)]
pub(crate) enum Edit {
    Set(String, Value),
    /// Raises the priority, from 3 back to 0. The result shows a lost update.
    Raise,
    Like,
}

impl Edit {
    pub(crate) fn apply(&self, mut row: Row) -> Row {
        match self {
            Edit::Set(field, operation) if operation.get("add").is_some() => {
                row[field] = json!(number(&row[field]) + number(&operation["add"]));
            }
            Edit::Set(field, value) => row[field] = value.clone(),
            Edit::Raise => row["priority"] = json!((number(&row["priority"]) + 1) % 4),
            Edit::Like => row["likes"] = json!(number(&row["likes"]) + 1),
        }
        plain(row)
    }
}

/// A query.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Select {
    pub(crate) by: Selection,
    pub(crate) and: Option<Selection>,
    pub(crate) and_not: Option<Selection>,
    pub(crate) or: Option<Selection>,
    pub(crate) order_by: Option<&'static str>,
    pub(crate) then_by: Vec<ThenBy>,
    pub(crate) group_order: Option<GroupOrder>,
    pub(crate) reverse: bool,
    pub(crate) offset: usize,
    pub(crate) limit: Option<usize>,
}

/// Its direction does not depend on `reverse`.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct ThenBy {
    pub(crate) index: &'static str,
    pub(crate) descends: bool,
}

impl Select {
    /// Returns the name of the total that sorts its groups.
    pub(crate) fn ranking_total(&self) -> Option<String> {
        self.group_order.map(|total| format!("{total:?}").to_lowercase())
    }

    /// Returns whether the node may read another index than that of `by`.
    pub(crate) fn leaves_choice(&self) -> bool {
        // A query that excludes all of its own values reads no index.
        let may_contradict = self.and_not.is_some_and(|other| other.index.is_some() && other.index == self.by.index);
        // The filter `owner` is also the first field of the index of the names of projects.
        let may_use_compound = self.by.index == Some("owner");
        may_contradict
            || may_use_compound
            || self.and.is_some()
            || self.or.is_some()
            || self.order_by.is_some()
            || self.by.bounds.has_several()
    }

    /// Returns the query without the selections that a handle lacks.
    pub(crate) fn without(self, lacks: fn(Bounds) -> bool) -> Select {
        let kept = |selection: Option<Selection>| selection.filter(|selection| !lacks(selection.bounds));
        Select {
            by: kept(Some(self.by)).unwrap_or_default(),
            and: kept(self.and),
            and_not: kept(self.and_not),
            or: kept(self.or),
            ..self
        }
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Selection {
    /// An index or a filter. `None` selects by the key.
    pub(crate) index: Option<&'static str>,
    pub(crate) bounds: Bounds,
}

impl Selection {
    pub(crate) fn all_in(index: &'static str) -> Selection {
        Selection { index: Some(index), bounds: Bounds::Any }
    }
}

/// Which values of the first field are selected. A range excludes its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) enum Bounds {
    #[default]
    Any,
    Is(u64),
    Between(u64, u64),
    /// Excludes its start, and includes its end if it has one.
    Above(u64, Option<u64>),
    /// The first of two fields, and a range of the second one.
    Leading(u64, u64, u64),
    Text(&'static str),
    StartsWith(&'static str),
    Words(&'static str),
    Missing,
    AnyOf([u64; 3]),
    /// The references to the records with this owner.
    OwnedBy(u64),
    /// The references to the issues of the projects with this owner.
    InProjectOf(u64),
    /// The targets of this reference, in all records of the table or in those with this owner. The selection has no index.
    ReferredBy(Table, &'static str, Option<u64>),
}

impl Bounds {
    pub(crate) fn crosses_reference(self) -> bool {
        matches!(self, Bounds::OwnedBy(_) | Bounds::InProjectOf(_) | Bounds::ReferredBy(..))
    }

    pub(crate) fn has_several(self) -> bool {
        matches!(self, Bounds::AnyOf(_)) || self.crosses_reference()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Returned(Value),
    /// A write has succeeded on a handle that returns no details.
    Done,
    Refused(Refusal),
    /// The outcomes in the last run of the closure, the number of that run, and the error of the transaction.
    Transaction {
        outcomes: Vec<Outcome>,
        run: usize,
        refusal: Option<Refusal>,
    },
}

impl Outcome {
    pub(crate) fn of(value: impl Serialize) -> Outcome {
        Outcome::Returned(plain(value))
    }

    pub(crate) fn is_refused(&self) -> bool {
        matches!(self, Outcome::Refused(_) | Outcome::Transaction { refusal: Some(_), .. })
    }
}

/// The names in JSON are the codes of the HTTP API.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Refusal {
    AlreadyExists,
    UniqueViolation,
    MissingReference,
    StillReferenced,
    CascadeTooLarge,
    CheckFailed,
    NotAllowed,
    InvalidRequest,
    ReusedIdempotencyKey,
    ConditionFailed,
    Aborted,
    /// The model never accepts this.
    Other(String),
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let calls = match &self.op {
            Op::Transaction(Transaction { calls, .. }) | Op::Operations(calls) => calls,
            op => return write!(f, "{:?} {}", self.table, show(op)),
        };
        f.write_str("transaction")?;
        calls.iter().try_for_each(|call| write!(f, "\n{:17}{call}", ""))
    }
}

/// Returns a short text for the timeline.
pub(crate) fn show(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("all maps have text keys").replace('"', "")
}
