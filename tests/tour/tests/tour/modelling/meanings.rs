//! Each part of a query takes effect, or is refused.

use netabase::prelude::*;
use netabase::{JsonQuery, Result, SortDirection};
use netabase_tests::tracker::{Issue, Project};
use netabase_tests::{HandleKind, test_with_node_and_client};
use serde_json::{Value, json};

use super::lists::assert_refused;
use super::{ids, issue, tracker};

test_with_node_and_client!(
    a_part_without_an_effect_is_refused,
    json_means_what_rust_means,
    conditions_narrow_each_other,
    two_ranges_of_an_index_are_one,
    a_sorted_stream_shows_no_outdated_record,
);

fn issues(count: u64) -> impl Iterator<Item = Issue> + Send {
    (1..=count).map(|id| Issue {
        priority: (id % 3) as u8,
        labels: vec![format!("{}", id % 100)],
        ..issue(id, 1 + id % 2)
    })
}

async fn a_part_without_an_effect_is_refused(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records(issues(10)).await?;

    let within = |inner| Issue::by_project(1).and(inner);
    assert_refused(db.remove_records(within(Issue::all().reverse().offset(3))).await, "outer query");
    assert_refused(db.query(within(Issue::all().after(4))).await, "outer query");
    assert_refused(db.remove_records(within(Issue::all().limit(1))).await, "`any_of`");
    let deep_limit = Issue::by_project(matching(Project::all().and(Project::all().limit(1))));
    assert_refused(db.remove_records(deep_limit).await, "`any_of`");
    assert_refused(db.query(within(Issue::all().order_by(Issue::by_priority))).await, "cannot sort");
    assert_refused(db.query(Issue::by_project(matching(Project::all().reverse()))).await, "cannot sort");

    let newest = Issue::all().reverse().limit(3);
    assert_refused(db.count(Issue::all().and_not(newest.clone())).await, "`any_of`");
    assert_refused(db.remove_records(newest.clone().or(Issue::by_project(1))).await, "to the end");
    assert_refused(db.query(Issue::all().offset(3).and(Issue::by_project(1))).await, "to the end");
    assert_refused(db.query(Issue::by_project(2).after(4).or(Issue::by_project(1))).await, "behind `or`");
    let keys = ids(&db.query(newest.clone()).await?);
    assert_eq!(db.count(Issue::all().and_not(Issue::range(any_of(keys)))).await?, 7);
    assert_eq!(ids(&db.query(newest.reverse()).await?), [1, 2, 3]);

    assert_refused(db.query(Issue::all().include::<Project>()).await, "`load`");
    assert_refused(db.load(Issue::by_parent(matching(Issue::all().include::<Project>())), None).await, "outer query");
    assert_refused(db.count_by::<u64, _>(Issue::by_project(..).order_by(Issue::by_priority)).await, "not groups");
    assert_refused(db.totals::<u8, _>(Issue::all(), |_| Issue::by_priority(1..)).await, "itself");
    assert_refused(db.query(Issue::all().order_by(|_| Issue::by_project(any_of([1, 2])))).await, "itself");

    assert_refused(db.query(Issue::all().order_by(Issue::by_title)).await, "`filter`");
    assert_refused(db.query(Issue::all().order_by(|all| Issue::by_project(all).reverse())).await, "itself");
    assert_refused(db.query(Issue::all().then_by(Issue::by_project, SortDirection::Ascending)).await, "`order_by`");
    assert_refused(db.count_by::<u64, _>(Issue::by_project(..).after(4)).await, "`offset`");
    assert_refused(db.totals::<u64, _>(Issue::all(), Issue::by_priority).await, "name the type");
    assert_refused(db.totals_by::<u64, u8, _>(Issue::all(), Issue::by_parent, Issue::by_priority).await, "Option<u64>");

    let projects = |count: u64| (0..count).map(Issue::by_project).reduce(Query::or).expect("a condition");
    assert_eq!(db.count(projects(64)).await?, 10);
    assert_refused(db.count(projects(65)).await, "64 conditions");
    cluster.shutdown().await
}

async fn json_means_what_rust_means(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records(issues(12)).await?;
    let records = db.json()?;
    let by = |index: &str, value: u64| JsonQuery::index(index).equals(value);
    let read = |json: Value| serde_json::from_value::<JsonQuery>(json);
    let count = async |json| records.count("issue", &read(json).expect("a query")).await;

    assert_eq!(count(json!(by("priority", 1).or(by("priority", 2)).and(by("project", 1)))).await?, 4);
    assert_eq!(count(json!({"or": [by("priority", 1), by("priority", 2)]})).await?, 8);
    assert_eq!(count(json!({"or": []})).await?, 0);
    let sorted = JsonQuery::all().order_by("priority").then_by("project", SortDirection::Descending);
    assert_eq!(sorted.clone().reverse().reverse(), sorted);
    assert_refused(count(json!({"index": "project", "or": [{"equals": 1}]})).await, "`any_of`");
    assert_refused(count(json!({"order_by": "-priority"})).await, "`reverse`");
    assert_refused(count(json!({"and_not": [{"reverse": true, "limit": 5}]})).await, "`any_of`");
    assert_refused(
        count(json!({"or": [{"index": "project", "equals": 1, "order_by": "priority"}]})).await,
        "cannot sort",
    );
    assert!(read(json!({"and": [{"index": "parent", "equals": null}]})).is_err());

    let open_end = read(json!({"and": [{"index": "project", "below": null}]})).expect("a query");
    assert_refused(records.remove_records("issue", &open_end).await, "`below` is null");
    assert_eq!(records.count("issue", &open_end).await?, 12);
    cluster.shutdown().await
}

async fn conditions_narrow_each_other(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records(issues(1_200)).await?;

    let labelled = |project: u64, label: &str| Issue::by_project(project).and(Issue::by_labels(label));
    for (query, rows) in [
        (Issue::range(600..).and(Issue::range(..610)), 10),
        (Issue::by_project(1).and(Issue::range(600..610)), 5),
        (labelled(1, "8").and(Issue::by_priority(2)), 4),
        (labelled(1, "8").or(labelled(2, "9")), 24),
    ] {
        let plan = db.explain(query).await?;
        assert_eq!(plan.rows, rows, "{plan}");
    }
    cluster.shutdown().await
}

async fn two_ranges_of_an_index_are_one(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records(issues(6)).await?;
    db.put_record(Issue { labels: vec!["a".into(), "z".into()], ..issue(7, 1) }).await?;

    let from_and_to = |from: u64, to: u64| Issue::by_project(from..).and(Issue::by_project(..to));
    assert_eq!(ids(&db.query(from_and_to(2, 5).reverse()).await?), [5, 3, 1]);
    assert_eq!(db.count(from_and_to(2, 1)).await?, 0);
    let as_one = db.explain(Issue::by_project(2..5)).await?;
    assert_eq!(db.explain(from_and_to(2, 5)).await?.to_string(), as_one.to_string());

    // In a list, each condition may be met by another element.
    assert_eq!(ids(&db.query(Issue::by_labels("a").and(Issue::by_labels("z"))).await?), [7]);
    cluster.shutdown().await
}

async fn a_sorted_stream_shows_no_outdated_record(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records(issues(1_200)).await?;
    let sorted = Issue::by_project(1).order_by(Issue::by_priority);
    let mut stream = db.stream(sorted.clone());
    let mut streamed = Vec::from_iter(stream.next().await.transpose()?);

    db.remove_record::<Issue>(1_196).await?;
    db.put_record(Issue { priority: 2, ..issue(1_190, 2) }).await?;
    db.put_record(Issue { priority: 3, ..issue(1_184, 1) }).await?;
    while let Some(issue) = stream.next().await {
        streamed.push(issue?);
    }
    assert_eq!((streamed.len(), ids(&streamed)), (598, ids(&db.query(sorted).await?)));
    cluster.shutdown().await
}
