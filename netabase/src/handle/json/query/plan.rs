//! Turns a query whose values are JSON into a plan.

use std::ops::Bound;

use serde_json::Value;

use super::JsonQuery;
use crate::error::Result;
use crate::handle::json::{JsonRecords, RecordType, invalid};
use crate::schema::{
    After, Bounds, IndexDescriptor, IndexId, KeyForm, Plan, Question, Search, Selection, Selector, Target,
    VersionDescriptor, key_from_json, successor, text_prefix,
};

impl JsonQuery {
    pub(in crate::handle::json) fn plan(
        &self,
        records: &JsonRecords,
        record_type: RecordType<'_>,
        version: &VersionDescriptor,
    ) -> Result<Plan> {
        let search = self.search(records, record_type, version)?;
        let order = self.order_by.as_deref().map(|name| stored_name(version, name));
        record_type.form(version, order)?;

        let mut plan = search.into_plan(record_type.id, |id| form_in(version, id).cloned());
        plan.order = order.map(IndexId::named).filter(|order| Some(*order) != plan.index);
        plan.offset = self.offset.unwrap_or(0);
        plan.limit = self.limit;
        plan.reverse = self.reverse;
        plan.after = self.after.as_ref().map(|record| position_of(record_type, version, &plan, record)).transpose()?;
        Ok(plan)
    }

    /// Returns the plan for its groups, and the layout of the keys that they divide.
    pub(in crate::handle::json) fn group_plan<'v>(
        &self,
        records: &JsonRecords,
        record_type: RecordType<'_>,
        version: &'v VersionDescriptor,
    ) -> Result<(Plan, &'v KeyForm)> {
        let index = self.search(records, record_type, version)?.grouped_by();
        if index.is_none() && (self.index.is_some() || self.or.is_some()) {
            return Err(invalid(
                "groups need the rows of an index: begin with one, and pass this query to `and`".into(),
            ));
        }

        let plan = self.plan(records, record_type, version)?;
        Ok((Plan { order: index.filter(|_| plan.index.is_none()), ..plan }, form_or_key(version, index)))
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
            (false, Some(targets), Some(name)) => targets.referred_by(records, version, name)?,
            (false, Some(_), None) => {
                return Err(invalid("`matching` needs an `index`, and excludes its values".to_owned()));
            }
        };
        if version.for_tools.filters.iter().any(|filter| Some(&*filter.name) == name) {
            search = search.in_key_order();
        }

        if self.or.is_some() && selects_all && name.is_none() && self.and.is_empty() && self.and_not.is_empty() {
            return Err(invalid(
                "`or` adds to a query that selects all records: move its first condition out of the list".to_owned(),
            ));
        }

        let or = self.or.as_deref().unwrap_or_default();
        let combinations: [(_, fn(_, _) -> _); 3] =
            [(&self.and[..], Search::and), (&self.and_not, Search::and_not), (or, Search::or)];
        for (others, combine) in combinations {
            for other in others {
                search = combine(search, other.search(records, record_type, version)?);
            }
        }
        Ok(search)
    }

    /// Selects the records of this version whose index refers to the records of this query.
    fn referred_by(&self, records: &JsonRecords, referrer: &VersionDescriptor, index: &str) -> Result<Search> {
        let target = referrer.indexes.iter().find(|known| known.name == index).and_then(|index| index.target());
        let target = target.ok_or_else(|| invalid(format!("`matching` needs a reference, but `{index}` is none")))?;
        let record_type = records.record_type(target)?;
        let version = records.read_version(record_type)?;

        let search = self.search(records, record_type, version)?;
        let target = search.into_target(record_type.id, None, |id| form_in(version, id).cloned());
        let is_cut = self.limit.is_some() || self.offset.is_some() || self.after.is_some();
        Ok(Search::referring(IndexId::named(index), Target { is_cut, ..target }))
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
            (None, Some(value)) => {
                let excluded = bytes("above", form, value)?;
                let Bound::Excluded(next) = successor(excluded.clone()) else {
                    // Nothing is above the greatest value.
                    return Ok(Bounds::between(Bound::Included(excluded.clone()), Bound::Excluded(excluded)));
                };
                Bound::Included(next)
            }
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

/// Returns the name of an index or a filter without the `by_` of its function in Rust.
pub(in crate::handle::json) fn stored_name<'n>(version: &VersionDescriptor, name: &'n str) -> &'n str {
    let exists = |name: &str| version.indexes.iter().chain(&version.for_tools.filters).any(|index| index.name == name);
    name.strip_prefix("by_").filter(|stored| exists(stored) && !exists(name)).unwrap_or(name)
}

fn bytes(option: &str, form: &KeyForm, value: &Value) -> Result<Vec<u8>> {
    let bytes = key_from_json(form, value).map_err(|reason| invalid(format!("`{option}`: {reason}")))?;
    if bytes.is_empty() && value.is_array() && option != "leading" {
        return Err(invalid(format!("`{option}`: the array is empty: name a value, or remove the option")));
    }
    Ok(bytes)
}
