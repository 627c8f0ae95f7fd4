//! Checks the law "nothing asked is ignored": each read, watch and removal by a query gets each modifier, on each kind of handle.
//!
//! The call must refuse the modifier, or some data must give another result without it. [`Case::is_exempt`] has all exceptions.

mod calls;
mod modifier;

use netabase::testing::{Cluster, Simulation, limit_batches};
use netabase::{Error, GroupOrder, JsonQuery, Result};
use netabase_tests::tracker::{Project, Tracker};
use netabase_tests::{HandleKind, test_in_simulation};
use serde_json::json;

use self::calls::{Call, Handles, Way};
use self::modifier::Field;
use self::modifier::Modifier::{self, *};

/// A case fails if its modifier has no effect on this many sets of records.
const DATA_SETS: u64 = 40;

/// Each is tried alone, and on a `Store` after each of the [`CUTS`].
const MODIFIERS: &[&[Modifier]] = &[
    &[And],
    &[AndNot],
    &[Or],
    &[Include],
    &[Reverse],
    &[OrderBy(Field::Key)],
    &[OrderBy(Field::Assignee)],
    &[OrderBy(Field::Priority)],
    &[ThenBy],
    &[OrderBy(Field::Project), ThenBy],
    &[OrderBy(Field::Assignee), ThenBy],
    &[OrderGroupsBy(GroupOrder::Count)],
    &[OrderGroupsBy(GroupOrder::Sum)],
    &[OrderGroupsBy(GroupOrder::Min)],
    &[OrderGroupsBy(GroupOrder::Max)],
    &[OrderGroupsBy(GroupOrder::Count), Reverse],
];
const CUTS: &[Modifier] = &[Limit(2), Offset, After, AfterRecord];
const INNER: &[Modifier] =
    &[Limit(1), Offset, AfterRecord, Reverse, OrderBy(Field::Assignee), ThenBy, OrderGroupsBy(GroupOrder::Count)];

#[derive(Debug)]
struct Case {
    way: Way,
    call: Call,
    earlier: Vec<Modifier>,
    last: Modifier,
}

impl Case {
    fn is_exempt(&self) -> bool {
        let has_start = self.earlier.iter().any(|earlier| matches!(earlier, After | AfterRecord));
        let is_cut = self.earlier.iter().any(|earlier| CUTS.contains(earlier));
        match (self.call, self.last) {
            // These modifiers hold for the result without changing it.
            (Call::First, Limit(1..)) => true,
            (Call::Count, Reverse | OrderBy(_) | ThenBy) => !has_start,
            (Call::Count, And | AndNot | Or) => self.earlier == [Limit(2)],
            (Call::Totals | Call::Remove, Reverse | OrderBy(_) | ThenBy) => !is_cut,
            _ => false,
        }
    }

    async fn is_heeded(&self, handles: &Handles) -> Result<bool> {
        let with = [&self.earlier[..], &[self.last]].concat();
        let without = [&self.earlier[..], self.last.without_inner().as_slice()].concat();
        match handles.run(self.way, self.call, &with).await {
            Err(Error::InvalidCall { .. }) => Ok(true),
            result => Ok(result? != handles.run(self.way, self.call, &without).await?),
        }
    }
}

fn queries(earlier_cuts: &[Modifier]) -> Vec<Vec<Modifier>> {
    let mut queries = vec![vec![Limit(0)]];
    queries.extend(MODIFIERS.iter().map(|modifiers| modifiers.to_vec()));
    queries.extend(CUTS.iter().map(|&cut| vec![cut]));
    for &cut in earlier_cuts {
        queries.push(vec![OrderGroupsBy(GroupOrder::Count), cut]);
        queries.extend(MODIFIERS.iter().map(|modifiers| [&[cut], *modifiers].concat()));
    }
    for inner in INNER {
        queries.extend([InAnd, InAndNot, InOr, InMatching, InReferredBy].map(|position| vec![position(inner)]));
    }
    queries
}

fn cases(ways: &[Way], earlier_cuts: &[Modifier]) -> Vec<Case> {
    let mut cases = Vec::new();
    for query in queries(earlier_cuts) {
        let (&last, earlier) = query.split_last().expect("each query has a modifier");
        for &way in ways.iter().filter(|way| **way != Way::Json || query.iter().all(|it| it.is_in_json())) {
            cases.extend(way.calls().into_iter().map(|call| Case { way, call, earlier: earlier.to_vec(), last }));
        }
    }
    cases.retain(|case| !case.is_exempt());
    cases
}

test_in_simulation!(node and client: each_modifier_takes_effect_or_is_refused);

async fn each_modifier_takes_effect_or_is_refused(kind: HandleKind) -> Result<()> {
    let mut handles = Handles::start(kind).await?;
    // All typed handles build their plans with the same code, so the fastest one gets the most queries.
    let parts = match kind {
        HandleKind::Node => vec![
            cases(&[Way::Store], CUTS),
            cases(&[Way::Json], &[Limit(2)]),
            cases(&[Way::Handle, Way::Linearizable, Way::Tx, Way::StoreTx], &[]),
        ],
        HandleKind::Client => vec![cases(&[Way::Handle], &[])],
    };
    let mut ignored: Vec<_> = parts.into_iter().flatten().collect();

    for seed in 0..DATA_SETS {
        if ignored.is_empty() {
            break;
        }
        handles.fill(seed).await?;
        for case in std::mem::take(&mut ignored) {
            if !case.is_heeded(&handles).await.unwrap_or_else(|error| panic!("{case:?}: {error}")) {
                ignored.push(case);
            }
        }
    }

    let lines: Vec<_> = ignored.iter().map(|case| format!("{case:?}")).collect();
    assert!(lines.is_empty(), "these calls ignore their last modifier:\n{}", lines.join("\n"));
    handles.shutdown().await
}

/// Each page of its current records once came in ascending order.
#[test]
fn a_reversed_watch_starts_with_the_records_of_one_moment() {
    Simulation::seeds(1).run(async |_| -> Result<()> {
        limit_batches(3);
        let cluster = Cluster::<Tracker>::start(1).await?;
        let db = cluster.node(0);
        db.put_records((1..=12).map(|id| Project { id })).await?;

        let mut changes = db.json()?.watch("project", &JsonQuery::all().reverse(), None).await?;
        for id in (1..=12).rev() {
            assert_eq!(changes.next_current().await?, Some(json!({"id": id})));
            db.remove_record::<Project>(13 - id).await?;
        }
        assert_eq!(changes.next_current().await?, None);
        cluster.shutdown().await
    });
}

#[test]
fn each_method_of_a_query_is_a_modifier() {
    let source = include_str!("../../../netabase/crates/schema/src/schema/query.rs");
    let applied = include_str!("modifiers/modifier.rs");
    let methods = source.lines().filter_map(|line| line.strip_prefix("    pub fn ")?.split(['(', '<']).next());
    let methods: Vec<_> = methods.filter(|name| !name.starts_with("__")).collect();

    assert!(methods.contains(&"limit"), "the methods have moved to another file");
    for name in methods {
        let is_applied = ["(", "::"].iter().any(|next| applied.contains(&format!("query.{name}{next}")));
        assert!(is_applied, "add `{name}` to `Modifier`");
    }
}
