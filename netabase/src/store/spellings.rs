//! Each spelling of a query selects the same records, and reads about as many rows as the best one.

mod formula;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use self::formula::{Desk, Dice, Field, Formula, Reply, TEAMS, TICKETS, Team, Ticket};
use super::Store;
use crate::read::typed;
use crate::{Query, Record, Result, SortDirection, StoreKind};

/// The work that a query reports for finding one row by its key.
const SEEK: usize = 12;
const SPELLINGS: usize = 4;

#[derive(Debug)]
struct Case {
    formula: Formula,
    order: Field,
    then_by: Vec<(Field, SortDirection)>,
    reverse: bool,
    offset: usize,
    limit: Option<usize>,
}

impl Case {
    fn random(dice: &mut Dice) -> Case {
        let order = if dice.below(3) == 0 { Field::Id } else { dice.pick(&Field::ALL) };
        let later_fields = if order == Field::Id { 0 } else { dice.pick(&[0, 0, 0, 1, 1, 2]) };
        let directions = [SortDirection::Ascending, SortDirection::Descending];
        let then_by = Vec::from_iter((0..later_fields).map(|_| (dice.pick(&Field::ALL), dice.pick(&directions))));
        Case {
            formula: Formula::random(dice, 3),
            order,
            then_by,
            reverse: dice.below(2) == 0,
            offset: dice.pick(&[0, 0, 0, 3, 40]),
            limit: dice.pick(&[None, Some(1), Some(20), Some(20)]),
        }
    }

    fn sorted<'t>(&self, tickets: &'t [Ticket]) -> Vec<&'t Ticket> {
        let rank = |ticket: &Ticket, (field, descends): (Field, bool)| {
            let values = field.values(ticket).iter().map(|value| *value as i64 + 1);
            if descends { -values.max().unwrap_or(0) } else { values.min().unwrap_or(0) }
        };
        let mut order = vec![(self.order, self.reverse)];
        order.extend(self.then_by.iter().map(|&(field, direction)| (field, direction == SortDirection::Descending)));
        order.push((Field::Id, self.reverse));

        let mut selected = Vec::from_iter(tickets.iter().filter(|ticket| self.formula.holds(ticket)));
        selected.sort_by_cached_key(|ticket| Vec::from_iter(order.iter().map(|by| rank(ticket, *by))));
        selected
    }

    fn in_order(&self, condition: Query<Ticket>) -> Query<Ticket> {
        // A query that begins with a list is sorted by the elements that it selects.
        let condition = if self.order == Field::Tags { Ticket::all().and(condition) } else { condition };
        let query = condition.order_by(|_| self.order.all());
        let query = if self.reverse { query.reverse() } else { query };
        self.then_by.iter().fold(query, |query, &(field, direction)| query.then_by(|_| field.all(), direction))
    }
}

fn filled() -> Result<(Store<Desk>, Vec<Ticket>)> {
    let dice = &mut Dice::new(u64::MAX);
    let tickets = Vec::from_iter((0..TICKETS).map(|id| {
        let mut value = |field: Field| dice.below(field.end()).min(dice.below(field.end()));
        let mut tags = Vec::from_iter((0..id % 3).map(|_| value(Field::Tags)));
        tags.dedup();
        let due = (id % 5 > 0).then(|| value(Field::Due));
        Ticket {
            id,
            team: value(Field::Team),
            state: value(Field::State),
            time: id / 2,
            due,
            tags,
            hours: value(Field::Hours),
        }
    }));

    let store = Store::<Desk>::open("", StoreKind::Memory)?;
    store.put_records((0..TEAMS).map(|id| Team { id }))?;
    store.put_records(tickets.clone())?;
    store.put_records((0..TICKETS).step_by(3).map(|id| Reply { id, ticket: id }))?;
    Ok((store, tickets))
}

/// Returns the keys that a query selects, and the number of rows that it reads.
fn measured(store: &Store<Desk>, query: &Query<Ticket>) -> Result<(Vec<u64>, usize)> {
    let rows = Arc::new(AtomicUsize::new(0));
    let (mut view, counted) = (store.view(), Arc::clone(&rows));
    view.set_pace(move |work| {
        counted.fetch_add(if work == SEEK { 1 } else { work }, Ordering::Relaxed);
        true
    });
    Ok((ids(&typed::query::<Desk, _>(&view, query)?), rows.load(Ordering::Relaxed)))
}

fn ids<'t>(tickets: impl IntoIterator<Item = &'t Ticket>) -> Vec<u64> {
    tickets.into_iter().map(|ticket| ticket.id).collect()
}

fn check_pages(store: &Store<Desk>, query: Query<Ticket>, expected: &[&Ticket], context: &str) -> Result<()> {
    let all = ids(expected.iter().copied());
    assert_eq!(ids(&store.stream(query.clone()).collect::<Result<Vec<_>>>()?), all, "the stream of {context}");

    let half = all.len() / 2 + 1;
    if let Some(token) = store.page(query.clone().limit(half), None)?.next {
        assert_eq!(
            ids(&store.page(query.clone().limit(half), Some(token))?.records),
            all[half..],
            "the pages of {context}"
        );
        let next = ids(&store.query(query.clone().after_record(expected[half - 1]).limit(10))?);
        assert_eq!(next, all[half..all.len().min(half + 10)], "a short page of {context}");
        assert_eq!(ids(&store.query(query.after_record(expected[half - 1]))?), all[half..], "the rest of {context}");
    }
    Ok(())
}

fn check_totals(
    store: &Store<Desk>,
    query: Query<Ticket>,
    by: Field,
    expected: &[&Ticket],
    context: &str,
) -> Result<()> {
    let mut groups = BTreeMap::<Option<u64>, (u64, u64)>::new();
    for ticket in expected {
        let values = by.values(ticket);
        for group in values.iter().copied().map(Some).chain(values.is_empty().then_some(None)) {
            let (count, hours) = groups.entry(group).or_default();
            (*count, *hours) = (*count + 1, *hours + ticket.hours);
        }
    }

    let found = store.totals_by::<Option<u64>, u64, _>(query.clone(), |_| by.all(), Ticket::by_hours)?;
    let found =
        found.iter().map(|(group, totals)| Ok((*group, (totals.count, totals.sum()?)))).collect::<Result<Vec<_>>>()?;
    assert_eq!(found, Vec::from_iter(groups.clone()), "the totals of {context}");

    if by != Field::Hours {
        let counts = groups.iter().rev().filter_map(|(group, (count, _))| Some(((*group)?, *count))).skip(1).take(5);
        let page = by.all().and(query).reverse().offset(1).limit(5);
        assert_eq!(store.count_by::<u64, _>(page)?, Vec::from_iter(counts), "the groups of {context}");
    }
    Ok(())
}

fn check(seeds: Range<u64>) -> Result<()> {
    let (store, tickets) = filled()?;
    let mut costly = Vec::new();
    for seed in seeds {
        let dice = &mut Dice::new(seed);
        let case = Case::random(dice);
        let context = format!("seed {seed}: {case:?}");
        let sorted = case.sorted(&tickets);
        let expected = ids(sorted.iter().copied().skip(case.offset).take(case.limit.unwrap_or(usize::MAX)));

        let mut costs = [0; SPELLINGS];
        for cost in &mut costs {
            let query = case.in_order(case.formula.spelled(dice)).offset(case.offset);
            let query = case.limit.into_iter().fold(query, Query::limit);
            let found;
            (found, *cost) = measured(&store, &query)?;
            assert_eq!(found, expected, "{context}");
            assert_eq!(store.count(query)?, expected.len() as u64, "the count of {context}");
        }
        costs.sort_unstable();
        if costs[SPELLINGS - 1] > 3 * costs[0] + 100 {
            costly.push(format!("{costs:?} rows for {context}"));
        }

        assert_eq!(store.count(case.formula.spelled(dice))?, sorted.len() as u64, "the whole count of {context}");
        check_pages(&store, case.in_order(case.formula.spelled(dice)), &sorted, &context)?;
        check_totals(&store, case.formula.spelled(dice), case.order, &sorted, &context)?;
    }
    assert!(costly.is_empty(), "{}", costly.join("\n"));
    Ok(())
}

#[test]
fn spellings_select_the_same_records_at_about_the_same_cost() -> Result<()> {
    check(0..300)
}

#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn ten_thousand_queries_in_each_spelling() -> Result<()> {
    check(0..10_000)
}
