//! A field changes its type with one attribute.

use netabase::testing::Cluster;
use netabase::{Error, NetabaseSchema, Result, Tuning};
use netabase_tests::test_in_simulation;
use serde::{Deserialize, Serialize};
use serde_json::json;

test_in_simulation!(a_value_that_the_old_type_lacks_waits_for_the_switch);

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "task")]
struct OldTask {
    #[netabase(key)]
    id: u64,
    due: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Task {
    #[netabase(key)]
    id: u64,
    #[netabase(retyped(2, from = u32))]
    due: Option<u32>,
}

async fn a_value_that_the_old_type_lacks_waits_for_the_switch() -> Result<()> {
    let mut cluster = Cluster::<OldTask>::start(1).tuning(Tuning::default().upgrade_trial(true)).await?;
    cluster.node(0).put_record(OldTask { id: 1, due: 7 }).await?;
    cluster.stop(0).await?;
    cluster.change_schema::<Task>()?;
    cluster.restart(0).await?;

    let db = cluster.node_with::<Task>(0);
    db.put_record(Task { id: 2, due: Some(8) }).await?;
    assert!(matches!(db.put_record(Task { id: 2, due: None }).await, Err(Error::UpgradePending { .. })));
    let as_json = db.json()?.put_record("task", &json!({"id": 2, "due": null})).await;
    assert!(matches!(as_json, Err(Error::UpgradePending { .. })), "{as_json:?}");

    db.finish_upgrade().await?;
    db.put_record(Task { id: 2, due: None }).await?;
    assert_eq!(db.get_record::<Task>(1).await?, Some(Task { id: 1, due: Some(7) }));
    Ok(())
}
