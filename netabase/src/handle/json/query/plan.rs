//! Turns a query whose values are JSON into a plan.

use std::ops::Bound;

use serde_json::Value;

use super::{JsonQuery, Referrers};
use crate::error::Result;
use crate::handle::json::{JsonRecords, RecordType, invalid};
use crate::schema::{
    After, Bounds, IndexDescriptor, IndexId, KeyForm, Modifiers, Plan, Question, Search, Selection, Selector, Target,
    ThenBy, VersionDescriptor, is_same_word, key_from_json, order_is_for_records, successor, text_prefix,
};

impl JsonQuery {
    pub(in crate::handle::json) fn removal_plan(
        &self,
        records: &JsonRecords,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
    ) -> Result<Plan> {
        if let Some(name) = self.find_null() {
            return Err(invalid(format!(
                "`{name}` is null, so it would keep no record from the removal or the update: give it a value, or leave it out"
            )));
        }
        self.plan(records, record_type, version)
    }

    pub(in crate::handle::json) fn plan(
        &self,
        records: &JsonRecords,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
    ) -> Result<Plan> {
        let search = self.search(records, record_type, version)?.for_records(self.modifiers());
        let mut plan = search.into_plan(record_type.id, |id| form_in(version, id).cloned());
        for name in &self.then_by {
            let descending = name.strip_prefix('-');
            let index = Some(index_named(record_type, version, descending.unwrap_or(name))?);
            plan.then_by.push(ThenBy { index, is_opposite: descending.is_some() != self.reverse });
        }

        if self.order_by.as_ref().is_some_and(|name| name.starts_with('-')) {
            return Err(invalid("`order_by` takes no `-`: remove it, and add `reverse`".to_owned()));
        }
        let order = self.order_by.as_deref().map(|name| index_named(record_type, version, name)).transpose()?;
        let has_words = form_or_key(version, order).fields().last().is_some_and(|last| last.is_words());
        plan.order = order.filter(|_| order != plan.index || has_words || !plan.then_by.is_empty());
        plan.offset = self.offset.unwrap_or(0);
        plan.limit = self.limit;
        plan.reverse = self.reverse;
        plan.after = self.after.as_ref().map(|record| position_of(record_type, version, &plan, record)).transpose()?;
        Ok(plan)
    }

    /// Returns the plan for its groups in the index or filter `by`. It refuses the same orders as a typed query.
    pub(in crate::handle::json) fn plan_by(
        &self,
        records: &JsonRecords,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
        by: Option<IndexId>,
    ) -> Result<Plan> {
        let plan = JsonQuery { order_groups_by: None, ..self.clone() }.plan(records, record_type, version)?;
        if (self.order_by.is_some() && plan.sorted_by() != by) || !self.then_by.is_empty() {
            return Err(order_is_for_records("query"));
        }
        Ok(Plan { group_order: self.order_groups_by, ..plan })
    }

    /// Returns the plan for its groups in the first `fields` of its index, and the layout of these.
    pub(in crate::handle::json) fn group_plan(
        &self,
        records: &JsonRecords,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
        fields: usize,
    ) -> Result<(Plan, KeyForm)> {
        let index = self.search(records, record_type, version)?.grouped_by();
        if index.is_none() && (self.index.is_some() || self.or.is_some()) {
            return Err(invalid(
                "groups need the rows of an index: begin with one, and pass this query to `and`".into(),
            ));
        }

        let all = form_or_key(version, index).tuple();
        let form = match all.get(..fields) {
            Some([only]) => (*only).clone(),
            Some(first @ [_, ..]) => KeyForm::Tuple(first.iter().copied().cloned().collect()),
            _ => return Err(invalid(format!("groups can have 1 to {} fields here, not {fields}", all.len()))),
        };

        let plan = self.plan_by(records, record_type, version, index)?;
        Ok((Plan { order: index.filter(|_| plan.index.is_none()), ..plan }, form))
    }

    fn search(
        &self,
        records: &JsonRecords,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
    ) -> Result<Search> {
        let name = self.index.as_deref().map(|name| stored_name(version, name));
        let form = record_type.form(version, name)?;
        let index = name.map(IndexId::named);
        let selection = self.selection(form)?;
        let selects_all = matches!(&selection, Selection::Range(bounds) if *bounds == Bounds::everything());

        let mut search = match (self.missing, &self.matching, name.filter(|_| selects_all)) {
            (false, None, _) => Search::of(index, selection, Some(form)),
            (true, None, Some(_)) => Search::of(index, Selection::Missing, None),
            (true, ..) => return Err(invalid("`missing` needs an `index`, and excludes its values".to_owned())),
            (false, Some(targets), Some(name)) => targets.referring(records, version, name)?,
            (false, Some(_), None) => {
                return Err(invalid("`matching` needs an `index`, and excludes its values".to_owned()));
            }
        };
        if version.for_tools.filters.iter().any(|filter| Some(&*filter.name) == name) {
            search = search.in_key_order();
        }

        if let Some(Referrers { record_type, index, query }) = self.referred_by.as_deref() {
            let referrer = records.record_type(record_type)?;
            let index = index_named(referrer, records.read_version(referrer)?, index)?;
            search = search.and(Search::referred_by(index, query.target(records, referrer)?, referrer.vtable));
        }

        let condition = |other: &JsonQuery| {
            other.search(records, record_type, version).map(|it| it.for_condition(other.modifiers()))
        };
        for other in &self.and {
            search = search.and(condition(other)?);
        }
        for other in &self.and_not {
            search = search.and_not(condition(other)?);
        }

        let Some(sides) = &self.or else { return Ok(search) };
        self.check_sides(sides, version)?;
        let first = (!self.has_no_condition()).then_some(Ok(search));
        let sides = first.into_iter().chain(sides.iter().map(condition)).collect::<Result<Vec<_>>>()?;
        let any = sides.into_iter().reduce(Search::or).unwrap_or_else(|| Search::new(None, Bounds::nothing()));
        Ok(if self.has_no_condition() { any.in_key_order() } else { any })
    }

    /// Refuses an `or` that selects far more than it seems to.
    fn check_sides(&self, sides: &[JsonQuery], version: &VersionDescriptor) -> Result<()> {
        if self.has_no_condition() && sides.iter().any(|side| side.has_no_condition() && side.or.is_none()) {
            return Err(invalid(
                "`or` adds to a query that selects all records: begin with its first condition, and leave no side empty".to_owned(),
            ));
        }

        let is_bare = !self.has_values() && self.and.is_empty() && self.and_not.is_empty();
        let Some(index) = self.index.as_deref().filter(|_| is_bare) else { return Ok(()) };
        let is_same = |other: &str| stored_name(version, other) == stored_name(version, index);
        if sides.is_empty()
            || sides.iter().any(|side| side.has_values() && !side.missing && side.index.as_deref().is_none_or(is_same))
        {
            return Err(invalid(format!(
                "`or` adds to all records in `{index}`: use `any_of`, or move `index` into each entry of the list"
            )));
        }
        Ok(())
    }

    fn modifiers(&self) -> Modifiers {
        Modifiers {
            has_limit: self.limit.is_some(),
            has_start: self.offset > Some(0) || self.after.is_some(),
            has_order: self.reverse || self.order_by.is_some() || !self.then_by.is_empty(),
            has_group_order: self.order_groups_by.is_some(),
            has_include: false,
        }
    }

    /// Selects the records of this version whose index refers to the records of this query.
    fn referring(&self, records: &JsonRecords, referrer: &VersionDescriptor, index: &str) -> Result<Search> {
        let target = referrer.indexes.iter().find(|known| known.name == index).and_then(|index| index.target());
        let target = target.ok_or_else(|| invalid(format!("`matching` needs a reference, but `{index}` is none")))?;
        Ok(Search::referring(IndexId::named(index), self.target(records, records.record_type(target)?)?))
    }

    fn target(&self, records: &JsonRecords, record_type: RecordType<'_>) -> Result<Target> {
        let version = records.read_version(record_type)?;
        let search = self.search(records, record_type, version)?;
        Ok(search.into_target(record_type.id, None, self.modifiers(), |id| form_in(version, id).cloned()))
    }

    fn selection(&self, form: &KeyForm) -> Result<Selection> {
        let Some(leading) = &self.leading else { return self.in_field(form) };
        let fields = leading.as_array().map_or(1, Vec::len);
        let next = form.tuple().get(fields).copied();
        let next = next.ok_or_else(|| invalid("`leading` leaves no field: use `equals` instead".to_owned()))?;
        Ok(self.in_field(next)?.after_fields(&bytes("leading", form, leading)?))
    }

    fn in_field(&self, form: &KeyForm) -> Result<Selection> {
        let bounds = self.bounds(form)?;
        let Some(values) = &self.any_of else { return Ok(Selection::Range(bounds)) };
        if bounds != Bounds::everything() {
            return Err(invalid("`any_of` excludes other values and ranges: move them into `and`".to_owned()));
        }

        let equal_to = |value| Ok(Selection::Range(Bounds::starting_with(bytes("any_of", form, value)?)));
        values.iter().map(equal_to).collect::<Result<_>>().map(Selection::AnyOf)
    }

    fn bounds(&self, form: &KeyForm) -> Result<Bounds> {
        let prefix = match (&self.equals, &self.starts_with) {
            (Some(_), Some(_)) => return Err(invalid("`equals` excludes `starts_with`: remove one".to_owned())),
            (Some(value), None) => Some(("equals", bytes("equals", form, value)?)),
            (None, Some(text)) if form.is_words() => {
                Some(("starts_with", bytes("starts_with", form, &text[..].into())?))
            }
            (None, Some(text)) => {
                let prefix = text_prefix(form, text).map_err(|reason| invalid(format!("`starts_with`: {reason}")))?;
                Some(("starts_with", prefix))
            }
            (None, None) => None,
        };
        let has_range = [&self.from, &self.above, &self.below, &self.through].iter().any(|end| end.is_some());
        match prefix {
            Some((name, _)) if has_range => {
                Err(invalid(format!("`{name}` excludes `from` and `below`, `above` and `through`: remove it or them")))
            }
            Some((_, prefix)) => Ok(Bounds::starting_with(prefix)),
            None => self.range(form),
        }
    }

    /// A value may be the first of several fields, so the keys that equal it are all those that begin with its bytes.
    fn range(&self, form: &KeyForm) -> Result<Bounds> {
        let both = |names| Err(invalid(format!("{names} set the same end of the range: remove one")));
        let upper = match (&self.below, &self.through) {
            (Some(_), Some(_)) => return both("`below` and `through`"),
            (Some(value), None) => Bound::Excluded(bytes("below", form, value)?),
            (None, Some(value)) => successor(bytes("through", form, value)?),
            (None, None) => Bound::Unbounded,
        };
        let lower = match (&self.from, &self.above) {
            (Some(_), Some(_)) => return both("`from` and `above`"),
            (Some(value), None) => Bound::Included(bytes("from", form, value)?),
            (None, Some(value)) => Bound::Excluded(bytes("above", form, value)?),
            (None, None) => Bound::Unbounded,
        };
        Ok(Bounds::between(lower, upper))
    }
}

fn position_of(record_type: RecordType<'_>, version: &VersionDescriptor, plan: &Plan, record: &Value) -> Result<After> {
    let answer = |question, value: &[u8]| {
        record_type.vtable.answer(question, value).map_err(|reason| record_type.codec_error(reason))
    };
    let mut value = record_type.encode(version, record, None)?;
    if record_type.is_draft(&value) {
        value = answer(Question::Complete, &value)?;
    }
    let key = answer(Question::Key, &value)?.to_vec();
    let Some(index) = plan.sorted_by().and_then(|id| index_in(version, id)) else { return Ok(After::Key(key)) };

    let vtable = record_type.vtable.at(version.version).unwrap_or(record_type.vtable);
    let index_key = Selector::new(&Plan { conditions: Vec::new(), ..plan.clone() }, vtable)?.counted_row(&value)?;
    let index_key =
        index_key.ok_or_else(|| invalid(format!("`after`: the record is not in the index `{}`", index.name)))?;
    Ok(After::Row { index_key, key })
}

fn index_in(version: &VersionDescriptor, id: IndexId) -> Option<&IndexDescriptor> {
    version.indexes.iter().chain(&version.for_tools.filters).find(|index| IndexId::named(&index.name) == id)
}

fn form_in(version: &VersionDescriptor, id: IndexId) -> Option<&KeyForm> {
    index_in(version, id).map(|index| &index.form)
}

/// Returns the layout of an index or a filter, or else that of the key.
pub(in crate::handle::json) fn form_or_key(version: &VersionDescriptor, index: Option<IndexId>) -> &KeyForm {
    index.and_then(|id| form_in(version, id)).unwrap_or(&version.key)
}

/// Returns the name of an index or a filter. A caller may add the `by_` of its function, or spell it as serde's `rename_all` does.
pub(in crate::handle::json) fn stored_name<'n>(version: &'n VersionDescriptor, name: &'n str) -> &'n str {
    let names = || version.indexes.iter().chain(&version.for_tools.filters).map(|index| &index.name[..]);
    let exact = names()
        .find(|stored| *stored == name)
        .or_else(|| names().find(|stored| Some(*stored) == name.strip_prefix("by_")));
    let mut respelled = names().filter(|stored| name.starts_with(char::is_alphabetic) && is_same_word(stored, name));
    exact.or_else(|| respelled.next().filter(|_| respelled.next().is_none())).unwrap_or(name)
}

/// Fails if the record type has no such index or filter.
pub(in crate::handle::json) fn index_named(
    record_type: RecordType<'_>,
    version: &VersionDescriptor,
    name: &str,
) -> Result<IndexId> {
    let name = stored_name(version, name);
    record_type.form(version, Some(name)).map(|_| IndexId::named(name))
}

fn bytes(option: &str, form: &KeyForm, value: &Value) -> Result<Vec<u8>> {
    let bytes = key_from_json(form, value).map_err(|reason| invalid(format!("`{option}`: {reason}")))?;
    if bytes.is_empty() && value.is_array() && option != "leading" {
        return Err(invalid(format!("`{option}`: the array is empty: name a value, or remove the option")));
    }
    Ok(bytes)
}
