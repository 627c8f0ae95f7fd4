//! Groups in the order of a total.

use netabase::{GroupOrder, JsonQuery, Result};
use netabase_tests::tracker::Issue;
use netabase_tests::{HandleKind, test_with_node_and_client};
use serde_json::json;

use super::lists::assert_refused;
use super::{issue, tracker};

test_with_node_and_client!(the_best_groups_come_first);

async fn the_best_groups_come_first(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    let issues = [(1, "bug", 1), (2, "bug", 2), (3, "docs", 9), (4, "ui", 1)];
    db.put_records(issues.map(|(id, label, priority)| Issue { labels: vec![label.into()], priority, ..issue(id, 1) }))
        .await?;

    let best = |total| Issue::by_labels(..).order_groups_by(total).reverse().limit(1);
    assert_eq!(db.count_by(best(GroupOrder::Count)).await?, [("bug".to_owned(), 2)]);
    let urgent = db.totals_by::<String, u8, _>(best(GroupOrder::Sum), Issue::by_labels, Issue::by_priority).await?;
    assert_eq!((urgent[0].0.as_str(), urgent[0].1.sum()?), ("docs", 9));

    let least: JsonQuery = serde_json::from_value(json!({"order_groups_by": "max", "limit": 1})).expect("a query");
    assert_eq!(db.json()?.totals_by("issue", &least, "labels", "priority").await?[0].0, "ui");

    assert_refused(db.query(best(GroupOrder::Count)).await, "`count_by`");
    assert_refused(db.count_by::<String, _>(best(GroupOrder::Sum)).await, "`totals_by`");
    assert_refused(db.count_by::<u64, _>(Issue::by_project(1).order_by(Issue::by_assignee)).await, "not groups");
    cluster.shutdown().await
}
