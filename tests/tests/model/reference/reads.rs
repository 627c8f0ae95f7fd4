//! What reads return: filter all records, and sort them.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use super::{Caller, Model};
use crate::call::{Bounds, Call, Key, Op, Refusal, Row, Select, Selection, Table, ThenBy, elements, number};

/// A field of a key or an index.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(untagged)]
pub(super) enum Field {
    Number(u64),
    Text(String),
}

impl Field {
    fn of(value: &Value) -> Field {
        value.as_str().map_or_else(|| Field::Number(number(value)), |text| Field::Text(text.to_owned()))
    }
}

pub(super) fn result(model: &Model, caller: Caller, call: &Call) -> Result<Value, Refusal> {
    let table = call.table;
    let user = caller.user;
    let get = |key: &Key| model.get(table, key).filter(|row| model.may_read(user, table, row));
    let rows = |select: &Select| query(model, user, table, select);
    let without_limit = |select: &Select| rows(&Select { limit: None, ..select.clone() });

    Ok(match &call.op {
        Op::History(_) if user.is_some() && !(caller.is_device && table == Table::Note) => {
            return Err(Refusal::NotAllowed);
        }
        Op::CountBy(select) if scans(select.by) => return Err(Refusal::InvalidRequest),
        Op::Get(key) | Op::History(key) => json!(get(key)),
        Op::GetAll(keys) => keys.iter().map(|key| json!(get(key))).collect(),
        Op::Query(select) | Op::Stream(select) | Op::Backup(select) => json!(rows(select)),
        // A user gets no number.
        Op::HasUsedNumber(number) => json!(user.is_none() || *number == 0),
        Op::First(select) => json!(rows(select).first()),
        Op::Count(select) => json!(rows(select).len()),
        Op::Pages(select) => json!(without_limit(select)),
        Op::Load(select) => {
            let with_targets = |row: &Row| {
                let targets = table
                    .references()
                    .iter()
                    .map(|(field, target)| readable_targets(model, user, *target, &row[field]));
                json!([row, targets.collect::<Vec<_>>()])
            };
            without_limit(select).into_iter().map(with_targets).collect()
        }
        Op::Explain(select) => {
            let reads_index = (!select.leaves_choice()).then(|| select.by.index.is_some() && !scans(select.by));
            json!([reads_index, select.reverse, select.limit])
        }
        Op::CountBy(select) => {
            let mut groups = BTreeMap::<Field, u64>::new();
            let all = rows(&Select { offset: 0, limit: None, ..select.clone() });
            for value in all.into_iter().flat_map(|row| selected_values(table, select.by, row)) {
                *groups.entry(value[0].clone()).or_default() += 1;
            }
            let mut groups = Vec::from_iter(groups);
            if select.group_order.is_some() {
                groups.sort_by_key(|(_, records)| *records);
            }
            json!(reverse_and_limit(groups, select))
        }
        Op::Totals(select, of) => totals(table, &rows(select), of),
        Op::TotalsBy { select, by, of } => {
            let mut groups = BTreeMap::<Option<Field>, Vec<&Row>>::new();
            for row in rows(&Select { offset: 0, limit: None, ..select.clone() }) {
                let values = index_values(table, Some(by), row).concat();
                let missing = values.is_empty().then_some(None);
                for value in values.into_iter().map(Some).chain(missing) {
                    groups.entry(value).or_default().push(row);
                }
            }
            let groups = groups.into_iter().map(|(value, rows)| (value, totals(table, &rows, of)));
            let mut groups = Vec::from_iter(groups);
            if let Some(total) = select.ranking_total() {
                groups.sort_by_key(|(_, totals)| totals[&total].as_u64());
            }
            json!(reverse_and_limit(groups, select))
        }
        op => unreachable!("{op:?} is not a single read"),
    })
}

fn totals(table: Table, rows: &[&Row], of: &str) -> Value {
    let fields = rows.iter().flat_map(|row| index_values(table, Some(of), row).concat());
    let values: Vec<u64> = fields.map(|field| number(&json!(field))).collect();
    json!({
        "count": rows.len(),
        "values": values.len(),
        "sum": values.iter().sum::<u64>(),
        "min": values.iter().min(),
        "max": values.iter().max(),
    })
}

pub(super) fn query<'m>(model: &'m Model, user: Option<u64>, table: Table, select: &Select) -> Vec<&'m Row> {
    let readable = model.rows(table).filter(|row| model.may_read(user, table, row));
    let mut rows: Vec<_> = readable.filter(|row| selects(model, user, table, select, row)).collect();
    let own_order = Some(select.by)
        .filter(|by| by.index.is_some() && !scans(*by) && !by.bounds.has_several() && select.or.is_none());
    let other_order = select.order_by.filter(|index| own_order.is_none_or(|own| own.index != Some(index)));
    if let Some(index) = select.order_by.filter(|_| !select.then_by.is_empty()) {
        let orders = [&[ThenBy { index, descends: select.reverse }][..], &select.then_by].concat();
        rows.sort_by(|a, b| {
            let ordering =
                orders.iter().map(|order| compare(table, *order, a, b)).fold(Ordering::Equal, Ordering::then);
            // The last step reverses all records.
            if select.reverse { ordering.reverse() } else { ordering }
        });
    } else if let Some(order) = other_order.map(Selection::all_in).or(own_order) {
        // The sort is stable, so records with the same value stay in the order of their keys.
        rows.sort_by_cached_key(|row| {
            let values = selected_values(table, order, row).into_iter();
            if select.reverse { values.max() } else { values.min() }
        });
    }
    reverse_and_limit(rows, select)
}

fn compare(table: Table, order: ThenBy, a: &Row, b: &Row) -> Ordering {
    let [a, b] = [a, b].map(|row| index_values(table, Some(order.index), row));
    if order.descends { b.last().cmp(&a.last()) } else { a.first().cmp(&b.first()) }
}

fn reverse_and_limit<T>(mut items: Vec<T>, select: &Select) -> Vec<T> {
    if select.reverse {
        items.reverse();
    }
    items.drain(..select.offset.min(items.len()));
    items.truncate(select.limit.unwrap_or(usize::MAX));
    items
}

/// Returns whether the selection names a field, but has no index rows to read.
fn scans(selection: Selection) -> bool {
    selection.index == Some("owner") || selection.bounds == Bounds::Missing
}

/// Returns the records behind the keys in a field, with `None` for each one that the user may not read.
fn readable_targets<'m>(model: &'m Model, user: Option<u64>, target: Table, keys: &Value) -> Vec<Option<&'m Row>> {
    let readable = |key| model.get(target, &[number(key)]).filter(|row| model.may_read(user, target, row));
    elements(keys).iter().map(readable).collect()
}

pub(crate) fn selects(model: &Model, user: Option<u64>, table: Table, select: &Select, row: &Row) -> bool {
    let targets = |table: Table, field: &str, row: &Row| {
        let (_, target) = table.references().iter().find(|known| known.0 == field).expect("the field is a reference");
        readable_targets(model, user, *target, &row[field]).into_iter().flatten()
    };
    let holds = |selection: Selection| match selection.bounds {
        Bounds::OwnedBy(owner) => {
            targets(table, selection.index.unwrap_or_default(), row).any(|target| target["owner"] == owner)
        }
        Bounds::InProjectOf(owner) => targets(table, selection.index.unwrap_or_default(), row)
            .any(|issue| targets(Table::Issue, "project", issue).any(|project| project["owner"] == owner)),
        Bounds::ReferredBy(referrer, field, owner) => model
            .rows(referrer)
            .filter(|other| model.may_read(user, referrer, other) && owner.is_none_or(|owner| other["owner"] == owner))
            .any(|other| elements(&other[field]).contains(&row["id"])),
        Bounds::Any if selection.index.is_none() => true,
        Bounds::Missing => index_values(table, selection.index, row).is_empty(),
        _ => !selected_values(table, selection, row).is_empty(),
    };
    (holds(select.by) && select.and.is_none_or(holds) && !select.and_not.is_some_and(holds))
        || select.or.is_some_and(holds)
}

fn selected_values(table: Table, selection: Selection, row: &Row) -> Vec<Vec<Field>> {
    let values = index_values(table, selection.index, row);
    let is_selected = |value: &&Vec<Field>| match (selection.bounds, &value[..]) {
        (Bounds::Any, _) => true,
        (Bounds::Is(wanted), [Field::Number(value)]) => *value == wanted,
        (Bounds::AnyOf(wanted), [Field::Number(value)]) => wanted.contains(value),
        (Bounds::Between(from, below), [Field::Number(value)]) => (from..below).contains(value),
        (Bounds::Above(start, end), [Field::Number(value)]) => *value > start && end.is_none_or(|end| *value <= end),
        (Bounds::Leading(wanted, from, below), [Field::Number(first), Field::Number(second)]) => {
            *first == wanted && (from..below).contains(second)
        }
        (Bounds::Text(wanted), [Field::Text(text)]) => text == wanted,
        (Bounds::StartsWith(prefix), [Field::Text(text)]) => text.starts_with(prefix),
        (Bounds::Words(search), [Field::Text(word)]) => {
            let mut whole = words(search);
            let prefix = whole.pop().expect("a search has a word");
            word.starts_with(&prefix) && whole.into_iter().all(|word| values.contains(&vec![Field::Text(word)]))
        }
        _ => unreachable!("{table:?} has no {selection:?}"),
    };
    values.iter().filter(is_selected).cloned().collect()
}

/// Returns the distinct values of a record in an index or a filter, or else its key.
pub(super) fn index_values(table: Table, index: Option<&str>, row: &Row) -> Vec<Vec<Field>> {
    let text = |field: &str| row[field].as_str().expect("the field is a text");
    let mut values: Vec<Vec<Field>> = match index {
        None => vec![table.key_of(row).into_iter().map(Field::Number).collect()],
        Some("name") => vec![vec![Field::of(&row["owner"]), Field::Text(text("name").to_lowercase())]],
        Some("board") => vec![vec![Field::of(&row["project"]), Field::of(&row["priority"])]],
        Some("rank") if row["priority"] == 0 => vec![],
        Some("rank") => vec![vec![Field::Number(3 - number(&row["priority"]))]],
        Some("title") => words(text("title")).into_iter().map(|word| vec![Field::Text(word)]).collect(),
        Some(field) => elements(&row[field]).iter().map(|element| vec![Field::of(element)]).collect(),
    };
    values.sort();
    values.dedup();
    values
}

fn words(text: &str) -> Vec<String> {
    let words = text.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
    words.map(|word| word.to_lowercase().replace('é', "e")).collect()
}

/// A transaction that runs again appends "!" to its titles.
#[test]
fn punctuation_is_no_part_of_a_word() {
    assert_eq!(words("Crashes, café!"), ["crashes", "cafe"]);
}
