//! `Query<R>`: which records to read, in which order, and how many.

mod totals;

use std::any::TypeId;
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Bound, RangeFull};

use bytes::Bytes;

pub use self::totals::{EncodedGroups, TotalsPlan};
use super::condition::{Condition, ReferrerType, Target};
use super::group_order::{GroupOrder, order_is_for_records};
use super::key::{Key, KeyForm, decode_all};
use super::migration::DeclaredIn;
use super::plan::{After, Plan};
use super::record::{Record, RecordVtable, all_rows};
use super::reference::Link;
use super::selection::{IntoKey, IntoPrefix, IntoRange, IntoSelection, Selection};
use super::selector::counted_key;
use super::{Bounds, IndexId, IndexKeys, Modifiers, RecordId, Search, SortDirection, ThenBy, sort_key};
use super::{RecordOf, Schema};
use crate::error::{Error, Result};

/// Which records of a type to read, in which order, and how many.
///
/// Created by [`Record::all`], [`Record::range`], [`Record::prefix`] and the generated `by_…` functions. Pass it to
/// `query`, `count`, `stream` or `watch`. The records are sorted by their key, or by the index and then by the key.
///
/// A call that cannot use a part of its query fails with [`Error::InvalidCall`].
///
/// # Inner queries
/// A query that you pass to `and`, `and_not`, `or`, `matching` or `referred_by` is only a condition. A limit, an offset, a start
/// or an order in it is refused. For "all but the newest five", read these five first, and pass their keys to `any_of`.
///
/// A limit or an offset applies to the whole result, so it must stand last: `a.and(b).limit(5)`. `a.limit(5).and(b)` is refused.
/// A later `limit`, `offset`, `order_by` or start replaces an earlier one.
#[must_use = "a query reads nothing until you pass it to `db.query(..)`"]
pub struct Query<R: Record> {
    search: Search,
    /// The index or filter with which the query begins, if that does not sort the records.
    scanned: Option<IndexId>,
    /// Whether `or` has replaced the order of the index with which it begins.
    is_union: bool,
    order: Option<Order>,
    then_by: Vec<ThenBy>,
    group_order: Option<GroupOrder>,
    offset: usize,
    /// The Rust types of the records that `load` returns, too.
    included: Vec<(TypeId, &'static str)>,
    limit: Option<usize>,
    reverse: bool,
    start: Option<Start>,
    record: PhantomData<fn() -> R>,
}

/// What `order_by` has chosen.
#[derive(Clone, Copy, Debug)]
enum Order {
    Key,
    Index(IndexId),
}

impl Order {
    fn index(self) -> Option<IndexId> {
        if let Order::Index(id) = self { Some(id) } else { None }
    }
}

/// What a query starts after.
#[derive(Clone, Debug)]
enum Start {
    Position(After),
    /// A record with this key, and with these keys in each index and filter. The order decides which of them counts.
    Record(Vec<u8>, Vec<IndexKeys>),
}

impl<R: Record> Query<R> {
    fn new(search: Search) -> Self {
        Query {
            search,
            scanned: None,
            is_union: false,
            order: None,
            then_by: Vec::new(),
            group_order: None,
            offset: 0,
            included: Vec::new(),
            limit: None,
            reverse: false,
            start: None,
            record: PhantomData,
        }
    }

    pub(crate) fn range(range: impl IntoRange<R::Key>) -> Self {
        Query::new(Search::of(None, range.into_range(), None))
    }

    pub(crate) fn prefix(prefix: impl IntoPrefix<R::Key>) -> Self {
        Query::new(Search::new(None, prefix.into_prefix()))
    }

    pub(crate) fn referred_by<T: Record>(reference: &Query<T>, referrers: Query<T>) -> Self {
        match reference.as_field() {
            Ok(Some(index)) => Query::new(Search::referred_by(index, referrers.into_target(), &T::__VTABLE)),
            _ => Query::all().refused("`referred_by` needs the `by_…` function of a field with `references`"),
        }
    }

    /// Creates the query that a generated `by_…` function returns.
    #[doc(hidden)]
    pub fn __index<P>(index: &'static str, selection: impl IntoSelection<P>) -> Self {
        let id = IndexId::named(index);
        let search = search_in(&R::__VTABLE, id, selection.into_selection());
        Query { scanned: search.grouped_by().is_none().then_some(id), ..Query::new(search) }
    }

    /// Returns only the records that another query also selects: `Issue::by_project(7).and(Issue::by_priority(3..))`.
    ///
    /// The first query gives the order. The node chooses the index that it reads. A `limit` counts only the records that remain.
    /// `other` is [only a condition](Query#inner-queries).
    pub fn and(self, other: Query<R>) -> Self {
        let mut both = self.joined(other, Search::and);
        both.search.join_ranges(&R::__VTABLE);
        both
    }

    /// Returns only the records that another query does not select. Works like [`and`](Self::and).
    pub fn and_not(self, other: Query<R>) -> Self {
        self.joined(other, Search::and_not)
    }

    /// Also returns the records that another query selects: `Issue::by_assignee(7).or(Issue::by_reporter(7))`.
    ///
    /// The records come in the order of their keys, and each one once. `a.and(b).or(c)` means `(a and b) or c`. The query scans
    /// unless each side has an index. `other` is only a condition, as in [`and`](Self::and).
    pub fn or(self, other: Query<R>) -> Self {
        let union = Query { scanned: None, is_union: true, ..self.joined(other, Search::or) };
        if union.start.is_some() {
            return union.refused("a start before `or` would also cut the other query: move it behind `or`");
        }
        union
    }

    fn joined(mut self, mut other: Query<R>, join: fn(Search, Search) -> Search) -> Self {
        self.included.append(&mut other.included);
        let modifiers = other.modifiers();
        let joined = Query { search: join(self.search, other.search.for_condition(modifiers)), ..self };
        if joined.limit.is_some() || joined.offset > 0 {
            return joined.refused(
                "a limit or an offset before `and`, `and_not` or `or` cannot cut that side alone: move it to the end for the \
                 whole result, or run that side first and pass its keys to `any_of`",
            );
        }
        joined
    }

    fn modifiers(&self) -> Modifiers {
        Modifiers {
            has_limit: self.limit.is_some(),
            has_start: self.offset > 0 || self.start.is_some(),
            has_order: self.reverse || self.order.is_some() || !self.then_by.is_empty(),
            has_group_order: self.group_order.is_some(),
            has_include: !self.included.is_empty(),
        }
    }

    /// Fails if the query has another order than its groups, which are those of `by`.
    fn check_order_of_groups(&self, call: &'static str, by: Option<IndexId>) -> Result<()> {
        if self.order.is_some_and(|order| order.index() != by) || !self.then_by.is_empty() {
            return Err(order_is_for_records(call));
        }
        Ok(())
    }

    fn refused(self, reason: &str) -> Self {
        Query { search: self.search.refused(reason), ..self }
    }

    /// Returns the index or the filter that the result of a `by_…` function stands for, or `None` for the key.
    fn as_field(&self) -> Result<Option<IndexId>, &'static str> {
        let field = self.search.index.or(self.scanned);
        if self.modifiers() != Modifiers::default() || !self.search.is_all_of(field) {
            return Err("a function that names a field cannot select, sort or limit: pass the `by_…` function itself");
        }
        Ok(field)
    }

    /// Sorts the records by another index or filter, and then by their keys: `.order_by(Article::by_created)`. Pass `Article::range`
    /// for the order of the keys.
    ///
    /// A record without a value comes first. One with several comes at its smallest, or in `reverse` at its greatest. The node reads
    /// an index in its order, or sorts in memory. Then `offset` and `limit` together, or else the selected records, must not exceed
    /// 100,000.
    pub fn order_by(self, by: impl FnOnce(RangeFull) -> Query<R>) -> Self {
        match by(..).as_field() {
            Ok(index) => Query { order: Some(index.map_or(Order::Key, Order::Index)), ..self },
            Err(reason) => self.refused(reason),
        }
    }

    /// Sorts the records that are equal so far: `.order_by(Task::by_priority).reverse().then_by(Task::by_due, SortDirection::Ascending)`.
    ///
    /// The query needs an [`order_by`](Self::order_by), and a later `reverse` turns this direction, too.
    ///
    /// With a `limit`, the query reads an index of the first fields in its order, and sorts only the ties. A large tie uses an index
    /// of the next field. It sorts all selected records if it has no `limit`, or one above 256 in a stream or 1,024 on a client.
    pub fn then_by(mut self, by: impl FnOnce(RangeFull) -> Query<R>, direction: SortDirection) -> Self {
        match by(..).as_field() {
            Ok(index) => self
                .then_by
                .push(ThenBy { index, is_opposite: self.reverse != (direction == SortDirection::Descending) }),
            Err(reason) => return self.refused(reason),
        }
        self
    }

    /// Sorts the groups of `count_by` or `totals_by` by one of their totals, and then by their values. The ten greatest sums are
    /// `.order_groups_by(GroupOrder::Sum).reverse().limit(10)`.
    ///
    /// The node adds up all groups, and returns only those within the `offset` and the `limit`. Other calls refuse such a query.
    ///
    /// The compared groups may take 128 MiB: about 980,000 with `u64` values. Without this modifier, that limit applies
    /// to the groups of the `offset`. A transaction reads their records, which count towards its rows.
    pub fn order_groups_by(mut self, total: GroupOrder) -> Self {
        self.group_order = Some(total);
        self
    }

    /// Leaves out the first records. The node still passes their rows, so the token of a `page` is faster for late pages.
    pub fn offset(self, records: usize) -> Self {
        Query { offset: records, ..self }
    }

    /// Makes `load` also return the records of this type to which the selected ones refer. Other calls refuse such a query.
    pub fn include<T: Record>(mut self) -> Self {
        self.included.push((TypeId::of::<T>(), T::NAME));
        self
    }

    /// Returns at most this many records.
    pub fn limit(mut self, records: usize) -> Self {
        self.limit = Some(records);
        self
    }

    /// Returns the records in reverse order. A second call restores the order.
    pub fn reverse(mut self) -> Self {
        self.reverse = !self.reverse;
        self
    }

    /// Returns only records after this key, in the direction of the query.
    ///
    /// With an index, the query continues after the index row of the record that has this key when the query runs.
    /// [`after_record`](Query::after_record) also works if that record was changed or removed in the meantime.
    pub fn after(self, key: impl IntoKey<R::Key>) -> Self {
        self.after_position(After::Key(key.into_key().to_bytes()))
    }

    /// Returns only records after this one, in the order of the query. Pass the last record of a page to get the next
    /// page.
    ///
    /// For a computed index, this computes the keys of the record again. If they may have changed, use `page` instead.
    pub fn after_record(self, record: &R) -> Self {
        let mut rows = all_rows(record);
        rows.index_keys.extend(record.__filter_keys());
        Query { start: Some(Start::Record(rows.key, rows.index_keys)), ..self }
    }

    fn after_position(self, after: After) -> Self {
        Query { start: Some(Start::Position(after)), ..self }
    }

    pub(super) fn into_target(self) -> Target {
        let vtable = &R::__VTABLE;
        let modifiers = self.modifiers();
        self.search.into_target(RecordId::named(R::NAME), Some(vtable.version), modifiers, |id| form_in(vtable, id))
    }
}

/// The parts of a query that decide its plan. Without the record type, their code is compiled only once.
struct PlanParts<'q> {
    search: &'q Search,
    order: Option<Order>,
    then_by: &'q [ThenBy],
    offset: usize,
    limit: Option<usize>,
    reverse: bool,
    start: Option<&'q Start>,
    modifiers: Modifiers,
}

impl PlanParts<'_> {
    /// Converts the query to byte bounds for the record type with this id.
    fn plan_of(&self, record: RecordId, vtable: &'static RecordVtable) -> Plan {
        let has_words = |id| vtable.index(id).is_some_and(|index| index.texts.is_some());
        let (search, order) = match self.order {
            Some(Order::Key) => (self.search.clone().in_key_order(), None),
            Some(Order::Index(id)) if Some(id) != self.search.index || !self.then_by.is_empty() || has_words(id) => {
                (self.search.clone(), Some(id))
            }
            _ => (self.search.clone(), None),
        };

        let mut plan = Plan {
            order,
            then_by: self.then_by.to_vec(),
            offset: self.offset,
            reverse: self.reverse,
            ..search.for_records(self.modifiers).into_plan(record, |id| form_in(vtable, id))
        };
        plan.after = self.start.and_then(|start| start.position_in(&plan, vtable));
        // No row comes after a record that is not in the index.
        plan.limit = if self.start.is_some() && plan.after.is_none() { Some(0) } else { self.limit };
        let needs_version = plan.sorted_by().is_some() || !plan.conditions.is_empty() || vtable.has_retired_fields;
        plan.version = needs_version.then_some(vtable.version);
        plan
    }
}

impl Start {
    fn position_in(&self, plan: &Plan, vtable: &RecordVtable) -> Option<After> {
        let (key, all_keys) = match self {
            Start::Position(after) => return Some(after.clone()),
            Start::Record(key, all_keys) => (key.clone(), all_keys),
        };
        let Some(id) = plan.sorted_by() else { return Some(After::Key(key)) };

        let keys_in = |id: Option<IndexId>| {
            let mut indexes = vtable.indexes.iter().chain(vtable.filters).zip(all_keys);
            indexes.find(|(index, _)| Some(IndexId::named(index.name)) == id).map(|(_, keys)| keys.clone())
        };
        let keys = keys_in(Some(id))?;
        let index_key = match plan.order {
            Some(_) if !plan.then_by.is_empty() => {
                let later = plan
                    .then_by
                    .iter()
                    .map(|then| (keys_in(then.index).unwrap_or_else(|| vec![key.clone()]), then.is_opposite));
                sort_key::joined([(keys, false)].into_iter().chain(later), plan.reverse)
            }
            Some(_) => counted_key(keys, &Bounds::everything(), plan.reverse).unwrap_or_default(),
            None => counted_key(keys, &plan.bounds(), plan.reverse)?,
        };
        Some(After::Row { index_key, key })
    }
}

fn form_in(vtable: &RecordVtable, id: IndexId) -> Option<KeyForm> {
    vtable.index_or_filter(id).map(|index| (index.form)())
}

fn search_in(vtable: &RecordVtable, id: IndexId, mut selection: Selection) -> Search {
    fn refuse_other_targets(selection: &mut Selection, declared: Option<TypeId>) {
        match selection {
            Selection::Matching(rust_type, target) if Some(*rust_type) != declared => target.record = None,
            Selection::AnyOf(all) => all.iter_mut().for_each(|one| refuse_other_targets(one, declared)),
            _ => {}
        }
    }

    let index = vtable.index(id);
    refuse_other_targets(&mut selection, index.and_then(|index| index.reference).map(|it| (it.target)()));
    let words = vtable.index_or_filter(id).filter(|index| index.is_computed).map(|index| (index.form)());
    let search = Search::of(Some(id), selection, words.as_ref());
    if index.is_some() { search } else { search.in_key_order() }
}

/// Gives the targets of conditions the names under which a schema with these record types stores them.
fn name_targets(conditions: &mut [Condition], vtable: &RecordVtable, records: &'static [RecordVtable]) {
    for condition in conditions {
        match condition {
            Condition::Not(conditions) => name_targets(conditions, vtable, records),
            Condition::Refers(id, target) => {
                let Some(reference) = vtable.index(*id).and_then(|index| index.reference) else { continue };
                target.record = target.record.map(|_| reference.target_in(records));
                name_targets(&mut target.conditions, (reference.vtable)(), records);
            }
            Condition::ReferredBy(_, target, ReferrerType(Some(referrer))) => {
                let rust_type = |vtable: &RecordVtable| (vtable.format)().ok().map(|format| format.id);
                let stored = records.iter().find(|known| rust_type(known) == rust_type(referrer));
                target.record = stored.map(|known| RecordId::named(known.name));
                *referrer = stored.unwrap_or(referrer);
                name_targets(&mut target.conditions, referrer, records);
            }
            _ => {}
        }
    }
}

/// The methods of [`Query`] for the other crates of Netabase. Users cannot name this trait.
#[doc(hidden)]
pub trait QueryInternal<R: Record>: Sized {
    fn all() -> Self;

    /// Lowers the limit to one record. A limit of 0 stays.
    fn only_first(self) -> Self;

    /// Returns the layout of an index or a filter, or else that of the key.
    fn form(index: Option<IndexId>) -> KeyForm;

    /// Returns the layout of `K`, if the query can be grouped by it.
    fn group_form<K: Key>(&self) -> Result<KeyForm>;

    fn decode_groups<K: Key>(groups: Vec<(Bytes, u64)>) -> Result<Vec<(K, u64)>>;

    /// Converts the query to byte bounds for the schema `S`.
    fn plan<S: Schema>(&self) -> Plan
    where
        R: DeclaredIn<S>;

    /// Returns the plan for its groups: see [`Plan::parts_to_group`].
    fn group_plan<S: Schema>(&self) -> Plan
    where
        R: RecordOf<S>;

    /// Removes the included types, and returns the references to them.
    fn take_links<S: Schema>(&mut self) -> Result<Vec<Link>>;
}

impl<R: Record> QueryInternal<R> for Query<R> {
    fn all() -> Self {
        Query::new(Search::new(None, Bounds::everything()))
    }

    fn only_first(self) -> Self {
        let limit = self.limit.unwrap_or(1).min(1);
        self.limit(limit)
    }

    fn form(index: Option<IndexId>) -> KeyForm {
        index.and_then(|id| form_in(&R::__VTABLE, id)).unwrap_or_else(R::Key::form)
    }

    fn group_form<K: Key>(&self) -> Result<KeyForm> {
        if self.is_union {
            let reason =
                "`or` has no groups: use `any_of`, or begin with an index and pass this query to `and`".to_owned();
            return Err(Error::InvalidCall { call: "count_by", reason });
        }

        // With a `u64` filter `owner` and a `u64` key, the caller would take the keys for owners.
        let scanned = self.scanned.and_then(|id| R::__VTABLE.index_or_filter(id));
        if let Some(scanned) = scanned.filter(|scanned| (scanned.form)().begins_with(&K::form())) {
            let reason = format!(
                "the query reads no index rows of `{}`, so it cannot group by it: begin with the values of an index or with \
                 `all()`, and pass this query to `and`",
                scanned.name
            );
            return Err(Error::InvalidCall { call: "count_by", reason });
        }

        self.check_order_of_groups("count_by", self.search.grouped_by())?;

        if Self::form(self.search.grouped_by()).begins_with(&K::form()) {
            return Ok(K::form());
        }
        let reason = format!(
            "the query is not sorted by `{}`: begin with an index, and name the types of its first fields",
            std::any::type_name::<K>()
        );
        Err(Error::InvalidCall { call: "count_by", reason })
    }

    fn decode_groups<K: Key>(groups: Vec<(Bytes, u64)>) -> Result<Vec<(K, u64)>> {
        let wrong =
            |error| Error::Codec { record: R::NAME.to_owned(), reason: format!("the value of a group: {error}") };
        groups.into_iter().map(|(group, records)| Ok((decode_all(&group).map_err(wrong)?, records))).collect()
    }

    fn plan<S: Schema>(&self) -> Plan
    where
        R: DeclaredIn<S>,
    {
        let Query { ref search, order, ref then_by, offset, limit, reverse, .. } = *self;
        let modifiers = self.modifiers();
        let parts = PlanParts { search, order, then_by, offset, limit, reverse, start: self.start.as_ref(), modifiers };
        let mut plan = parts.plan_of(RecordId::named(R::__STORED_NAME), &R::__VTABLE);
        name_targets(&mut plan.conditions, &R::__VTABLE, S::__RECORDS);
        plan
    }

    fn group_plan<S: Schema>(&self) -> Plan
    where
        R: RecordOf<S>,
    {
        let listed = self.search.grouped_by().filter(|_| self.search.index.is_none());
        let records = Query { order: listed.map(Order::Index), group_order: None, ..self.clone() };
        Plan { group_order: self.group_order, ..records.plan::<S>() }
    }

    fn take_links<S: Schema>(&mut self) -> Result<Vec<Link>> {
        let mut links = Vec::new();
        for (rust_type, name) in std::mem::take(&mut self.included) {
            let known = links.len();
            for index in R::__VTABLE.indexes {
                let Some(reference) = index.reference.filter(|it| (it.target)() == rust_type) else { continue };
                let record = reference.target_in(S::__RECORDS);
                links.push(Link { index: IndexId::named(index.name), record, vtable: (reference.vtable)(), rust_type });
            }

            if links.len() == known {
                let reason = format!(
                    "no field of `{}` refers to `{name}`: add `references` to one, or remove the `include`",
                    R::NAME
                );
                return Err(Error::InvalidCall { call: "load", reason });
            }
        }
        Ok(links)
    }
}

impl<R: Record> Clone for Query<R> {
    fn clone(&self) -> Self {
        Query {
            search: self.search.clone(),
            start: self.start.clone(),
            included: self.included.clone(),
            then_by: self.then_by.clone(),
            ..*self
        }
    }
}

impl<R: Record> fmt::Debug for Query<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        struct Bytes<'a>(&'a Bound<Vec<u8>>);
        impl fmt::Debug for Bytes<'_> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self.0 {
                    Bound::Included(bytes) => write!(f, "Included({:02x?})", bytes.as_slice()),
                    Bound::Excluded(bytes) => write!(f, "Excluded({:02x?})", bytes.as_slice()),
                    Bound::Unbounded => f.write_str("Unbounded"),
                }
            }
        }
        f.debug_struct("Query")
            .field("record", &R::NAME)
            .field("index", &self.search.index.and_then(|id| Some(R::__VTABLE.index(id)?.name)))
            .field("lower", &Bytes(&self.search.bounds.lower))
            .field("upper", &Bytes(&self.search.bounds.upper))
            .field("conditions", &self.search.conditions.len())
            .field("order", &self.order)
            .field("group_order", &self.group_order)
            .field("offset", &self.offset)
            .field("limit", &self.limit)
            .field("reverse", &self.reverse)
            .field("after", &self.start)
            .finish()
    }
}
