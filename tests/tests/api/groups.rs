//! Pages of groups, and the best of many groups.

use std::ops::RangeFull;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::Cluster;
use netabase::{ClientRules, GroupOrder, Result};
use netabase_tests::test_in_simulation;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Line {
    #[netabase(key)]
    id: (u64, u64),
    #[netabase(index)]
    customer: u64,
    #[netabase(index)]
    state: Option<u64>,
    #[netabase(index(each))]
    tags: Vec<u64>,
    #[netabase(filter)]
    cents: u64,
}

/// A customer has 30 lines, which are more than the first batch of a page expects.
fn lines() -> impl Iterator<Item = Line> {
    (0..600).map(|number| Line {
        id: (number / 20, number),
        customer: number % 20,
        state: (number % 7 > 0).then_some(number % 3),
        tags: vec![number % 31, number % 37],
        cents: number % 11,
    })
}

/// That condition names no field, so `count_by` once took it for no condition.
#[test]
fn excluding_all_records_leaves_no_group() -> Result<()> {
    let store = Store::<Line>::open("", StoreKind::Memory)?;
    store.put_records(lines().take(3))?;
    assert_eq!(store.count_by::<u64, _>(Line::by_customer(..).and_not(Line::all()))?, []);
    Ok(())
}

#[test]
fn a_page_is_a_part_of_all_groups() -> Result<()> {
    let store = Store::<Line>::open("", StoreKind::Memory)?;
    store.put_records(lines())?;

    let fields: [fn(RangeFull) -> Query<Line>; 5] =
        [Line::range, Line::by_customer, Line::by_state, Line::by_tags, Line::by_cents];
    let conditions = [Line::by_customer(any_of([3, 5, 6, 9])), Line::by_tags(10..20_u64), Line::by_cents(3)];
    for query in fields.map(|field| field(..)).into_iter().chain(conditions) {
        for by in fields {
            let totals = |query| store.totals_by::<Option<u64>, u64, _>(query, by, Line::by_cents);
            let mut all = totals(query.clone())?;
            for query in [query.clone(), query.clone().reverse()] {
                assert_eq!(totals(query.clone().offset(1).limit(2))?, all[1..all.len().min(3)], "{query:?}");
                all.reverse();
            }
        }
    }
    Ok(())
}

#[test]
fn the_best_groups_are_found_among_more_than_a_result_may_have() -> Result<()> {
    let store = Store::<Line>::open("", StoreKind::Memory)?;
    let line = |number, tags| Line { id: (0, number), customer: 0, state: None, tags, cents: number };
    store.put_records((0..101).map(|number| line(number, (100 * number..100 * (number + 1)).collect())))?;
    store.put_records([line(200, vec![7, 5_000]), line(300, vec![7])])?;

    let best = |total| Line::by_tags(..).order_groups_by(total).reverse();
    assert_eq!(store.count_by(best(GroupOrder::Count).limit(3))?, [(7_u64, 3), (5_000, 2), (10_099, 1)]);
    assert!(store.count_by::<u64, _>(best(GroupOrder::Count)).is_err());

    let second = Line::all().order_groups_by(GroupOrder::Sum).reverse().offset(1).limit(1);
    let groups = store.totals_by::<u64, u64, _>(second, Line::by_tags, Line::by_cents)?;
    assert_eq!((groups.len(), groups[0].0, groups[0].1.sum()?), (1, 5_000, 250));
    Ok(())
}

test_in_simulation!(a_page_reads_about_its_own_records,);

/// `totals_by` once read all records for each page.
async fn a_page_reads_about_its_own_records() -> Result<()> {
    let read = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&read);
    let rules = ClientRules::<Line, u64>::new(|_| Some(1)).allow_reads::<Line>(move |_, _| {
        counter.fetch_add(1, Ordering::Relaxed);
        true
    });
    let cluster = Cluster::<Line>::start(1).client_rules(rules).await?;
    cluster.node(0).put_records(lines()).await?;
    let db = cluster.client_with_token("any").await?;

    let listed = Line::by_customer(any_of(0..20_u64)).and(Line::by_cents(1..));
    for query in [Line::all(), Line::by_customer(5..), Line::by_cents(1..).reverse(), listed.clone()] {
        db.totals_by::<u64, u64, _>(query.clone().limit(2), Line::by_customer, Line::by_cents).await?;
        assert!(read.swap(0, Ordering::Relaxed) <= 100, "{query:?}");
    }
    db.count_by::<u64, _>(listed.limit(2)).await?;
    assert!(read.load(Ordering::Relaxed) <= 100);
    cluster.shutdown().await
}
