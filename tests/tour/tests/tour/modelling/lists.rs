//! The queries of a list page: which rows the node chooses, and what happens above the sizes that the model test reaches.

use netabase::JsonQuery;
use netabase::Result;
use netabase::SortDirection;
use netabase::prelude::*;
use netabase::store::Store;
use netabase_tests::tracker::{Issue, Project, User};
use netabase_tests::{HandleKind, test_with_node_and_client};
use serde::{Deserialize, Serialize};

use super::{ids, issue, tracker};

test_with_node_and_client!(
    the_order_of_conditions_and_words_does_not_decide_the_rows,
    a_feed_reads_only_the_rows_of_its_values,
    then_by_sorts_only_the_ties_of_its_page,
    load_returns_the_referenced_records_above_a_page,
    wrong_queries_name_their_remedy,
    words_are_found_without_spaces_and_next_to_signs,
);

const ISSUES: u64 = 1_500;

/// Each 500th issue is rare: it has the second project, and a word of its own.
fn issues() -> impl Iterator<Item = Issue> + Send {
    (1..=ISSUES).map(|id| Issue {
        labels: vec!["all".into(), format!("label {}", id % 300)],
        title: if id % 500 == 0 { "everywhere odd" } else { "everywhere" }.into(),
        priority: (id % 4) as u8,
        ..issue(id, 1 + u64::from(id % 500 == 0))
    })
}

async fn the_order_of_conditions_and_words_does_not_decide_the_rows(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records(issues()).await?;

    for (query, index) in [
        (Issue::by_labels("all").and(Issue::by_project(2)), "project"),
        (Issue::by_project(2).and(Issue::by_labels("all")), "project"),
        (Issue::by_priority(0).and(Issue::by_project(2)).limit(20), "project"),
        (Issue::by_project(matching(Project::range(2..))), "project"),
        (Issue::by_title("everywhere odd"), "title"),
        (Issue::by_title("odd everywhere").limit(20), "title"),
    ] {
        assert_eq!(ids(&db.query(query.clone()).await?), [500, 1_000, 1_500]);
        let plan = db.explain(query).await?;
        assert_eq!((plan.index, plan.rows, plan.scans), (Some(index), 3, false), "{plan}");
    }
    cluster.shutdown().await
}

async fn a_feed_reads_only_the_rows_of_its_values(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records(issues()).await?;

    let feed = Issue::by_labels(any_of(["label 7", "label 200", "label 7"])).reverse();
    assert_eq!(ids(&db.query(feed.clone().offset(1).limit(3)).await?), [1_207, 1_100, 907]);
    let plan = db.explain(feed.clone()).await?;
    assert_eq!((plan.index, plan.rows, plan.sorts), (Some("labels"), 10, false), "{plan}");

    let by_priority = feed.order_by(Issue::by_priority).limit(2);
    assert_eq!(ids(&db.query(by_priority.clone()).await?), [1_207, 907]);
    assert!(db.explain(by_priority).await?.sorts);

    let by_key = Issue::by_labels("label 8".."label 81").order_by(Issue::range).limit(3);
    assert_eq!(ids(&db.query(by_key).await?), [8, 80, 308]);
    cluster.shutdown().await
}

async fn then_by_sorts_only_the_ties_of_its_page(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records((1..=100).map(|id| issue(id, 1 + u64::from(id > 3)))).await?;

    let page = Issue::all().order_by(Issue::by_project).then_by(Issue::range, SortDirection::Descending).limit(2);
    assert_eq!(ids(&db.query(page.clone()).await?), [3, 2]);
    let plan = db.explain(page).await?;
    assert_eq!((plan.index, plan.rows), (Some("project"), 4), "{plan}");
    cluster.shutdown().await
}

async fn load_returns_the_referenced_records_above_a_page(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records((1..=ISSUES).map(|id| User { id, tenant: 0, email: format!("{id}@example.org") })).await?;
    db.put_records(issues().map(|issue| Issue { assignee: Some(issue.id), ..issue })).await?;

    let query = Issue::all().include::<User>().include::<Project>().limit(1_400);
    let first = db.load(query.clone(), None).await?;
    assert_eq!(ids(&first.records), Vec::from_iter(1..=1_400));
    for issue in &first.records {
        assert_eq!(first.referenced.get_record::<User>(issue.id)?.map(|user| user.id), issue.assignee);
        assert_eq!(first.referenced.get_record::<Project>(issue.project)?, Some(Project { id: issue.project }));
    }
    assert_eq!(first.referenced.get_record::<User>(1_401)?, None);

    let second = db.load(query, first.next).await?;
    assert_eq!((second.records.len(), second.next), (100, None));
    assert!(second.referenced.get_record::<User>(1_401)?.is_some());
    cluster.shutdown().await
}

async fn wrong_queries_name_their_remedy(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_record(issue(1, 1)).await?;

    assert_eq!(db.count(Issue::by_project(any_of(0..10_000))).await?, 1);
    assert_refused(db.count(Issue::by_project(any_of(0..10_001))).await, "10000");
    assert_refused(db.query(Issue::by_project(matching(User::all()))).await, "references");
    assert_refused(
        db.remove_records(Issue::all().and_not(Issue::by_priority(matching(User::all())))).await,
        "references",
    );
    assert_refused(db.remove_records(Issue::by_project(matching(Project::all().limit(0)))).await, "`any_of`");
    assert_refused(db.count_by::<u64, _>(Issue::by_project(1).or(Issue::by_project(2))).await, "`any_of`");
    assert_refused(db.json()?.count("issue", &JsonQuery::all().or(JsonQuery::all())).await, "first condition");
    assert_refused(db.load(Project::all().include::<Issue>(), None).await, "references");
    assert_refused(db.load(Issue::all(), None).await?.referenced.get_record::<Project>(1), "include");
    assert_refused(db.watch(Issue::all().order_by(Issue::by_priority)).await, "live");
    assert_eq!(db.count(Issue::all()).await?, 1);
    cluster.shutdown().await
}

#[track_caller]
pub(super) fn assert_refused<T>(result: Result<T>, remedy: &str) {
    match result.map(drop) {
        Err(error @ Error::InvalidCall { .. }) => assert!(error.to_string().contains(remedy), "{error}"),
        other => panic!("{other:?} does not mention `{remedy}`"),
    }
}

async fn words_are_found_without_spaces_and_next_to_signs(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    let titles = ["ฉันรักกรุงเทพมหานคร", "ノートパソコンを買う", "我在上海工作", "海上运输", "Acme™ Rocket №12"];
    db.put_records((1..).zip(titles).map(|(id, title)| Issue { title: title.into(), ..issue(id, 1) })).await?;

    for (search, id) in [("กรุงเทพ", 1), ("パソコン", 2), ("上海", 3), ("海上", 4), ("acme rock", 5), ("12 acme", 5)]
    {
        assert_eq!(ids(&db.query(Issue::by_title(search)).await?), [id], "{search}");
    }
    cluster.shutdown().await
}

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Score {
    #[netabase(key)]
    id: u32,
    #[netabase(filter)]
    points: u32,
}

#[test]
fn a_query_sorts_up_to_100_000_records_in_memory() -> Result<()> {
    let store = Store::<Score>::open("", StoreKind::Memory)?;
    store.transaction(|tx| (0..=100_000).try_for_each(|id| tx.put_record(Score { id, points: 100_000 - id })))?;

    let sorted = Score::all().order_by(Score::by_points);
    assert_eq!(store.query(sorted.clone().offset(99_999).limit(1))?[0].id, 1);
    assert_refused(store.query(sorted.clone().offset(100_000).limit(1)), "lower its `limit`");
    assert_refused(store.query(sorted.clone()), "lower its `limit`");
    assert_eq!(store.count(sorted)?, 100_001);
    Ok(())
}
