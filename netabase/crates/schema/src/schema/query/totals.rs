//! The plan for the totals of a typed query, and the types of its result.

use std::any::type_name;
use std::ops::RangeFull;

use bytes::Bytes;

use super::{Query, QueryInternal as _};
use crate::error::{Error, Result};
use crate::schema::key::{Key, KeyForm, decode_all};
use crate::schema::totals::{EncodedTotals, Summand, Totals};
use crate::schema::{IndexId, Plan, Record, RecordOf, Schema, Totalled};

/// The value of each group with its totals. The value is empty for the records without one.
pub type EncodedGroups = Vec<(Bytes, EncodedTotals)>;

/// A read of totals with the result `T`.
#[derive(Debug)]
pub struct TotalsPlan<T> {
    pub plan: Plan,
    /// Whether the type of the groups is an `Option` of their values.
    adds_option: bool,
    decode: fn(bool, EncodedGroups) -> Result<T>,
}

impl<T> TotalsPlan<T> {
    pub fn decode(&self, groups: EncodedGroups) -> Result<T> {
        (self.decode)(self.adds_option, groups)
    }
}

impl<V: Key> TotalsPlan<Totals<V>> {
    pub fn of_all<S: Schema, R: RecordOf<S>>(query: &Query<R>, of: impl FnOnce(RangeFull) -> Query<R>) -> Result<Self> {
        let totalled = Totalled { of: field::<V, R>(of(..))?, summand: Summand::of(&V::form()), by: None };
        Ok(TotalsPlan {
            plan: plan::<S, R>(query, totalled),
            adds_option: false,
            decode: |_, mut groups| {
                let none = || EncodedTotals::new(Summand::of(&V::form()));
                groups.pop().map_or_else(none, |(_, totals)| totals).decode().map_err(undecodable::<R>)
            },
        })
    }
}

impl<K: Key, V: Key> TotalsPlan<Vec<(K, Totals<V>)>> {
    pub fn of_groups<S: Schema, R: RecordOf<S>>(
        query: &Query<R>,
        by: impl FnOnce(RangeFull) -> Query<R>,
        of: impl FnOnce(RangeFull) -> Query<R>,
    ) -> Result<Self> {
        let by = by(..).as_field().map_err(invalid)?;
        query.check_order_of_groups("totals", by)?;

        let form = match (Query::<R>::form(by), K::form()) {
            (declared, form) if begins_with(&declared, &form) => form,
            (declared, KeyForm::Option(form)) if begins_with(&declared, &form) => *form,
            _ => return Err(wrong_type::<K>("the groups")),
        };
        let adds_option = form != K::form();

        let totalled = Totalled { of: field::<V, R>(of(..))?, summand: Summand::of(&V::form()), by: Some((by, form)) };
        let records = Query { group_order: None, ..query.clone() };
        Ok(TotalsPlan {
            plan: Plan { group_order: query.group_order, ..plan::<S, R>(&records, totalled) },
            adds_option,
            decode: |adds_option, groups| {
                let decode = |(value, totals): (Bytes, EncodedTotals)| {
                    Ok((group::<K, R>(&value, adds_option)?, totals.decode().map_err(undecodable::<R>)?))
                };
                groups.into_iter().map(decode).collect()
            },
        })
    }
}

fn plan<S: Schema, R: RecordOf<S>>(query: &Query<R>, totalled: Totalled) -> Plan {
    let plan = Plan { version: Some(R::__VTABLE.version), ..query.plan::<S>() };
    plan.with_totals(totalled, |id| Query::<R>::form(Some(id)))
}

/// The key of a float has the layout of an integer.
fn begins_with(declared: &KeyForm, named: &KeyForm) -> bool {
    let is_float = |form: &KeyForm| Summand::of(form) == Summand::Float;
    declared.begins_with(named)
        && declared.leaves().into_iter().zip(named.leaves()).all(|(one, other)| is_float(one) == is_float(other))
}

fn field<V: Key, R: Record>(named: Query<R>) -> Result<Option<IndexId>> {
    let index = named.as_field().map_err(invalid)?;
    let (declared, form) = (Query::<R>::form(index), V::form());
    let fits =
        declared.begins_with(&form) && form.begins_with(&declared) && Summand::of(&declared) == Summand::of(&form);
    if fits { Ok(index) } else { Err(wrong_type::<V>("the values")) }
}

fn group<K: Key, R: Record>(value: &[u8], adds_option: bool) -> Result<K> {
    if value.is_empty() && !adds_option {
        return Err(invalid(format!(
            "some records have no value to group by: name the type `Option<{}>`, or leave them out with a condition",
            type_name::<K>()
        )));
    }
    let is_some = adds_option.then_some(u8::from(!value.is_empty()));
    decode_all(&[is_some.as_slice(), value].concat()).map_err(undecodable::<R>)
}

fn wrong_type<T>(what: &str) -> Error {
    invalid(format!("{what} are no `{}`: name the type that their index or filter contains", type_name::<T>()))
}

fn invalid(reason: impl Into<String>) -> Error {
    Error::InvalidCall { call: "totals", reason: reason.into() }
}

fn undecodable<R: Record>(error: crate::schema::KeyError) -> Error {
    Error::Codec { record: R::NAME.to_owned(), reason: format!("a value in the totals: {error}") }
}
